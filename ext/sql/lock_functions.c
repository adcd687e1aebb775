#include "ext/sql/lock_functions.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ext/conn/lookup.h"
#include "ext/sql/call.h"
#include "ext/sql/lock_claim.h"
#include "ext/sql/lock_keeper.h"
#include "vfs/file/interrupt.h"

#define INTERRUPT_LOOK_MS 20U

enum lock_step { STEP_REQUESTED, STEP_GRANTED, STEP_GIVEN_UP };

struct connection_lock {
    struct connection_lock *next;
    char name[LOCK_NAME_SIZE];
    enum lock_step step;
    uint64_t token; /* 0 unless it was granted */
    struct lock_keeper *keeper;
    pid_t pid; /* of the process in which the keeper runs */
};

/* ---- the list ---- */

static struct connection_lock *find(const struct conn *c, const char *name)
{
    struct connection_lock *l = c->locks.first;

    while (l != NULL && (name == NULL || strcmp(l->name, name) != 0)) {
        l = l->next;
    }
    return l;
}

static unsigned count(const struct conn *c)
{
    unsigned n = 0;

    for (const struct connection_lock *l = c->locks.first; l != NULL; l = l->next) {
        n++;
    }
    return n;
}

static bool is_inherited(const struct connection_lock *l)
{
    return l->pid != getpid();
}

static void update_tokens(struct conn *c)
{
    struct connection_tokens *held = &c->locks.file->held;

    held->n = 0;
    for (const struct connection_lock *l = c->locks.first; l != NULL; l = l->next) {
        if (l->step == STEP_GRANTED) {
            assert(held->n < CONNECTION_LOCKS_MAX);
            held->tokens[held->n++] = l->token;
        }
    }
    conn_share_tokens(c);
}

/* Waits until the keeper has ended, and forgets the lock. */
static void remove_lock(struct conn *c, struct connection_lock *l)
{
    struct connection_lock **link = &c->locks.first;

    while (*link != l) {
        link = &(*link)->next;
    }
    *link = l->next;
    update_tokens(c);
    if (c->locks.first == NULL) {
        c->locks.file = NULL;
    }
    if (!is_inherited(l)) {
        keeper_free(l->keeper);
    }
    free(l);
}

static void end_all(struct conn *c)
{
    if (!c->locks.file->forked) {
        direct_release(c->locks.file); /* a release needs the write lock */
    }
    for (struct connection_lock *l = c->locks.first; l != NULL; l = l->next) {
        if (!is_inherited(l)) {
            keeper_stop(l->keeper);
        }
    }
    while (c->locks.first != NULL) {
        remove_lock(c, c->locks.first);
    }
}

/* ---- the connection's transaction ---- */

/* A BEGIN without a statement after it does not count. Some drivers always have one. */
static bool has_snapshot(const struct conn *c)
{
    for (const struct dfile *f = c->files; f != NULL; f = f->next) {
        if (f->lock != SQLITE_LOCK_NONE || upgrade_is_parked(f)) {
            return true;
        }
    }
    return false;
}

static bool is_writing(const struct conn *c)
{
    for (const struct dfile *f = c->files; f != NULL; f = f->next) {
        if (f->lock > SQLITE_LOCK_SHARED || (f->lock != SQLITE_LOCK_NONE && f->has_turn)) {
            return true;
        }
    }
    return false;
}

/* ---- taking ---- */

static int check_request(const struct conn *c, const char *name, int64_t ms, struct err *e)
{
    if (name == NULL || !lock_name_is_valid(name) || strcmp(name, WEBHOOK_LOCK) == 0) {
        return err_set(e, DUST_MISUSE,
            "dust_lock(name, ms): a name has 1 to 63 letters, digits, '.', '_' or '-', and is not " WEBHOOK_LOCK);
    }
    if (ms < 0 || ms > CALL_WAIT_MAX_MS) {
        return err_set(e, DUST_MISUSE, "dust_lock(name, ms): ms has to be a number from 0 to %d", CALL_WAIT_MAX_MS);
    }
    if (count(c) == CONNECTION_LOCKS_MAX) {
        return err_set(e, DUST_MISUSE, "dust_lock(): this connection has %u locks, which is the limit. Use another one",
            CONNECTION_LOCKS_MAX);
    }
    return DUST_OK;
}

static int add_request(struct conn *c, const char *name, uint32_t ms, struct err *e)
{
    struct dfile *f = c->locks.file != NULL ? c->locks.file : lookup_file(c);
    const struct database *first = f->db->first != NULL ? f->db->first : f->db;
    struct connection_lock *l = calloc(1, sizeof *l);
    int rv;

    if (l == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    rv = keeper_start(c->lib, first->path, name, ms, &l->keeper, e);
    if (rv != DUST_OK) {
        free(l);
        return rv;
    }
    snprintf(l->name, sizeof l->name, "%s", name);
    l->pid = getpid();
    l->next = c->locks.first;
    c->locks = (struct conn_locks){.first = l, .file = f, .end = end_all};
    return DUST_OK;
}

/* Makes sure that the connection has a request for this lock. */
static int request(struct conn *c, const char *name, int64_t ms, bool polls, struct err *e)
{
    struct connection_lock *l = find(c, name);
    int rv;

    if (l != NULL && l->step == STEP_GRANTED) {
        return err_set(e, DUST_MISUSE, "this connection has taken the lock %s already. Call dust_unlock first", name);
    }
    if (l != NULL && (l->step == STEP_GIVEN_UP || is_inherited(l))) {
        remove_lock(c, l);
        l = NULL;
    }

    /* Between two polls, other parts of the program may use the connection. */
    if (has_snapshot(c) && (l == NULL || !polls)) {
        return err_set(e, DUST_MISUSE,
            "dust_lock(): this connection is in a transaction or a query, and would not see what the former holder "
            "commits. End that first, and run SELECT dust_lock(...) by itself");
    }
    if (l != NULL) {
        return DUST_OK;
    }
    rv = check_request(c, name, ms, e);
    return rv == DUST_OK ? add_request(c, name, (uint32_t)ms, e) : rv;
}

int lock_function_take(struct conn *c, const char *name, int64_t ms, bool polls, int64_t *result, struct err *e)
{
    struct connection_lock *l;
    int rv = request(c, name, ms, polls, e);

    if (rv != DUST_OK) {
        return rv;
    }
    l = find(c, name);
    assert(l != NULL);
    if (polls && (has_snapshot(c) || !keeper_await(l->keeper, KEEPER_HOLDING, 0))) {
        *result = LOCK_RESULT_PENDING;
        return DUST_OK;
    }
    while (!keeper_await(l->keeper, KEEPER_HOLDING, INTERRUPT_LOOK_MS)) {
        if (interrupt_flag_is_set(c->lib, c->db)) {
            remove_lock(c, l);
            return err_set(e, DUST_INTERRUPTED, "interrupted");
        }
    }
    rv = keeper_outcome(l->keeper, &l->token, e);
    if (rv != DUST_OK) {
        remove_lock(c, l);
        *result = LOCK_RESULT_NULL;
        return rv == DUST_EXISTS ? DUST_OK : rv;
    }
    l->step = STEP_GRANTED;
    update_tokens(c);
    *result = (int64_t)l->token;
    return DUST_OK;
}

/* ---- releasing ---- */

int lock_function_release(struct conn *c, const char *name, bool polls, int64_t *result, struct err *e)
{
    struct connection_lock *l = find(c, name);

    *result = LOCK_RESULT_NULL;
    if (l == NULL) {
        return DUST_OK;
    }
    if (l->step == STEP_GRANTED && is_writing(c)) {
        return err_set(
            e, DUST_MISUSE, "dust_unlock(): a write transaction is open on this connection: commit or roll back first");
    }
    if (is_inherited(l)) {
        remove_lock(c, l);
        return DUST_OK;
    }
    l->step = STEP_GIVEN_UP;
    update_tokens(c);
    keeper_stop(l->keeper);
    if (polls && !keeper_await(l->keeper, KEEPER_ENDED, 0)) {
        *result = LOCK_RESULT_PENDING;
        return DUST_OK;
    }
    while (!keeper_await(l->keeper, KEEPER_ENDED, CLAIM_RENEW_MS)) {
    }
    if (l->token != 0) {
        *result = !keeper_has_lost(l->keeper);
    }
    remove_lock(c, l);
    return DUST_OK;
}
