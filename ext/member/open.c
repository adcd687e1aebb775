#include "ext/member/open.h"

#include <poll.h>
#include <sqlite3ext.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "ext/member/begin.h"
#include "ext/member/environment.h"
#include "ext/member/kept.h"
#include "ext/member/leftover.h"
#include "ext/member/replaced.h"
#include "ext/member/restoring.h"
#include "vfs/disk/unmark.h"
#include "vfs/util/clock.h"

#define ADDRESS_WAIT_MS 3000u /* for an idle host process to notice that its data directory was set aside */
#define ADDRESS_POLL_MS 50
#define RETRY_NS 50000000
#define ATTEMPTS_MAX 10

/* One call of open_member. */
struct opening {
    struct sqlite_lib *lib;
    const char *name;
    int flags;
    struct start_options o;
    struct hosted *h;
    uint64_t begun_ms;
};

/* May this connection make the file a member, or change it in any other way? */
static bool may_change(const struct opening *op)
{
    return (op->flags & SQLITE_OPEN_READWRITE) != 0 &&
           ((op->flags & SQLITE_OPEN_CREATE) != 0 || access(op->name, F_OK) == 0);
}

/* ---- a new member ---- */

static int create(struct opening *op, struct err *e)
{
    int rv;

    if (op->o.join != NULL) {
        rv = registry_join(op->lib, op->name, &op->o, &op->h, e);
    } else {
        rv = begin_check_own(&op->o, e);
        if (rv == DUST_OK) {
            rv = begin_prepare(op->lib, op->name, false, e);
        }
        if (rv == DUST_OK) {
            rv = registry_start(op->lib, op->name, &op->o, &op->h, e);
        }
    }
    if (op->o.join != NULL && rv != DUST_OK &&
        (leftover_is(op->name) || (op->o.bootstrap_expect != 0 && rv == DUST_NOLEADER))) {
        return rv; /* there is no member to resume, or its time is up */
    }
    if (rv != DUST_OK && registry_is_member_path(op->name)) {
        /* Another thread or process made it a member first. */
        rv = registry_resume(op->lib, op->name, &op->o, &op->h, e);
        return rv == DUST_OK && op->h == NULL ? DUST_AGAIN : rv;
    }
    return rv;
}

static int open_without_directory(struct opening *op, struct err *e)
{
    struct err why;
    int rv;

    if (!may_change(op)) {
        return DUST_OK;
    }
    rv = options_read_environment(op->lib, op->name, &op->o, e);
    if (rv != DUST_OK) {
        return rv;
    }
    rv = replaced_adopt_copy(op->lib, op->name, &why);
    if (op->o.bind == NULL) {
        if (rv != DUST_OK) { /* it can still be read, and SQLite reports a write as an error */
            op->lib->api->log(SQLITE_WARNING, "dust: %s", why.text);
        }
        return DUST_OK;
    }
    if (rv != DUST_OK) {
        *e = why;
        return rv;
    }
    rv = options_check_uri(op->lib, op->name, e);
    return rv == DUST_OK ? create(op, e) : rv;
}

/* ---- an existing member ---- */

/* A new single-member cluster takes the place of `old`, with its addresses and keys unless others are given. */
static int succeed(struct opening *op, const struct predecessor *old, struct err *e)
{
    uint64_t until = clock_ms() + ADDRESS_WAIT_MS;
    bool was_empty = unmark_inspect(op->lib->base, op->name).kind != FILE_PLAIN, inherits;
    int rv;

    if ((rv = options_read_environment(op->lib, op->name, &op->o, e)) != DUST_OK ||
        (rv = kept_read(old->dir, &op->o, e)) != DUST_OK) {
        replaced_put_back(op->name, old);
        return rv;
    }
    inherits = op->o.bind == NULL;
    if (inherits) {
        op->o.bind = old->self.bind;
        op->o.advertise = strcmp(old->self.address, old->self.bind) != 0 ? old->self.address : NULL;
        op->o.keyfile = op->o.keyfile == NULL && old->keyfile[0] != '\0' ? old->keyfile : op->o.keyfile;
    }
    while ((rv = create(op, e)) == DUST_EXISTS && clock_ms() < until) {
        poll(NULL, 0, ADDRESS_POLL_MS);
    }
    if (rv != DUST_OK) {
        replaced_put_back(op->name, old);
    } else if (inherits) {
        atomic_store(&op->h->inherited, was_empty ? INHERITED_EMPTY : INHERITED_CONTENT);
    }
    return rv;
}

/* *e says why the file is not the member's database. */
static int open_replaced(struct opening *op, struct err *e)
{
    struct predecessor old;
    int rv;

    if (!may_change(op)) {
        if (!registry_is_alone(op->name)) {
            return DUST_REPLACED;
        }
        return access(op->name, F_OK) == 0 /* it is read as a plain file */
                   ? DUST_OK
                   : err_set(e, DUST_REPLACED,
                         "the database %s is missing. Put it back, or create a new one with `dust start`", op->name);
    }
    rv = replaced_set_aside(op->lib, op->name, &old, e);
    return rv == DUST_OK ? succeed(op, &old, e) : rv;
}

/* Does this open repeat a start or a join that was interrupted? */
static bool takes_over(const struct opening *op)
{
    return op->o.bind != NULL && may_change(op) && registry_find(op->name, (int)strlen(op->name)) == NULL &&
           leftover_is(op->name);
}

static int open_with_directory(struct opening *op, struct err *e)
{
    int rv = options_check_uri(op->lib, op->name, e);

    if (rv == DUST_OK && registry_find(op->name, (int)strlen(op->name)) == NULL) {
        rv = environment_read_for_member(op->lib, op->name, &op->o, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    if (op->o.join != NULL && takes_over(op)) {
        return create(op, e);
    }
    rv = registry_resume(op->lib, op->name, &op->o, &op->h, e);
    if (rv == DUST_CORRUPT && op->o.join == NULL && takes_over(op)) { /* no other process is starting it, then */
        return create(op, e);
    }
    if (rv != DUST_OK && op->o.join != NULL && takes_over(op)) { /* the join that was under way has been given up */
        return DUST_AGAIN;
    }
    if (rv == DUST_REPLACED) {
        return open_replaced(op, e);
    }
    return rv == DUST_OK && op->h == NULL ? DUST_AGAIN : rv; /* it has just left its cluster */
}

/* DUST_AGAIN: the member has changed meanwhile. */
static int attempt(struct opening *op, struct err *e)
{
    bool known = registry_find(op->name, (int)strlen(op->name)) != NULL;
    bool hosted_elsewhere;
    int rv;

    start_options_init(&op->o);
    op->h = NULL;
    rv = options_read_uri(op->lib, op->name, &op->o, e);
    rv = rv == DUST_OK && !known ? restoring_await(op->name, e) : rv;
    if (rv != DUST_OK) {
        return rv;
    }
    rv = known || registry_is_member_path(op->name) ? open_with_directory(op, e) : open_without_directory(op, e);
    if (rv != DUST_OK || op->h == NULL) {
        return rv;
    }
    hosted_elsewhere = atomic_load(&op->h->node) == NULL;
    rv = registry_pin(op->h, replaced_since_close);
    if (rv == DUST_OK) {
        return DUST_OK;
    }
    op->h = NULL;
    if (rv == DUST_AGAIN || !hosted_elsewhere) {
        return DUST_AGAIN; /* the member is not running any more, and a new start looks at its files */
    }
    replaced_error(op->name, "it was deleted or replaced", e);
    rv = open_replaced(op, e);
    return rv == DUST_OK && op->h != NULL && registry_pin(op->h, replaced_since_close) != DUST_OK ? DUST_AGAIN : rv;
}

/* Should a join that has ended with `rv` be tried again? It waits for another process that is making the file a member,
 * and starts over if a new cluster was abandoned. Without a time limit it also starts over after it has stalled. */
static bool goes_on(const struct opening *op, int rv, const struct err *e)
{
    struct node_options limits = {.mode = NODE_JOIN};

    if (op->o.join == NULL || op->o.bind == NULL || rv == DUST_OK) {
        return false;
    }
    begin_set_limits(&op->o, &limits);
    if (limits.join_timeout_ms != JOIN_NO_LIMIT && clock_ms() - op->begun_ms >= limits.join_timeout_ms) {
        return false;
    }
    if (rv == DUST_NOLEADER && limits.join_timeout_ms == JOIN_NO_LIMIT) {
        op->lib->api->log(SQLITE_WARNING, "dust: trying again: %s", e->text);
        return true;
    }
    return rv == DUST_AGAIN || (rv == DUST_BUSY && registry_is_member_path(op->name));
}

int open_member(struct sqlite_lib *lib, const char *name, int flags, struct hosted **out, struct err *e)
{
    struct opening op = {.lib = lib, .name = name, .flags = flags, .begun_ms = clock_ms()};
    int rv = DUST_AGAIN;

    for (int i = 0; i < ATTEMPTS_MAX && rv == DUST_AGAIN; i++) {
        for (rv = attempt(&op, e); goes_on(&op, rv, e); rv = attempt(&op, e)) {
            nanosleep(&(struct timespec){.tv_nsec = RETRY_NS}, NULL);
        }
    }
    if (rv == DUST_AGAIN) {
        return err_set(e, DUST_BUSY, "other processes keep changing the files of %s; try again", name);
    }
    *out = rv == DUST_OK ? op.h : NULL;
    return rv;
}
