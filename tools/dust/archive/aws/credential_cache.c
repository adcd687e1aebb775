/* States of a cache:
 *   empty    There are no credentials, or they have expired. A request needs a fetch.
 *   fresh    Requests use them.
 *   due      They expire soon, or a server has refused them. The next request fetches; the others go on using them.
 * In the states empty and due, one thread may be fetching, or a pause may have to pass first.
 *
 * Invariants:
 * - One mutex guards all caches. It is not held during a fetch, and at most one thread fetches for a cache.
 * - A thread that waits for another's fetch notices within WAIT_MS that it is cancelled.
 * - A process or a server is asked again only after a pause if it has failed, or if its last credentials were fetched
 *   after a refusal and have not been accepted yet. Variables and files are read again without one.
 * - The wall clock is read once for each fetch. Afterwards only the clock that counts from the boot matters.
 *
 * Failures:
 * - A renewal fails: the old credentials serve until they expire. During the pause, the failure is repeated.
 * - The fetching thread is cancelled: nothing is recorded, and a waiting thread takes over.
 * - Credentials seem expired when they arrive, perhaps by a wrong clock: they are used, and the server decides.
 * - A kind of request is always denied, such as DELETE: that causes one renewal in DOUBT_MS. */
#include "tools/dust/archive/aws/credential_cache.h"

#include <assert.h>
#include <sodium.h>
#include <stdlib.h>
#include <string.h>

#include "tools/dust/archive/aws/credential_chain.h"
#include "vfs/util/clock.h"
#include "vfs/util/wall_clock.h"

#define NEVER UINT64_MAX
#define WAIT_MS 50
#define MARGIN_MS 300000 /* before the expiry, or half of a shorter life */
#define LIFE_MIN_MS 500  /* before the next renewal */
#define DOUBT_MS 60000
#define PAUSE_MIN_MS 100
#define PAUSE_MAX_MS 30000

struct credential_cache {
    struct credential_cache *next;
    struct aws_choice choice;
    pthread_cond_t fetched;
    struct credentials keys;
    uint64_t renew_ms, expires_ms; /* 0 at first */
    bool is_fetching;
    bool is_costly;                    /* the last fetch was */
    bool is_refused;                   /* since the last fetch */
    struct err failure;                /* of the last fetch; the code may be 0 */
    uint64_t trouble_ms, pause_end_ms; /* when the failures or refusals began, or 0; when a fetch is allowed */
    uint64_t doubt_end_ms;
};

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static struct credential_cache *caches;

bool credentials_equal(const struct credentials *a, const struct credentials *b)
{
    return strcmp(a->access_key, b->access_key) == 0 && strcmp(a->secret_key, b->secret_key) == 0 &&
           strcmp(a->token, b->token) == 0;
}

static bool is_same_choice(const struct aws_choice *a, const struct aws_choice *b)
{
    return strcmp(a->profile, b->profile) == 0 && strcmp(a->region, b->region) == 0 &&
           a->wants_instance_role == b->wants_instance_role;
}

struct credential_cache *credential_cache_new(const struct aws_choice *choice)
{
    struct credential_cache *c = calloc(1, sizeof *c);

    if (c != NULL) {
        c->choice = *choice;
        cond_init_monotonic(&c->fetched);
    }
    return c;
}

void credential_cache_free(struct credential_cache *c)
{
    if (c != NULL) {
        pthread_cond_destroy(&c->fetched);
        sodium_memzero(&c->keys, sizeof c->keys);
        free(c);
    }
}

bool credential_cache_is_from_file(struct credential_cache *c)
{
    bool yes;

    pthread_mutex_lock(&mutex);
    yes = c->keys.can_change && !c->is_costly;
    pthread_mutex_unlock(&mutex);
    return yes;
}

struct credential_cache *credential_cache_for(const struct aws_choice *choice)
{
    struct credential_cache *c;

    pthread_mutex_lock(&mutex);
    for (c = caches; c != NULL && !is_same_choice(&c->choice, choice); c = c->next) {
    }
    if (c == NULL && (c = credential_cache_new(choice)) != NULL) {
        c->next = caches;
        caches = c;
    }
    pthread_mutex_unlock(&mutex);
    return c;
}

/* Stores new credentials, and works out when they are to be renewed and when they expire. */
static void keep(struct credential_cache *c, const struct credentials *keys, uint64_t now)
{
    uint64_t wall_us = wall_clock_us();

    c->keys = *keys;
    c->renew_ms = c->expires_ms = NEVER;
    if (keys->expires_us > wall_us) {
        uint64_t life = (keys->expires_us - wall_us) / 1000, use = life > 2 * MARGIN_MS ? life - MARGIN_MS : life / 2;

        c->renew_ms = now + (use > LIFE_MIN_MS ? use : LIFE_MIN_MS);
        c->expires_ms = now + (life > LIFE_MIN_MS ? life : LIFE_MIN_MS);
    } else if (keys->expires_us != 0) {
        /* They seem expired already, which may be this machine's clock. Use them, and renew them after a while. */
        c->renew_ms = now + DOUBT_MS;
    }
}

/* Delays the next fetch by half as long as the failures or refusals have lasted so far, within limits. */
static void begin_pause(struct credential_cache *c, uint64_t now)
{
    uint64_t pause;

    if (c->trouble_ms == 0) {
        c->trouble_ms = now;
    }
    pause = (now - c->trouble_ms) / 2;
    c->pause_end_ms = now + (pause < PAUSE_MIN_MS ? PAUSE_MIN_MS : pause > PAUSE_MAX_MS ? PAUSE_MAX_MS : pause);
}

/* Gets new credentials from their source, and records the result. It releases the mutex meanwhile. Returns false if the
 * thread was cancelled. */
static bool fetch(struct credential_cache *c, const atomic_bool *cancelled)
{
    struct err failure = {.code = DUST_OK};
    struct credentials keys;
    bool is_costly;
    uint64_t now;
    int rv;

    assert(!c->is_fetching);
    c->is_fetching = true;
    pthread_mutex_unlock(&mutex);
    rv = credentials_find(&c->choice, cancelled, &keys, &is_costly, &failure);
    pthread_mutex_lock(&mutex);
    c->is_fetching = false;
    pthread_cond_broadcast(&c->fetched);
    now = clock_boot_ms();
    if (rv != DUST_INTERRUPTED) {
        c->failure = failure;
        c->failure.code = rv;
        c->is_costly = is_costly;

        /* Spare a process or a server that has failed, or whose last credentials were refused. */
        if (is_costly && (rv != DUST_OK || c->is_refused)) {
            begin_pause(c, now);
        } else {
            c->trouble_ms = c->pause_end_ms = 0;
        }
    }
    if (rv == DUST_OK) {
        keep(c, &keys, now);
        c->is_refused = false;
    }
    sodium_memzero(&keys, sizeof keys);
    return rv != DUST_INTERRUPTED;
}

/* Fetches credentials if a renewal is due, or waits for the thread that is fetching them. Returns false if this thread
 * was cancelled. */
static bool renew_if_due(struct credential_cache *c, bool awaits_renewal, const atomic_bool *cancelled)
{
    for (uint64_t now; (now = clock_boot_ms()) >= c->renew_ms;) {
        struct timespec deadline = deadline_in_ms(WAIT_MS);

        if (cancelled != NULL && atomic_load(cancelled)) {
            return false;
        }
        if (!c->is_fetching) {
            return now < c->pause_end_ms || fetch(c, cancelled);
        }

        /* Another thread is fetching. There is no need to wait for it while the old credentials are valid. */
        if (now < c->expires_ms && !awaits_renewal) {
            break;
        }
        pthread_cond_timedwait(&c->fetched, &mutex, &deadline);
    }
    return true;
}

int credential_cache_get(struct credential_cache *c, bool awaits_renewal, const atomic_bool *cancelled,
    struct credentials *out, struct err *e)
{
    int rv = DUST_OK;

    pthread_mutex_lock(&mutex);
    if (!renew_if_due(c, awaits_renewal, cancelled)) {
        rv = err_set(e, DUST_INTERRUPTED, "interrupted");
    } else if (c->failure.code != DUST_OK && (awaits_renewal || clock_boot_ms() >= c->expires_ms)) {
        /* A failed renewal counts only if the caller has asked for it, or if no valid credentials are left. */
        rv = err_set(e, c->failure.code, "%s", c->failure.text);
    } else {
        *out = c->keys;
    }
    pthread_mutex_unlock(&mutex);
    return rv;
}

/* Updates the cache after a server's answer: an acceptance ends the pause, and a refusal makes a renewal due. */
void credential_cache_report(
    struct credential_cache *c, const struct credentials *used, enum credential_verdict verdict)
{
    uint64_t now = clock_boot_ms();

    pthread_mutex_lock(&mutex);
    if (!credentials_equal(used, &c->keys)) {
        /* They have been replaced already. */
    } else if (verdict == CREDENTIALS_ACCEPTED) {
        if (c->failure.code == DUST_OK) {
            c->trouble_ms = c->pause_end_ms = 0;
        }
    } else if (verdict == CREDENTIALS_REFUSED || !c->is_costly || now >= c->doubt_end_ms) {
        /* Make a renewal due. A mere doubt does that only once in DOUBT_MS if it would ask a process or a server. */
        c->doubt_end_ms = verdict == CREDENTIALS_DOUBTED ? now + DOUBT_MS : c->doubt_end_ms;
        c->is_refused = true;
        c->renew_ms = 0;
    }
    pthread_mutex_unlock(&mutex);
}
