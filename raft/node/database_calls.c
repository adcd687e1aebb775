#include "raft/node/database_calls.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "raft/core/jobs.h"
#include "raft/core/state.h"
#include "raft/databases/database_cache.h"
#include "raft/databases/placement.h"
#include "raft/databases/start_over.h"
#include "raft/node/node.h"
#include "raft/replication/applier.h"
#include "raft/replication/catalog.h"
#include "raft/replication/checkpointer.h"
#include "raft/replication/fsm.h"
#include "raft/transfer/receiver.h"
#include "vfs/paths/hand_out_mark.h"
#include "vfs/util/clock.h"

#define HOW_TO_LIST "see `dust databases` or the table dust_databases"
#define ATTEMPT_MS 1200U /* longer than it takes to notice that a file is back */
#define RENEWALS_MAX 2U  /* of an open's time: after a start over, and after the import that follows */

/* ---- listing ---- */

/* Names an added database's state, as dust_databases shows it. */
static const char *state_of(const struct node *n, const struct catalog_row *row)
{
    const struct replica *r = row->replica;

    if (!row_has_content(row)) {
        return "importing";
    }
    if (row->failure != NULL) {
        return "failed";
    }
    if (row->move != MOVE_IN_PLACE) {
        return "catching up";
    }
    if (row->has_stand_in) {
        return catalog_is_handed_out(n, row) ? "paused" : "blocked";
    }
    if (r != NULL) {
        return database_cache_is_usable(row) && !applier_lags(r) ? "awake" : "catching up";
    }

    /* Its last checkpoint may still be writing the file. */
    if (row->state == ROW_CLOSING) {
        return "awake";
    }
    return vid_equal(&row->saved, &row->listing.head) ? "asleep" : "catching up";
}

static char *copy_error(const struct node *n, const struct catalog_row *row)
{
    if (row->failure != NULL) {
        return strdup(row->failure->text);
    }
    if (row->has_stand_in && catalog_is_handed_out(n, row)) {
        return strdup(HANDED_OUT_TEXT);
    }
    if (row->has_stand_in) {
        return strdup("another file has its path on this machine: move that away");
    }
    if (row->replica != NULL && applier_is_lost(row->replica)) {
        return strdup("this member has no usable copy, and waits for another member to send one");
    }
    return NULL;
}

/* Answers with a new list of all databases that are not dropped. */
static void list_run(struct node *n, struct job *job)
{
    struct node_database *list = calloc(catalog_count(n) + 1, sizeof *list);
    struct head_info head;
    unsigned count = 1;

    if (list == NULL) {
        call_answer((struct call *)job, DUST_NOMEM, NULL, 0, NULL);
        return;
    }

    /* The first database is not in the catalog, so its listing is made up here. */
    store_agreed(n->db->store, &head);
    list[0].listing = (struct listing){
        .head = head.id, .born = head.id, .index = head.index, .page_size = n->db->page_size, .n_pages = head.n_pages};
    (void)heads_index_of(applier_history(n->replicas), &head.id, &list[0].listing.index);
    list[0].state = applier_lags(n->replicas) ? "catching up" : "awake";
    for (unsigned i = 0; i < catalog_size(n); i++) {
        const struct catalog_row *row = catalog_at(n, i);

        if (row->dropped_at == 0) {
            list[count++] =
                (struct node_database){.listing = row->listing, .state = state_of(n, row), .error = copy_error(n, row)};
        }
    }
    call_answer((struct call *)job, DUST_OK, NULL, count, list);
}

int node_databases(struct node *n, struct node_database **list, unsigned *count, struct err *e)
{
    return jobs_list(n, list_run, (void *)list, count, e);
}

void node_databases_free(struct node_database *list, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        free(list[i].error);
    }
    free(list);
}

/* ---- opening ---- */

enum { WAKE_ID, WAKE_REOPENS, WAKE_BEGUN_MS, WAKE_PROGRESS };

/* Has the database made progress since this call last looked? Pages that arrive for it, or are being written, extend
 * the wait. */
static bool is_arriving(struct node *n, const struct replica *r, struct call *call)
{
    bool is_fetched = r != NULL && receiver_replica(n) == r;
    uint64_t progress = r == NULL ? 0 : is_fetched ? receiver_next_page(n) : applier_replay_from(r);
    bool has_moved = progress != 0 && progress != call->arg[WAKE_PROGRESS] && call->arg[WAKE_PROGRESS] != 0;

    call->arg[WAKE_PROGRESS] = progress;
    return has_moved || (is_fetched && receiver_writing(n)) ||
           (r != NULL && checkpointer_busy(r) && !checkpointer_has_failed(r));
}

/* wake_run resets failed_ms when a call begins, so an earlier failure does not count. */
static bool has_new_failure(const struct catalog_row *row)
{
    return row->failure != NULL && row->failed_ms != 0;
}

static bool has_failed_to_wake(const struct catalog_row *row)
{
    return has_new_failure(row) && row->state == ROW_ASLEEP && row->failure->code != DUST_AGAIN;
}

static void answer_failure(struct call *call, const struct err *failure)
{
    int code = failure->code;

    if (code == DUST_NOTFOUND) {
        code = DUST_REFUSED;
    }
    call_answer(call, code, failure->text, 0, NULL);
}

/* Does another file have the database's path? */
static bool is_blocked(const struct catalog_row *row)
{
    const struct replica *r = row->replica;

    if (r == NULL || row->move != MOVE_IN_PLACE) {
        return false;
    }
    return r->is_stand_in && r->misplaced_ms == 0;
}

static bool is_only_copy_misplaced(const struct node *n, const struct catalog_row *row)
{
    const struct replica *r = row->replica;

    if (r == NULL || row->move != MOVE_IN_PLACE) {
        return false;
    }
    return r->misplaced_ms != 0 && !r->is_replaced && atomic_load(&n->db->alone);
}

/* Answers a call that wakes a database if that is usable or blocked. Otherwise it parks the call until its deadline,
 * and then answers with the reason. */
static void admit_or_wait(struct node *n, struct call *call, struct catalog_row *row)
{
    bool is_admitted = database_cache_admit(row);

    if (is_admitted) {
        call_answer(call, DUST_OK, NULL, 0, NULL);
    } else if (is_blocked(row)) {
        call_answer(call, DUST_EXISTS, NULL, 0, NULL);
    } else if (clock_ms() < call->deadline_ms) {
        call_park(n, call);
    } else if (is_only_copy_misplaced(n, row)) {
        call_answer(call, DUST_MOVED, NULL, 0, NULL);
    } else if (call->num != 0) { /* pages have arrived during the call */
        call_answer(call, DUST_OK, NULL, call->num, NULL);
    } else {
        call_answer(call, DUST_BUSY, NULL, 0, NULL);
    }
}

/* Asks for a database to be opened. It runs again each time that the parked call is looked at. The answer's number is 0
 * if the database is usable, and 1 if it is worth waiting longer. */
static void wake_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    struct catalog_row *row = catalog_find(n, call->arg[WAKE_ID]);

    if (node_is_ending(n) || n->releases_databases) {
        call_answer(call, DUST_CLOSED, "this member is shutting down, or leaving its cluster", 0, NULL);
        return;
    }
    if (row == NULL || row->dropped_at != 0) {
        call_answer(call, DUST_AGAIN, "the database has just been dropped; try again", 0, NULL);
        return;
    }
    if (call->arg[WAKE_REOPENS] != 0) {
        call->arg[WAKE_REOPENS] = 0;
        database_cache_reopen(n, row);
    }

    /* On the first run, forget when the database last failed, so that it gets a new attempt. */
    if (call->arg[WAKE_BEGUN_MS] == 0) {
        call->arg[WAKE_BEGUN_MS] = node_now(n);
        row->failed_ms = 0;
    }
    if (has_failed_to_wake(row)) {
        answer_failure(call, row->failure);
        return;
    }
    if (!has_new_failure(row)) {
        catalog_want(n, row);
    }
    call->num |= is_arriving(n, row->replica, call);
    admit_or_wait(n, call, row);
}

/* Waits until connections may use the database, and words the error if they may not. */
static int wake(struct node *n, const struct listing *l, const char *path, uint32_t timeout_ms, struct err *e)
{
    uint64_t until = clock_ms() + timeout_ms;
    struct call_result r = {.num = 0};
    int rv = jobs_call(n, wake_run, l->id, false, ATTEMPT_MS, &r, e);

    if (rv == DUST_EXISTS && hand_out_is_marked(n->db->path) && !is_file_store(path)) {
        return err_set(e, rv, "%s: " HANDED_OUT_TEXT, path);
    }

    /* The file that was in the way has gone. Opening the database again moves its stand-in into place. */
    if (rv == DUST_EXISTS && placement_is_free(n->db->base, path)) {
        rv = jobs_call(n, wake_run, l->id, true, ATTEMPT_MS, &r, e);
    }

    /* The timeout starts again whenever pages have arrived, so a large database can take as long as it needs. */
    while ((rv == DUST_OK && r.num != 0) || (rv == DUST_BUSY && clock_ms() < until)) {
        until = rv == DUST_OK ? clock_ms() + timeout_ms : until;
        rv = jobs_call(n, wake_run, l->id, false, ATTEMPT_MS, &r, e);
    }
    if (rv == DUST_MOVED) {
        return err_set(e, DUST_REFUSED,
            "%s or its state directory was deleted or replaced while it is open, and no other member has a copy. Put "
            "it back, or close all connections to it first",
            path);
    }
    if (rv == DUST_EXISTS && access(path, F_OK) != 0) {
        return err_set(e, rv,
            "the cluster's database cannot be put at %s: a -wal file or a -dust directory of that name is left from "
            "something else, or the path has a symbolic link. Move that away",
            path);
    }
    if (rv == DUST_EXISTS) {
        return placement_blocked_error(path, e);
    }
    return rv != DUST_BUSY ? rv
                           : err_set(e, rv,
                                 "%s has not arrived from the other members within %u ms. Check dust_members, then try "
                                 "again",
                                 path, timeout_ms);
}

/* Looks a name up in the catalog, and again after catching up. A name that is unknown here may have been created a
 * moment ago. */
static int find_in_cluster(struct node *n, const char *name, uint32_t timeout_ms, struct row_status *out, struct err *e)
{
    int rv = requests_find(n, name, 0, out, e);

    if (rv == DUST_NOTFOUND) {
        rv = node_catch_up(n, timeout_ms, e);
        if (rv == DUST_OK) {
            rv = requests_find(n, name, 0, out, e);
        }
    }
    return rv;
}

/* Waits for another member's import, for as long as its chunks keep arriving. An empty database must not take the place
 * of the one that another member is importing, however long that takes. */
static int await_importer(struct node *n, uint32_t timeout_ms, struct row_status *status, struct err *e)
{
    uint32_t before;
    int rv;

    do {
        before = status->stream.next_chunk;
        rv = requests_watch(n, timeout_ms, status, e);
        if (rv != DUST_OK || status->is_dropped || !vid_none(&status->listing.born) || !status->awaits_other) {
            return rv;
        }
    } while (status->stream.next_chunk != before);
    return err_set(e, DUST_BUSY,
        "member %llu is importing the database %s, and has not finished. Try again later, or open the file there if "
        "that was interrupted. To begin without its data, drop the database",
        (unsigned long long)status->listing.importer, status->listing.name);
}

/* Wakes the database, or starts over if its only copy was replaced. Returns DUST_STALE if the database was given up.
 * The log is applied first, because it may drop or rename it. */
static int wake_or_start_over(struct node *n, const struct listing *l, const char *path, const struct import_hook *hook,
    uint32_t timeout_ms, struct err *e)
{
    int rv = wake(n, l, path, timeout_ms, e);

    if (rv != DUST_REPLACED || hook == NULL) {
        return rv;
    }
    rv = node_catch_up(n, timeout_ms, e);
    if (rv == DUST_OK) {
        rv = start_over_run(n, hook, path, timeout_ms, l, e);
    }
    return rv == DUST_OK ? DUST_STALE : rv;
}

/* Looks a name up in the catalog, and has the cluster create a database without content if it lacks one. */
static int find_or_create(struct node *n, const char *name, const char *path, const struct import_hook *hook,
    uint32_t timeout_ms, struct row_status *out, struct err *e)
{
    struct envelope create = {.kind = ENVELOPE_CREATE, .body = (const uint8_t *)name, .len = strlen(name)};
    struct request_terms terms = {.token = hook->token};
    int rv = requests_find(n, name, 0, out, e);
    bool is_listed = rv == DUST_OK;

    if ((is_listed && !vid_none(&out->listing.born)) || (!is_listed && rv != DUST_NOTFOUND)) {
        return rv;
    }

    /* A database without content is about to get it from here, so the check applies even if the name is listed. */
    rv = hook->check != NULL ? hook->check(n->db->path, path, &terms.token, e) : DUST_OK;
    if (rv != DUST_OK || is_listed) {
        return rv;
    }
    if (!placement_is_free(n->db->base, path)) {
        create.database = n->db->origin; /* this member has a file to import */
    }
    rv = requests_propose(n, &create, &terms, timeout_ms, e);
    if (rv == DUST_OK) {
        rv = requests_find(n, name, ATTEMPT_MS, out, e);
    }
    if (rv == DUST_NOTFOUND) {
        return err_set(
            e, DUST_AGAIN, "the cluster has not created %s in time. Check dust_members, then try again", path);
    }
    return rv;
}

/* Gives a database without content its first version, by waiting for another member's import or by importing it here.
 * It may be dropped meanwhile. */
static int ensure_content(struct node *n, const char *name, const struct import_hook *hook, uint32_t timeout_ms,
    struct row_status *status, struct err *e)
{
    if (vid_none(&status->listing.born) && status->awaits_other) {
        int rv = await_importer(n, timeout_ms, status, e);

        if (rv != DUST_OK) {
            return rv;
        }
    }
    if (!vid_none(&status->listing.born) || status->is_dropped) {
        return DUST_OK;
    }
    if (hook == NULL) {
        return err_set(e, DUST_NOTFOUND, "the database %s has no content yet", name);
    }
    return import_run(n, hook, timeout_ms, status, e);
}

/* Makes one attempt to find or create the database, give it content and wake it. Returns DUST_STALE if the catalog has
 * moved on meanwhile. The open then begins again, with all of its time. */
static int open_once(struct node *n, const char *name, const char *path, const struct import_hook *hook,
    uint32_t timeout_ms, struct err *e)
{
    struct row_status status;
    int rv;

    if (hook != NULL) {
        rv = find_or_create(n, name, path, hook, timeout_ms, &status, e);
    } else {
        rv = find_in_cluster(n, name, timeout_ms, &status, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }

    /* Another thread of this member is importing the file. */
    if (status.is_reserved) {
        rv = import_await(n, status.listing.id, e);
        if (rv != DUST_OK) {
            return rv;
        }
        return DUST_STALE;
    }
    rv = ensure_content(n, name, hook, timeout_ms, &status, e);
    if (rv != DUST_OK) {
        return rv;
    }
    if (status.is_dropped && vid_none(&status.listing.born)) {
        return DUST_STALE; /* the name was withdrawn */
    }
    if (status.is_dropped) {
        return err_set(e, DUST_AGAIN, "the database %s has just been dropped; try again", name);
    }
    return wake_or_start_over(n, &status.listing, path, hook, timeout_ms, e);
}

static int check_name(const char *name, const char *path, struct err *e)
{
    int rv = database_name_check(name, strlen(name), e);

    if (rv == DUST_OK && path_is_in_state(path)) {
        return err_set(e, DUST_REFUSED,
            "%s cannot be a database, because dust uses that directory for its own files. Choose another", path);
    }
    return rv;
}

/* Makes an added database usable, creating or importing it if need be, and tries again while the catalog changes under
 * it. */
int node_open_database(struct node *n, const char *name, const char *path, const struct import_hook *hook,
    uint32_t timeout_ms, struct err *e)
{
    uint64_t until = clock_ms() + timeout_ms;
    unsigned n_renewals = 0;
    int rv = check_name(name, path, e);

    if (rv == DUST_OK) {
        do {
            rv = open_once(n, name, path, hook, timeout_ms, e);

            /* An import or a start over has used up time. The timeout begins again, but only a few times, so that the
             * open ends. */
            if (rv == DUST_STALE) {
                until = ++n_renewals <= RENEWALS_MAX ? clock_ms() + timeout_ms : until;
                rv = err_set(e, DUST_AGAIN, "other connections keep importing %s; try again", path);
            }
        } while (rv == DUST_AGAIN && clock_ms() < until);
    }
    return rv == DUST_AGAIN ? e->code = DUST_BUSY : rv;
}

/* arg[0]: the id. arg[1]: it has no connection. */
static void reopen_run(struct node *n, struct job *job)
{
    struct catalog_row *row = catalog_find(n, ((struct call *)job)->arg[0]);

    if (row != NULL && row->replica != NULL) {
        row->replica->is_replaced |= ((struct call *)job)->arg[1] != 0;
        database_cache_reopen(n, row);
    }
    call_answer((struct call *)job, DUST_OK, NULL, 0, NULL);
}

void node_reopen_database(struct node *n, uint64_t id, bool is_closed)
{
    (void)jobs_call(n, reopen_run, id, is_closed, ATTEMPT_MS, NULL, NULL);
}

/* ---- dropping ---- */

/* Answers once the database has left the catalog, which it does when its file is set aside. arg[0]: the id. DUST_AGAIN:
 * it is not dropped. */
static void gone_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    const struct catalog_row *row = catalog_find(n, call->arg[0]);

    if (row != NULL && call_may_wait(n, call)) {
        call_park(n, call);
    } else if (row != NULL && row->dropped_at != 0) {
        call_answer(call, DUST_BUSY, row->failure != NULL ? row->failure->text : "its file is still in use", 0, NULL);
    } else {
        call_answer(call, row == NULL ? DUST_OK : DUST_AGAIN, NULL, 0, NULL);
    }
}

/* Has the cluster drop a database, and waits until this member has set its file aside. */
int node_drop_database(
    struct node *n, const char *name, uint64_t token, uint32_t timeout_ms, uint64_t *id, struct err *e)
{
    uint64_t until = clock_ms() + timeout_ms;
    struct row_status status;
    struct err why;
    int rv = node_catch_up(n, timeout_ms, e);

    /* The name is looked up only after catching up, because another member may have just created or renamed the
     * database. */
    if (rv == DUST_OK) {
        rv = requests_find(n, name, 0, &status, e);
    }
    if (rv != DUST_OK) {
        return rv != DUST_NOTFOUND ? rv : err_set(e, rv, "the cluster has no database %s: " HOW_TO_LIST, name);
    }
    *id = status.listing.id;

    /* The proposal is repeated until the drop has been applied here, because it may be lost. After that, only the file
     * is waited for. */
    for (rv = DUST_AGAIN; (rv == DUST_AGAIN || rv == DUST_BUSY) && clock_ms() < until;) {
        if (rv == DUST_AGAIN) {
            rv = requests_propose_drop(n, &status.listing, token, timeout_ms, e);
            if (rv != DUST_OK) {
                return rv;
            }
        }
        rv = jobs_call(n, gone_run, *id, 0, ATTEMPT_MS, NULL, &why);
    }
    if (rv == DUST_BUSY) {
        return err_set(e, rv, "%s is dropped, but this member has not set its file aside yet: %.400s", name, why.text);
    }
    return rv == DUST_OK ? rv
                         : err_set(e, DUST_UNKNOWN,
                               "the cluster has not confirmed in time that %s is dropped: " HOW_TO_LIST, name);
}

/* ---- the end ---- */

/* Starts a checkpoint of each open added database whose file is behind, and returns whether there is one. */
static bool has_unsaved(struct node *n)
{
    bool has_any = false;

    for (struct replica *r = n->replicas->next; r != NULL; r = r->next) {
        has_any = checkpointer_start_now(r) || has_any;
    }
    return has_any;
}

static bool has_moving(const struct node *n)
{
    for (unsigned i = 0; i < catalog_size(n); i++) {
        if (catalog_at(n, i)->move != MOVE_IN_PLACE && catalog_at(n, i)->failure == NULL) {
            return true;
        }
    }
    return false;
}

static void settle_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;

    if (n->running && !n->stopping && clock_ms() < call->deadline_ms &&
        (!fsm_has_replayed(n) || catalog_size(n) != catalog_count(n) || has_moving(n) || has_unsaved(n))) {
        call_park(n, call);
    } else {
        call_answer(call, DUST_OK, NULL, 0, NULL);
    }
}

void node_settle_databases(struct node *n, uint32_t timeout_ms)
{
    (void)jobs_call(n, settle_run, 0, 0, timeout_ms, NULL, NULL);
}

/* Has all added databases made plain ones, and waits until the catalog is empty. The answer's number is how many are
 * left. */
static void release_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    const struct catalog_row *stuck = NULL;

    for (unsigned i = 0; i < catalog_size(n) && !n->releases_databases; i++) {
        catalog_at(n, i)->wanted_ms = node_now(n);
    }
    n->releases_databases = true;
    if (catalog_size(n) != 0 && call_may_wait(n, call)) {
        call_park(n, call);
        return;
    }

    /* Tell of one that is left, and prefer one that has an error. */
    for (unsigned i = 0; i < catalog_size(n) && (stuck == NULL || stuck->failure == NULL); i++) {
        stuck = catalog_at(n, i);
    }
    call_answer(call, DUST_OK, NULL, catalog_size(n),
        stuck != NULL ? strdup(stuck->failure != NULL ? stuck->failure->text : stuck->listing.name) : NULL);
}

/* Makes all added databases plain ones after a leave, and waits for as long as that makes progress. */
int node_release_databases(struct node *n, uint32_t timeout_ms, struct err *e)
{
    uint64_t until = clock_ms() + timeout_ms, before = UINT64_MAX;

    for (;;) {
        struct call_result r = {.data = NULL};
        int rv = jobs_call(n, release_run, 0, 0, ATTEMPT_MS, &r, e);

        /* The timeout starts again whenever another database is done. */
        until = r.num < before ? clock_ms() + timeout_ms : until;
        before = r.num;
        if (rv == DUST_OK && r.num != 0 && clock_ms() >= until) {
            rv = err_set(e, DUST_BUSY, "%llu databases could not be made plain ones (%.400s)",
                (unsigned long long)r.num, r.data != NULL ? (const char *)r.data : "");
        }
        free(r.data);
        if (rv != DUST_OK || r.num == 0) {
            return rv;
        }
    }
}
