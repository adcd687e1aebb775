#include "raft/databases/requests.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/core/forward.h"
#include "raft/core/jobs.h"
#include "raft/core/state.h"
#include "raft/databases/rename_check.h"
#include "raft/net/messages.h"
#include "raft/replication/catalog.h"
#include "raft/replication/named_locks.h"
#include "raft/replication/proposer.h"
#include "raft/replication/renames.h"
#include "vfs/util/clock.h"
#include "vfs/util/wall_clock.h"

#define ATTEMPT_MS 2000U
#define PAUSE_MS 50U
#define NAME_CHANGES (1U << ENVELOPE_CREATE | 1U << ENVELOPE_DROP | 1U << ENVELOPE_WITHDRAW | 1U << ENVELOPE_RENAME)

/* Returns whether the catalog already has the result of this request. That happens when a request is repeated. */
static bool has_taken_effect(const struct node *n, const struct envelope *v)
{
    const struct catalog_row *row = catalog_find(n, v->database);
    char name[DATABASE_NAME_MAX + 1];

    if (v->kind == ENVELOPE_CREATE) {
        snprintf(name, sizeof name, "%.*s", (int)v->len, (const char *)v->body);
        return catalog_named(n, name) != NULL;
    }
    if (v->kind == ENVELOPE_RENAME) {
        return renames_count_of(n, v) != 0;
    }
    return v->kind == ENVELOPE_DROP && (row == NULL || row->dropped_at != 0);
}

/* Decides whether an entry that is not applied yet could change the verdict on this request, which is checked against
 * the catalog. A first attempt of the same request is such an entry. */
static bool has_to_wait(struct node *n, const struct envelope *v, const struct request_terms *terms)
{
    if (v->kind == ENVELOPE_RENAME) {
        return (proposer_pending_kinds(n) & NAME_CHANGES) != 0;
    }
    return v->kind == ENVELOPE_DROP &&
           (proposer_pending_kinds(n) & (1U << ENVELOPE_RENAME | (terms->token != 0 ? 1U << ENVELOPE_DROP : 0))) != 0;
}

static int check_token(const struct node *n, uint64_t token, struct err *e)
{
    enum token_state state = token != 0 ? named_locks_judge(n, token) : TOKEN_HELD;

    if (state == TOKEN_IN_DOUBT) {
        return err_set(e, DUST_AGAIN, "the program's lock (dust run --lock) is being taken away; try again");
    }
    if (state == TOKEN_LOST) {
        return err_set(e, DUST_REFUSED,
            "nothing was changed: this program has lost its lock (dust run --lock), and another copy may be running. "
            "It has to exit");
    }
    return DUST_OK;
}

/* Refuses a drop that names the database, if that has been renamed since. */
static int check_drop(const struct node *n, const struct envelope *v, struct err *e)
{
    const char *name = catalog_find(n, v->database)->listing.name;

    if (v->len != 0 && (v->len - ENVELOPE_TIME_SIZE != strlen(name) ||
                           memcmp(v->body + ENVELOPE_TIME_SIZE, name, strlen(name)) != 0)) {
        return err_set(e, DUST_NOTFOUND, "the database has just been renamed to %s, and was not dropped", name);
    }
    return DUST_OK;
}

/* Checks on the leader that the create, drop or rename may go into the log now. */
static int check_entry(struct node *n, const struct envelope *v, const struct request_terms *terms, struct err *e)
{
    int rv;

    if (has_to_wait(n, v, terms)) {
        return err_set(e, DUST_AGAIN, "other databases are being created, dropped or renamed; try again");
    }
    if (v->kind == ENVELOPE_RENAME && !renames_are_known_after(n, terms->absent_until)) {
        return err_set(e, DUST_STALE, "the leader cannot tell whether it has had this rename already");
    }
    rv = check_token(n, terms->token, e);
    if (rv != DUST_OK) {
        return rv;
    }
    if (v->kind == ENVELOPE_CREATE && catalog_count(n) >= DATABASES_MAX) {
        return err_set(e, DUST_TOOBIG,
            "a cluster can have at most %d added databases. Drop one, or use another cluster", DATABASES_MAX);
    }
    if (v->kind == ENVELOPE_DROP) {
        return check_drop(n, v, e);
    }
    return v->kind == ENVELOPE_RENAME ? rename_check(n, v, e) : DUST_OK;
}

/* On the leader: decodes and checks a request, and takes its entry for the log. */
static int propose(struct node *n, const struct note *request, struct err *e)
{
    const struct request_terms terms = {.token = request->num[0], .absent_until = request->num[1]};
    struct envelope v;
    int rv;

    if (envelope_read(request->data, request->data_len, &v, NULL) != DUST_OK || v.kind == ENVELOPE_CHUNK ||
        v.kind == ENVELOPE_CANCEL) {
        return err_set(e, DUST_MISUSE, "the request to create, drop or rename a database is malformed");
    }
    if (!node_is_leader(n) || !proposer_ready(n) || n->disputed || n->unconfirmed || n->forming) {
        return err_set(e, DUST_AGAIN, "the leader is not ready. Check dust_members, then try again");
    }

    /* A repeated request succeeds before it is checked, because its own result would fail the checks. */
    if (has_taken_effect(n, &v)) {
        return DUST_OK;
    }
    rv = check_entry(n, &v, &terms, e);
    if (rv != DUST_OK) {
        return rv;
    }
    return proposer_offer_change(n, &v) ? DUST_OK : err_set(e, DUST_AGAIN, "the leader is busy; try again");
}

static void answer(struct node *n, struct requester *who, const struct note *request)
{
    struct err e;
    int rv = propose(n, request, &e);

    requester_answer(n, who, RPC_CHANGE_REPLY, rv, rv != DUST_OK ? e.text : NULL);
}

void requests_received(struct node *n, const struct wire_head *from, const struct note *note)
{
    struct requester who = requester_of(from, note);

    answer(n, &who, note);
}

/* Handles a request here, or forwards it to the leader. arg[0] and arg[1] are the terms, and the bytes are the
 * entry. */
static void propose_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    const struct note request = {
        .kind = RPC_CATALOG, .num = {call->arg[0], call->arg[1]}, .data = call->bytes, .data_len = (uint32_t)call->len};

    if (call_refuse_if_offline(n, call)) {
        return;
    }
    if (node_is_leader(n)) {
        answer(n, &(struct requester){.call = call}, &request);
    } else {
        forward_to_leader(n, call, request);
    }
}

/* As a commit does, a program's change of a name waits for the files that it has written before (dust run --files). A program may
 * have copied a database that it now deletes. */
static int await_files(struct node *n, uint64_t token, uint32_t timeout_ms, struct err *e)
{
    const struct barrier_wait wait = {.barrier = &n->db->barrier, .dir = n->db->dir, .timeout_ms = timeout_ms};

    return token != 0 ? barrier_await_other(&wait, 0, token, e) : DUST_OK;
}

/* Asks the leader to put a create, drop or rename into the log, and repeats that until it accepts, refuses, or the time
 * is up. */
int requests_propose(
    struct node *n, const struct envelope *v, const struct request_terms *terms, uint32_t timeout_ms, struct err *e)
{
    uint8_t bytes[ENVELOPE_HEAD_SIZE + RENAMING_SIZE_MAX + 8];
    const uint64_t arg[CALL_ARGS] = {terms->token, terms->absent_until};
    int awaited = await_files(n, terms->token, timeout_ms, e);
    uint64_t until = clock_ms() + timeout_ms;

    if (awaited != DUST_OK) {
        return e->code = awaited == DUST_FULL ? DUST_FULL : DUST_IO;
    }
    envelope_write(v, bytes);
    for (;;) {
        int rv = jobs_call_bytes(
            n, propose_run, arg, bytes, envelope_size(v), timeout_ms < ATTEMPT_MS ? timeout_ms : ATTEMPT_MS, NULL, e);

        if (rv != DUST_AGAIN && rv != DUST_NOLEADER) {
            return rv;
        }
        if (clock_ms() >= until) {
            return e->code = DUST_NOLEADER;
        }

        /* Pause before the next attempt. An entry that is applied, such as a new leader's first, ends the pause
         * early. */
        store_wait_applied(n->db->store, store_applied(n->db->store) + 1, PAUSE_MS);
    }
}

int requests_propose_drop(struct node *n, const struct listing *l, uint64_t token, uint32_t timeout_ms, struct err *e)
{
    uint8_t body[ENVELOPE_TIME_SIZE + sizeof l->name];

    put64(body, wall_clock_us());
    memcpy(body + ENVELOPE_TIME_SIZE, l->name, sizeof l->name);
    return requests_propose(n, &(struct envelope){ENVELOPE_DROP, l->id, body, ENVELOPE_TIME_SIZE + strlen(l->name)},
        &(struct request_terms){.token = token}, timeout_ms, e);
}

/* ---- watching ---- */

static void answer_status(struct node *n, struct call *call, const struct catalog_row *row)
{
    struct row_status *copy = malloc(sizeof *copy);

    if (copy != NULL) {
        *copy = (struct row_status){.listing = row->listing, .is_dropped = row->dropped_at != 0, .stream = row->stream};
        copy->is_reserved = row->state == ROW_IMPORTING;
        copy->awaits_other = row->listing.importer != 0 && row->listing.importer != n->self.id &&
                             (!n->running || node_knows(n, row->listing.importer));
    }
    call_answer(call, copy != NULL ? DUST_OK : DUST_NOMEM, NULL, 0, copy);
}

static void find_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    const struct catalog_row *row = catalog_named(n, (const char *)call->bytes);

    if (row != NULL) {
        answer_status(n, call, row);
    } else if (call_may_wait(n, call)) {
        call_park(n, call);
    } else {
        call_answer(call, DUST_NOTFOUND, "the cluster has no such database", 0, NULL);
    }
}

static int take_status(int rv, struct call_result *result, struct row_status *out)
{
    if (rv == DUST_OK) {
        memcpy(out, result->data, sizeof *out);
        free(result->data);
    }
    return rv;
}

int requests_find(struct node *n, const char *name, uint32_t wait_ms, struct row_status *out, struct err *e)
{
    struct call_result result;
    int rv = jobs_call_bytes(n, find_run, (uint64_t[CALL_ARGS]){0}, name, strlen(name), wait_ms, &result, e);

    return take_status(rv, &result, out);
}

/* Answers with the row's status once that has changed, or at the deadline. arg[0] is its id, and arg[1] the chunk that
 * was expected next. */
static void watch_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    const struct catalog_row *row = catalog_find(n, call->arg[0]);

    if (call_refuse_if_offline(n, call)) {
        return;
    }
    if (row == NULL) {
        call_answer(call, DUST_NOTFOUND, NULL, 0, NULL);
    } else if (row->dropped_at == 0 && !row_has_content(row) && row->stream.next_chunk == call->arg[1] &&
               call_may_wait(n, call)) {
        call_park(n, call);
    } else {
        answer_status(n, call, row);
    }
}

int requests_watch(struct node *n, uint32_t wait_ms, struct row_status *status, struct err *e)
{
    struct call_result result;
    int rv = jobs_call(n, watch_run, status->listing.id, status->stream.next_chunk, wait_ms, &result, e);

    status->is_dropped = status->is_dropped || rv == DUST_NOTFOUND;
    return rv == DUST_NOTFOUND || rv == DUST_AGAIN ? DUST_OK : take_status(rv, &result, status);
}
