#include "tools/dust/http/libsql/held.h"

#include <assert.h>
#include <pthread.h>
#include <stdlib.h>

#include "tools/dust/common/statement.h"
#include "vfs/file/other_members.h"
#include "vfs/util/clock.h"

#define TICK_MS 50U

static_assert(HELD_MAX < SESSIONS_MAX, "requests without a transaction need sessions too");

enum held_state { FREE, IN_USE, WAITING, EXAMINED };

struct held {
    struct held_streams *all;
    enum held_state state;
    uint64_t user, stream, sequence;
    struct session *session;  /* unless it is free or in use */
    uint64_t silent_since_ms; /* likewise */
    uint64_t begun_ms;        /* of its transaction */
    bool may_write;
};

struct held_streams {
    pthread_mutex_t mutex;
    pthread_cond_t wake, examined;
    pthread_t thread;
    const atomic_bool *stopping;
    bool is_asleep, is_ending;
    struct held places[HELD_MAX];
};

/* ---- the thread ---- */

/* Returns for how long another writer has waited for this session's write lock, or -1 if none has. */
static int64_t wanted_ms(struct session *session)
{
    bool holds_lock = false;

    sqlite3_file_control(session_db(session), "main", FCNTL_HOLDS_WRITE_LOCK, &holds_lock);
    return holds_lock ? one_int(session_db(session), "SELECT coalesce(dust_status('turn_wanted_ms'), -1)", 0) : -1;
}

/* Ends a waiting stream if it has passed a limit. It releases the mutex while it uses the session. */
static void examine(struct held *h)
{
    uint64_t now_ms = clock_ms(), silence_ms = now_ms - h->silent_since_ms;

    /* At a stop, a writer that waits for this one's lock should still get its answer. */
    bool is_over =
        silence_ms >= HELD_SILENCE_MS || now_ms - h->begun_ms >= HELD_AGE_MS || atomic_load(h->all->stopping);

    if (!is_over && silence_ms < HELD_LOCK_SILENCE_MS) {
        return;
    }
    h->state = EXAMINED;
    pthread_mutex_unlock(&h->all->mutex);
    is_over = is_over || wanted_ms(h->session) >= 0;
    if (is_over) {
        session_give(h->session);
    }
    pthread_mutex_lock(&h->all->mutex);
    h->state = is_over ? FREE : WAITING;
    pthread_cond_broadcast(&h->all->examined);
}

static void *run(void *arg)
{
    struct held_streams *all = arg;

    pthread_mutex_lock(&all->mutex);
    while (!all->is_ending) {
        struct timespec next_tick = deadline_in_ms(TICK_MS);

        /* A place that is reserved meanwhile clears this again. */
        all->is_asleep = true;
        for (struct held *h = all->places; h < all->places + HELD_MAX; h++) {
            if (h->state == WAITING) {
                examine(h);
            }
            all->is_asleep = all->is_asleep && h->state == FREE;
        }
        if (all->is_asleep && !all->is_ending) {
            pthread_cond_wait(&all->wake, &all->mutex);
        } else {
            pthread_cond_timedwait(&all->wake, &all->mutex, &next_tick);
        }
    }
    pthread_mutex_unlock(&all->mutex);
    return NULL;
}

struct held_streams *held_streams_new(const atomic_bool *stopping)
{
    struct held_streams *all = calloc(1, sizeof *all);

    if (all == NULL) {
        return NULL;
    }
    all->stopping = stopping;
    pthread_mutex_init(&all->mutex, NULL);
    cond_init_monotonic(&all->wake);
    cond_init_monotonic(&all->examined);
    if (pthread_create(&all->thread, NULL, run, all) != 0) {
        free(all);
        return NULL;
    }
    return all;
}

void held_streams_free(struct held_streams *all)
{
    if (all == NULL) {
        return;
    }
    pthread_mutex_lock(&all->mutex);
    all->is_ending = true;
    pthread_cond_signal(&all->wake);
    pthread_mutex_unlock(&all->mutex);
    pthread_join(all->thread, NULL);
    for (struct held *h = all->places; h < all->places + HELD_MAX; h++) {
        assert(h->state == FREE || h->state == WAITING);
        if (h->state == WAITING) {
            session_give(h->session);
        }
    }
    pthread_cond_destroy(&all->examined);
    pthread_cond_destroy(&all->wake);
    pthread_mutex_destroy(&all->mutex);
    free(all);
}

/* ---- requests ---- */

struct held *held_reserve(struct held_streams *all, uint64_t user, bool may_write)
{
    struct held *found = NULL;
    unsigned of_user = 0, of_readers = 0;

    pthread_mutex_lock(&all->mutex);
    for (struct held *h = all->places; h < all->places + HELD_MAX; h++) {
        of_user += h->state != FREE && h->user == user;
        of_readers += h->state != FREE && !h->may_write;
        found = found == NULL && h->state == FREE ? h : found;
    }
    if (of_user >= HELD_MAX_PER_USER || (!may_write && of_readers >= HELD_MAX_OF_READERS)) {
        found = NULL;
    }
    if (found != NULL) {
        *found =
            (struct held){.all = all, .state = IN_USE, .user = user, .begun_ms = clock_ms(), .may_write = may_write};
    }
    if (all->is_asleep) {
        all->is_asleep = false;
        pthread_cond_signal(&all->wake);
    }
    pthread_mutex_unlock(&all->mutex);
    return found;
}

static struct held *find(struct held_streams *all, uint64_t stream, uint64_t sequence)
{
    for (struct held *h = all->places; h < all->places + HELD_MAX; h++) {
        if ((h->state == WAITING || h->state == EXAMINED) && h->stream == stream && h->sequence == sequence) {
            return h;
        }
    }
    return NULL;
}

struct held *held_take(struct held_streams *all, uint64_t stream, uint64_t sequence, struct session **session)
{
    struct held *h;

    pthread_mutex_lock(&all->mutex);
    while ((h = find(all, stream, sequence)) != NULL && h->state == EXAMINED) {
        pthread_cond_wait(&all->examined, &all->mutex);
    }
    if (h != NULL) {
        h->state = IN_USE;
        *session = h->session;
    }
    pthread_mutex_unlock(&all->mutex);
    return h;
}

void held_keep(struct held *h, uint64_t stream, uint64_t sequence, struct session *session)
{
    session_watch_client(session, -1);
    pthread_mutex_lock(&h->all->mutex);
    assert(h->state == IN_USE);
    h->state = WAITING;
    h->stream = stream;
    h->sequence = sequence;
    h->session = session;
    h->silent_since_ms = clock_ms();
    pthread_mutex_unlock(&h->all->mutex);
}

bool held_has_overstayed(const struct held *h, struct session *session)
{
    return clock_ms() - h->begun_ms >= HELD_LOCK_WANTED_MS && wanted_ms(session) >= HELD_LOCK_WANTED_MS;
}

void held_renew(struct held *h)
{
    if (h != NULL) {
        h->begun_ms = clock_ms();
    }
}

void held_release(struct held *h)
{
    if (h != NULL) {
        pthread_mutex_lock(&h->all->mutex);
        h->state = FREE;
        pthread_mutex_unlock(&h->all->mutex);
    }
}
