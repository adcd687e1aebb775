#include "vfs/ipc/attachment.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "vfs/ipc/takeover.h"
#include "vfs/util/clock.h"
#include "vfs/util/wait_scope.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/fd.h"
#include "vfs/util/thread.h"
#include "vfs/util/version_number.h"

#define HELLO_MS 2000u
#define TRY_MS 20u       /* between two tries to find a host */
#define TRY_SOON_MS 100u /* after a takeover that failed, for the first TRIES_SOON times */
#define TRIES_SOON 10u
#define TRY_AGAIN_MS 1000u /* … and then */
#define OLD_READERS_MS 10000u
#define LEAVING_MS 1000u /* … if this process ends meanwhile */

struct attachment {
    pthread_mutex_t mutex;
    pthread_cond_t changed;
    enum { ATTACHED, SUSPENDED, LOST, TAKING, HOST, OVER } state;
    uint32_t generation, owner;
    struct link primary;
    long host; /* the process at its other end; 0: it cannot be told */
    struct takeover takeover;
    _Atomic bool claims[STORE_MAX_SLOTS]; /* see attachment_claims */
    struct err why;                       /* the last takeover that failed */
    pthread_t thread;
    bool closing;
    int wake[2]; /* a pipe: written to, the thread looks */
};

/* ---- connecting ---- */

int attachment_hello(struct link *l, uint32_t owner, uint32_t owner_before, bool holds, struct welcome *w,
    uint64_t until_ms, struct err *e)
{
    uint8_t body[17];
    struct pack k = {.p = body, .room = sizeof body};
    struct link_msg m;
    struct unpack u;
    int rv;

    l->number++;
    pack_uint(&k, LINK_VERSION, 4);
    pack_uint(&k, owner, 4);
    pack_uint(&k, owner_before, 4);
    pack_uint(&k, holds, 1);
    pack_uint(&k, version_number(DUST_VERSION_TEXT), 4);
    rv = link_send(l, LINK_HELLO, body, k.n, NULL, 0, until_ms);
    if (rv == DUST_OK) {
        rv = link_recv(l, &m, until_ms);
    }
    if (rv != DUST_OK) {
        return err_set(e, rv, "this member's host process is not responding");
    }
    if (m.type == LINK_REPLY) {
        return link_get_reply(&m, e) && e->code != DUST_OK ? e->code : err_set(e, DUST_CLOSED, "invalid reply");
    }
    u = (struct unpack){.p = m.body, .left = m.len};
    w->owner = (uint32_t)unpack_uint(&u, 4);
    w->mark = unpack_uint(&u, 8);
    w->origin = unpack_uint(&u, 8);
    w->page_size = (uint32_t)unpack_uint(&u, 4);
    if (m.type != LINK_WELCOME || u.bad || w->owner == 0 || w->owner == UINT32_MAX) {
        return err_set(e, DUST_VERSION,
            "this member's host process uses a protocol that this version of dust does not understand: use the same "
            "version in both processes");
    }
    return DUST_OK;
}

/* One try to find a host and to be welcomed. On success the link and a store are the caller's. DUST_STALE: it has taken the
 * member out of its cluster. */
static int connect_once(struct database *db, uint32_t owner_before, bool holds, struct link *l, struct store **store,
    struct welcome *w, struct err *e)
{
    const char *path = DATA_IN(db->dir, DATA_PAGES);
    int rv = link_connect(&l->fd, db->dir, e);

    if (rv != DUST_OK) {
        return rv;
    }
    rv = attachment_hello(l, 0, owner_before, holds, w, clock_ms() + HELLO_MS, e);
    if (rv == DUST_OK) {
        rv = store_attach(store, path, w->owner, e);
        if (rv == DUST_OK && store_page_size(*store) != w->page_size) {
            store_close(*store);
            rv = err_set(e, DUST_AGAIN, "%s belongs to a different host process", path);
        } else if (rv == DUST_OK && !database_set_page_size(db, w->page_size)) {
            store_close(*store);
            rv = err_set(e, DUST_CORRUPT,
                "%s was replaced by another database while this process had it open: close the connection and open it "
                "again",
                db->path);
        } else if (rv == DUST_OK && store_state(*store) == STORE_LEFT) {
            store_close(*store);
            rv = err_set(e, DUST_STALE, "the database has left its cluster");
        }
    }
    if (rv != DUST_OK) {
        link_close(l);
    }
    return rv;
}

static void become_attached(
    struct database *db, struct attachment *a, struct link *l, struct store *store, const struct welcome *w)
{
    struct store *before;
    unsigned uid;
    long pid;

    pthread_mutex_lock(&a->mutex);
    before = db->bound;
    a->primary = *l;
    a->host = link_peer(l->fd, &pid, &uid) ? pid : 0;
    a->owner = w->owner;
    db->bound = store;
    db->origin = w->origin;
    a->state = ATTACHED;
    a->generation++;
    pthread_cond_broadcast(&a->changed);
    pthread_mutex_unlock(&a->mutex);
    store_close(before);
}

/* ---- the thread ---- */

static void set_state(struct attachment *a, int state)
{
    pthread_mutex_lock(&a->mutex);
    a->state = state;
    pthread_cond_broadcast(&a->changed);
    pthread_mutex_unlock(&a->mutex);
}

/* The connection has ended. Returns whether to look for another host. */
static bool lose_host(struct attachment *a)
{
    bool goes_on;

    pthread_mutex_lock(&a->mutex);
    link_close(&a->primary);
    a->state = a->state == SUSPENDED ? OVER : LOST;
    goes_on = a->state == LOST && !a->closing;
    pthread_cond_broadcast(&a->changed);
    pthread_mutex_unlock(&a->mutex);
    return goes_on;
}

/* Wait for the end of the connection; nothing else comes on it. False: closing. */
static bool wait_for_end(struct attachment *a)
{
    struct pollfd p[2] = {{.fd = a->primary.fd, .events = POLLIN}, {.fd = a->wake[0], .events = POLLIN}};

    while (poll(p, 2, -1) < 0 && errno == EINTR) {
    }
    return p[1].revents == 0;
}

static bool pause_ms(struct attachment *a, uint32_t ms)
{
    struct pollfd p = {.fd = a->wake[0], .events = POLLIN};

    return poll(&p, 1, (int)ms) <= 0;
}

/* What has taken the name since, as when it left and was started anew, is another: our lock is not on its folder. */
static bool still_a_member(const struct database *db)
{
    char path[PATH_SIZE + 16];
    struct stat st;

    if (place_lost(&db->host_place, data_in(path, sizeof path, db->dir, DATA_HOST)) ||
        (db->id != 0 && (store_state(db->bound) == STORE_LEFT || place_lost(&db->app_place, db->path)))) {
        return false;
    }
    data_in(path, sizeof path, db->dir, db->id == 0 ? DATA_MEMBER : DATA_LABEL);
    return stat(path, &st) == 0 || errno != ENOENT;
}

/* Readers in the old store may go on for a while: app.db is not written meanwhile. Then they are told. If this process ends
 * itself, as when all of a server's are started again, a transaction that is being made has time to come to its end. */
static void see_old_readers_off(struct database *db, struct attachment *a, struct store *old)
{
    uint64_t until = clock_ms() + OLD_READERS_MS, oldest;
    bool leaving = false;

    while (clock_ms() < until && store_held_by(old, 0, &oldest) != 0) {
        if (leaving) {
            poll(NULL, 0, TRY_MS);
        } else if (!pause_ms(a, TRY_MS)) {
            leaving = true;
            until = clock_ms() + LEAVING_MS;
        }
    }
    if (link_has_ended(a->host)) {
        store_end(old);
    } else { /* it has only lost its lock, and reads there itself */
        store_set_state(old, STORE_CLOSED);
    }
    store_close(old);
    database_hold_for_old(db, false);
}

/* Did the host that has ended grant the turn to a connection of this process? */
static bool has_turn(struct database *db, struct attachment *a)
{
    uint32_t slot, owner = store_turn_of(db->bound, &slot); /* only this thread changes what is bound */

    return owner == a->owner && attachment_claimed(db, owner, slot);
}

/* We have the lock. */
static bool take_over(struct database *db, struct attachment *a)
{
    struct store *old;
    struct err e;
    int rv;

    set_state(a, TAKING);
    pthread_mutex_lock(&a->mutex);
    old = store_ref(db->bound);
    pthread_mutex_unlock(&a->mutex);
    if (store_state(old) == STORE_LIVE) { /* else it may have been ended, by an earlier try or another process: there is
                                           * nothing in it to read */
        store_set_state(old, STORE_SUPERSEDED);
    }
    database_hold_for_old(db, true);
    rv = a->takeover.take_over(a->takeover.ctx, db, &e);
    if (rv != DUST_OK) {
        if (rv == DUST_FULL && link_has_ended(a->host)) {
            store_end(old); /* it may be all the space that there is to begin with */
        }
        database_hold_for_old(db, false);
        store_close(old);
        hostlock_drop(&db->lock);
        pthread_mutex_lock(&a->mutex);
        a->why = e;
        a->state = LOST;
        pthread_mutex_unlock(&a->mutex);
        return false;
    }
    pthread_mutex_lock(&a->mutex);
    store_close(db->bound);
    db->bound = store_ref(db->store);
    a->state = HOST;
    a->generation++;
    pthread_cond_broadcast(&a->changed);
    pthread_mutex_unlock(&a->mutex);
    see_old_readers_off(db, a, old);
    return true;
}

/* Takeovers have failed, so many. The system may take a moment to free the address of a process that was killed: nothing
 * is told until it has failed for about a second. Returns how long to wait before the next. */
static uint32_t after_failure(struct database *db, const struct attachment *a, unsigned failures)
{
    if (failures == TRIES_SOON) {
        report(&db->report, a->why.code, "this process could not take over as the member's host process: %.500s",
            a->why.text);
    }
    return failures < TRIES_SOON ? TRY_SOON_MS : TRY_AGAIN_MS;
}

/* Nobody listens. DUST_OK: this process is to be the host. DUST_NOTFOUND: the database is gone. */
static int claim(struct database *db, struct attachment *a)
{
    int rv;

    if (a->takeover.wake == NULL) {
        /* (The lock alone does not tell: a host that lives may have lost it for a moment, see hostlock.h.) */
        return hostlock_take(&db->lock, db->dir, NULL) == DUST_OK ? DUST_OK : DUST_BUSY;
    }
    rv = a->takeover.wake(a->takeover.ctx, NULL);
    return rv == DUST_EXISTS ? DUST_OK : rv == DUST_NOTFOUND ? rv : DUST_BUSY;
}

static void *watch(void *arg)
{
    struct database *db = arg;
    struct attachment *a = db->attachment;

    while (wait_for_end(a)) {
        unsigned failures = 0;
        bool attached = false, is_gone = false;
        uint64_t take_after_ms = getenv(DEFERS_VARIABLE) != NULL ? clock_ms() + DEFERS_MS : 0;

        if (!lose_host(a)) {
            break;
        }
        while (!attached) {
            struct link l = {.fd = -1};
            struct welcome w;
            struct store *store;
            uint32_t wait = TRY_MS;
            int rv;

            if (is_gone || !still_a_member(db)) {
                atomic_store(
                    &db->left, true); /* also if nobody has said so: it was removed, or another one is there now */
                set_state(a, OVER);
                return NULL;
            }
            rv = connect_once(db, a->owner, has_turn(db, a), &l, &store, &w, NULL);
            if (rv == DUST_OK) {
                become_attached(db, a, &l, store, &w);
                attached = true;
                wait = 0;
            } else if (rv == DUST_NOTFOUND && clock_ms() >= take_after_ms) {
                rv = claim(db, a);
                is_gone = rv == DUST_NOTFOUND;
                if (rv == DUST_OK && take_over(db, a)) {
                    return NULL;
                }
                wait = rv == DUST_OK ? after_failure(db, a, ++failures) : wait;
            }
            if (wait != 0 && !pause_ms(a, wait)) {
                return NULL;
            }
        }
    }
    return NULL;
}

/* ---- life ---- */

/* The lock is this process's, but a host that lives may have lost it, see hostlock.h: it listens still. */
static bool has_host(struct database *db)
{
    int fd, rv = link_connect(&fd, db->dir, NULL);

    if (rv == DUST_OK) {
        close(fd);
    }
    return rv == DUST_OK || rv == DUST_AGAIN;
}

int attachment_open(struct database *db, const struct takeover *t, uint32_t timeout_ms, struct err *e)
{
    struct attachment *a = calloc(1, sizeof *a);
    uint64_t until = clock_ms() + timeout_ms;
    struct link l = {.fd = -1};
    struct welcome w;
    struct store *store;
    bool unlocked;
    int rv = DUST_OK;

    if (a == NULL || pipe2(a->wake, O_CLOEXEC) != 0) {
        free(a);
        return err_set(e, DUST_NOMEM, "out of memory or file descriptors");
    }
    a->takeover = *t;
    a->primary.fd = -1;
    pthread_mutex_init(&a->mutex, NULL);
    cond_init_monotonic(&a->changed);
    if (t->wake != NULL) { /* the caller has just had it woken, and tries again if its host has ended since */
        rv = connect_once(db, 0, false, &l, &store, &w, e);
    }
    while (t->wake == NULL) {
        rv = hostlock_take(&db->lock, db->dir, e);
        unlocked = rv == DUST_OK && has_host(db);
        if (unlocked) {
            hostlock_drop(&db->lock);
            rv = DUST_BUSY;
        }
        if (rv == DUST_OK) {
            rv = err_set(e, DUST_AGAIN, "this process is now the host process");
            break;
        }
        if (rv == DUST_BUSY) {
            struct err why;

            rv = connect_once(db, 0, false, &l, &store, &w, &why);
            if (rv == DUST_STALE && unlocked && still_a_member(db)) {
                rv = err_set(e, DUST_REFUSED,
                    "%s has left its cluster, but its state directory could not be removed: delete %s", db->path,
                    db->dir);
            } else if (rv != DUST_OK && rv != DUST_NOTFOUND && rv != DUST_AGAIN && rv != DUST_CLOSED &&
                       rv != DUST_BUSY && rv != DUST_STALE) {
                *e = why;
            } else if (rv != DUST_OK && clock_ms() >= until) {
                char name[128];

                rv = err_set(e, DUST_BUSY, "%s hosts this member but is not responding (%.300s)",
                    process_name(hostlock_holder(&db->lock), name, sizeof name), why.text);
            } else if (rv != DUST_OK && !still_a_member(db)) {
                rv = err_set(e, DUST_CLOSED, "this database is leaving its cluster: try to open it again");
            } else if (rv != DUST_OK) {
                pause_ms(a, TRY_MS);
                continue;
            }
        }
        break;
    }
    if (rv != DUST_OK) {
        goto fail;
    }
    db->attachment = a;
    db->close_attachment = attachment_close;
    become_attached(db, a, &l, store, &w);
    rv = thread_begin(&a->thread, watch, db);
    if (rv == 0) {
        return DUST_OK;
    }
    rv = err_sys(e, rv, "cannot start a thread");
    db->attachment = NULL;
    store_close(db->bound);
    db->bound = NULL;
    link_close(&a->primary);
fail:
    close(a->wake[0]);
    close(a->wake[1]);
    pthread_cond_destroy(&a->changed);
    pthread_mutex_destroy(&a->mutex);
    free(a);
    return rv;
}

/* End the thread. */
static void stop(struct attachment *a)
{
    if (a->closing) {
        return;
    }
    pthread_mutex_lock(&a->mutex);
    a->closing = true;
    pthread_mutex_unlock(&a->mutex);
    while (write(a->wake[1], "", 1) < 0 && errno == EINTR) {
    }
    pthread_join(a->thread, NULL);
}

void attachment_stop(struct database *db)
{
    if (db->attachment != NULL) {
        stop(db->attachment); /* on its way out it has closed the old store, if there is one */
    }
}

static void disconnect(struct attachment *a)
{
    stop(a);
    link_close(&a->primary);
    fd_release(&a->wake[0]);
    fd_release(&a->wake[1]);
}

void attachment_release(struct database *db)
{
    struct attachment *a = db->attachment;
    struct store *bound;

    if (a == NULL) {
        return;
    }
    disconnect(a);
    pthread_mutex_lock(&a->mutex);
    bound = db->bound;
    db->bound = NULL;
    pthread_mutex_unlock(&a->mutex);
    store_close(bound);
}

void attachment_close(struct attachment *a)
{
    if (a == NULL) {
        return;
    }
    disconnect(a);
    pthread_cond_destroy(&a->changed);
    pthread_mutex_destroy(&a->mutex);
    free(a);
}

bool attachment_suspend(struct database *db)
{
    struct attachment *a = db->attachment;
    bool is_attached;

    pthread_mutex_lock(&a->mutex);
    is_attached = a->state == ATTACHED && !a->closing;
    if (is_attached) {
        a->state = SUSPENDED;
    }
    pthread_mutex_unlock(&a->mutex);
    return is_attached;
}

bool attachment_resume(struct database *db)
{
    struct attachment *a = db->attachment;
    bool is_alive;

    /* The connection is tested here too, because the thread may not have seen its end yet. */
    pthread_mutex_lock(&a->mutex);
    is_alive = a->state == SUSPENDED && poll(&(struct pollfd){.fd = a->primary.fd, .events = POLLIN}, 1, 0) == 0;
    if (is_alive) {
        a->state = ATTACHED;
    }
    pthread_mutex_unlock(&a->mutex);
    return is_alive;
}

/* ---- for SQL threads ---- */

struct store *database_bound(struct database *db)
{
    struct attachment *a = db->attachment;
    struct store *s;

    if (a == NULL) {
        return store_ref(db->bound);
    }
    pthread_mutex_lock(&a->mutex);
    s = db->bound != NULL ? store_ref(db->bound) : NULL;
    pthread_mutex_unlock(&a->mutex);
    return s;
}

int attachment_wait(struct database *db, uint64_t until_ms, uint32_t *generation, uint32_t *owner, struct err *e)
{
    struct attachment *a = db->attachment;
    int rv;

    *generation = *owner = 0;
    if (a == NULL) {
        return DUST_EXISTS;
    }
    pthread_mutex_lock(&a->mutex);
    while (a->state == LOST || a->state == TAKING) {
        struct timespec when;

        if (wait_is_over(until_ms)) {
            break;
        }
        when = wait_slice_end(until_ms);
        pthread_cond_timedwait(&a->changed, &a->mutex, &when);
    }
    *generation = a->generation;
    *owner = a->owner;
    switch (a->state) {
    case ATTACHED:
        rv = DUST_OK;
        break;
    case HOST:
        rv = DUST_EXISTS;
        break;
    case OVER:
        rv = err_set(e, DUST_CLOSED, "%s", database_left_text(db));
        break;
    default:
        rv = err_set(e, DUST_BUSY,
            "this member's host process has exited, and no other process has taken over yet%s%.300s",
            a->why.code != DUST_OK ? ": " : "", a->why.code != DUST_OK ? a->why.text : "");
    }
    pthread_mutex_unlock(&a->mutex);
    return rv;
}

bool attachment_is_host(struct database *db)
{
    struct attachment *a = db->attachment;
    bool yes = a == NULL;

    if (a != NULL) {
        pthread_mutex_lock(&a->mutex);
        yes = a->state == HOST;
        pthread_mutex_unlock(&a->mutex);
    }
    return yes;
}

void attachment_claims(struct database *db, uint32_t slot, bool claims)
{
    if (slot < STORE_MAX_SLOTS) {
        atomic_store(&db->attachment->claims[slot], claims);
    }
}

bool attachment_claimed(struct database *db, uint32_t owner, uint32_t slot)
{
    struct attachment *a = db->attachment;

    return a == NULL || owner != a->owner || (slot < STORE_MAX_SLOTS && atomic_load(&a->claims[slot]));
}

uint32_t attachment_owner_before(struct database *db)
{
    return db->attachment != NULL ? db->attachment->owner : 0; /* not changed any more */
}

void attachment_lost(struct database *db, uint32_t generation)
{
    struct attachment *a = db->attachment;
    struct timespec when = deadline_in_ms(TRY_MS);

    pthread_mutex_lock(&a->mutex);
    if (a->state == ATTACHED && a->generation == generation) {
        pthread_cond_timedwait(&a->changed, &a->mutex, &when);
    }
    pthread_mutex_unlock(&a->mutex);
}
