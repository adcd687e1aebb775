#include "ext/sql/lock_keeper.h"

#include <sqlite3ext.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ext/sql/lock_claim.h"
#include "vfs/file/file.h"
#include "vfs/util/clock.h"
#include "vfs/util/thread.h"

/* A probe is answered at the look after it, and a dead holder's lock is taken at the one after that. */
#define LOOKS_MIN 4U
#define FIRST_LOOKS_MS 15U
#define NAME_PADDING ((size_t)4)
#define RELEASE_ATTEMPTS 3U /* of a second each, after which the lock has nearly expired */

struct lock_keeper {
    struct sqlite_lib *lib;
    char name[LOCK_NAME_SIZE];
    uint64_t until_ms;
    pthread_t thread;
    char *file_names;        /* see open_file */
    struct lock_claim claim; /* the thread's own while it runs */

    pthread_mutex_t mutex; /* for the next two */
    pthread_cond_t changed;
    enum keeper_phase phase;
    bool is_stopping;

    uint64_t token; /* the outcome of waiting; 0: see `error` */
    struct err error;
    bool has_lost; /* the outcome of holding */
};

/* ---- the file ---- */

static void close_file(struct lock_keeper *k)
{
    struct member_file *m = &k->claim.file;

    if (m->memory != NULL && m->memory->pMethods != NULL) {
        m->memory->pMethods->xClose(m->memory);
    }
    free(m->memory);
    free(k->file_names);
}

/* close_file has to follow in any case. xOpen needs the layout of sqlite3_create_filename, which SQLite 3.31 lacks: zeros, the path, no
 * URI parameters, the journal's path, and zeros. */
static int open_file(struct lock_keeper *k, const char *path, struct err *e)
{
    sqlite3_vfs *vfs = &k->lib->vfs;
    struct member_file *m = &k->claim.file;
    size_t size = 2 * strlen(path) + sizeof "-journal" + 3 * NAME_PADDING;

    m->api = &run_api;
    m->memory = calloc(1, (size_t)vfs->szOsFile);
    k->file_names = calloc(1, size);
    if (m->memory == NULL || k->file_names == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    snprintf(k->file_names + NAME_PADDING, size - NAME_PADDING, "%s%c%c%s-journal", path, 0, 0, path);
    m->name = k->file_names + NAME_PADDING;
    if (vfs->xOpen(vfs, m->name, m->memory, SQLITE_OPEN_MAIN_DB | SQLITE_OPEN_READWRITE, NULL) == SQLITE_OK) {
        m->f = file_of(m->memory);
    }
    if (m->f == NULL) {
        return err_set(e, DUST_IO, "a named lock needs %s, which cannot be opened. `dust status` shows why", path);
    }
    m->api->stand_by(m->f);
    return DUST_OK;
}

/* ---- the thread ---- */

static void enter_phase(struct lock_keeper *k, enum keeper_phase phase)
{
    pthread_mutex_lock(&k->mutex);
    k->phase = phase;
    pthread_cond_broadcast(&k->changed);
    pthread_mutex_unlock(&k->mutex);
}

/* Returns false, at once, if the keeper is to stop. */
static bool pause_for(struct lock_keeper *k, uint32_t ms)
{
    struct timespec until = deadline_in_ms(ms);
    bool goes_on;

    pthread_mutex_lock(&k->mutex);
    while (!k->is_stopping && pthread_cond_timedwait(&k->changed, &k->mutex, &until) == 0) {
    }
    goes_on = !k->is_stopping;
    pthread_mutex_unlock(&k->mutex);
    return goes_on;
}

static bool keeps_waiting(void *ctx)
{
    struct lock_keeper *k = ctx;

    return clock_ms() < k->until_ms && pause_for(k, 0);
}

/* Waits until this member has every commit that has returned, and so every release. */
static int catch_up(struct lock_keeper *k, struct err *e)
{
    const struct member_file *m = &k->claim.file;
    int rv;

    m->f->consistency = CONSISTENCY_LINEARIZABLE;
    m->f->takes_no_lease = true;
    rv = m->api->pin_confirmed(m->f, e);
    m->api->release(m->f);
    return rv == DUST_AGAIN ? DUST_BUSY : rv;
}

static bool is_temporary(int rv)
{
    return rv == DUST_BUSY || rv == DUST_NOLEADER || rv == DUST_UNKNOWN || rv == DUST_STALE || rv == DUST_VOID;
}

/* Decides from an attempt's result whether to make another. */
static bool tries_again(const struct lock_keeper *k, int rv, unsigned n_looks)
{
    bool has_time = clock_ms() < k->until_ms;

    if (rv == DUST_AGAIN || rv == DUST_TOOBIG || rv == DUST_STALE || rv == DUST_VOID) {
        return has_time || n_looks < LOOKS_MIN;
    }
    return has_time && is_temporary(rv);
}

/* The keeper's file has the token of the program's lock, if there is one (vfs/file/fencing.h). */
static bool waits_for_own_program(const struct lock_keeper *k)
{
    return k->claim.watched != 0 && k->claim.watched == k->claim.file.f->token;
}

/* Returns as claim_try. */
static int wait_for_lock(struct lock_keeper *k, struct err *e)
{
    bool is_current = false;
    unsigned n_looks = 0;
    int rv;

    do {
        rv = is_current ? DUST_OK : catch_up(k, e);
        is_current = rv == DUST_OK;
        if (n_looks < LOOKS_MIN) {
            k->claim.probed_ms = 0; /* so that it probes now */
        }
        if (is_current) {
            rv = claim_try(&k->claim, e);
        }
        if (waits_for_own_program(k)) {
            rv = err_set(e, DUST_MISUSE, "`dust run` holds it for this very program. Use another name, or drop --lock");
        }
        n_looks++;
    } while (tries_again(k, rv, n_looks) && pause_for(k, n_looks < LOOKS_MIN ? FIRST_LOOKS_MS : CLAIM_LOOK_MS));
    return rv;
}

static void hold_and_release(struct lock_keeper *k)
{
    bool is_released;

    while (pause_for(k, CLAIM_RENEW_MS) && !k->has_lost) {
        k->has_lost = claim_renew(&k->claim) == CLAIM_LOST;
    }
    if (k->has_lost) {
        return;
    }

    /* A later attempt may find the lock gone because an earlier one has committed after all. */
    is_released = claim_release(&k->claim);
    k->has_lost = k->claim.was_taken_away;
    for (unsigned i = 1; i < RELEASE_ATTEMPTS && !is_released; i++) {
        is_released = claim_release(&k->claim);
    }
}

static void *run(void *arg)
{
    struct lock_keeper *k = arg;
    struct err cause = {.code = DUST_OK};
    int rv = wait_for_lock(k, &cause);

    if (rv == DUST_OK) {
        k->token = k->claim.token;
        enter_phase(k, KEEPER_HOLDING);
        hold_and_release(k);
    } else if (rv == DUST_AGAIN) {
        err_set(&k->error, DUST_EXISTS, "another holds the lock %s", k->name);
    } else {
        err_set(&k->error, is_temporary(rv) ? DUST_BUSY : rv, "cannot take the lock %s: %.440s", k->name, cause.text);
    }
    enter_phase(k, KEEPER_ENDED);
    return NULL;
}

/* ---- for the connection ---- */

static void destroy(struct lock_keeper *k)
{
    close_file(k);
    pthread_cond_destroy(&k->changed);
    pthread_mutex_destroy(&k->mutex);
    free(k);
}

int keeper_start(struct sqlite_lib *lib, const char *path, const char *name, uint32_t wait_ms, struct lock_keeper **out,
    struct err *e)
{
    struct lock_keeper *k = calloc(1, sizeof *k);
    int rv, error;

    if (k == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    k->lib = lib;
    snprintf(k->name, sizeof k->name, "%s", name);
    k->until_ms = clock_ms() + wait_ms;
    k->claim.name = k->name;
    k->claim.waits = k->claim.declines_offers = k->claim.is_for_connection = true;
    k->claim.keeps_waiting = keeps_waiting;
    k->claim.ctx = k;
    pthread_mutex_init(&k->mutex, NULL);
    cond_init_monotonic(&k->changed);
    rv = open_file(k, path, e);
    error = rv == DUST_OK ? thread_begin(&k->thread, run, k) : 0;
    if (error != 0) {
        rv = err_sys(e, error, "cannot start a thread for the lock %s", name);
    }
    if (rv != DUST_OK) {
        destroy(k);
        return rv;
    }
    *out = k;
    return DUST_OK;
}

bool keeper_await(struct lock_keeper *k, enum keeper_phase phase, uint32_t ms)
{
    struct timespec until = deadline_in_ms(ms);
    bool is_reached;

    pthread_mutex_lock(&k->mutex);
    while (k->phase < phase && pthread_cond_timedwait(&k->changed, &k->mutex, &until) == 0) {
    }
    is_reached = k->phase >= phase;
    pthread_mutex_unlock(&k->mutex);
    return is_reached;
}

int keeper_outcome(const struct lock_keeper *k, uint64_t *token, struct err *e)
{
    if (k->token == 0) {
        *e = k->error;
        return e->code;
    }
    *token = k->token;
    return DUST_OK;
}

void keeper_stop(struct lock_keeper *k)
{
    pthread_mutex_lock(&k->mutex);
    k->is_stopping = true;
    pthread_cond_broadcast(&k->changed);
    pthread_mutex_unlock(&k->mutex);
}

bool keeper_has_lost(const struct lock_keeper *k)
{
    return k->has_lost;
}

void keeper_free(struct lock_keeper *k)
{
    keeper_stop(k);
    pthread_join(k->thread, NULL);
    destroy(k);
}
