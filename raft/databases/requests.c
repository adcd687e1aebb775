#include "raft/databases/requests.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/core/forward.h"
#include "raft/core/jobs.h"
#include "raft/core/state.h"
#include "raft/membership/change.h"
#include "raft/membership/features.h"
#include "raft/net/messages.h"
#include "raft/replication/catalog.h"
#include "raft/replication/proposer.h"
#include "vfs/util/clock.h"

#define ATTEMPT_MS 2000U
#define PAUSE_MS 50U
#define WHAT "a second database in one member"

static int propose(struct node *n, const uint8_t *bytes, size_t len, struct err *e)
{
    char name[DATABASE_NAME_MAX + 1];
    struct envelope v;

    if (envelope_read(bytes, len, &v, NULL) != DUST_OK || v.kind == ENVELOPE_CHUNK || v.kind == ENVELOPE_CANCEL) {
        return err_set(e, DUST_MISUSE, "the request to create or drop a database is malformed");
    }
    if (!node_is_leader(n) || !proposer_ready(n) || n->disputed || n->unconfirmed) {
        return err_set(e, DUST_AGAIN, "the leader is not ready. Check dust_members, then try again");
    }
    if (!proposer_uses_catalog(n) && (!features_all(n, FEATURE_DATABASES) || change_busy(n) || n->forming)) {
        e->code = features_known_to_lack(n, FEATURE_DATABASES) ? DUST_VERSION : DUST_AGAIN;
        features_explain(n, FEATURE_DATABASES, WHAT, e->text, sizeof e->text);
        return features_all(n, FEATURE_DATABASES) ? err_set(e, DUST_AGAIN, "the members are changing; try again")
                                                  : e->code;
    }
    if (v.kind == ENVELOPE_CREATE) {
        snprintf(name, sizeof name, "%.*s", (int)v.len, (const char *)v.body);
        if (catalog_named(n, name) != NULL) {
            return DUST_OK;
        }
        if (catalog_count(n) >= DATABASES_MAX) {
            return err_set(e, DUST_TOOBIG,
                "a cluster can have at most %d added databases. Drop one, or use another cluster", DATABASES_MAX);
        }
    }
    return proposer_offer_change(n, &v) ? DUST_OK : err_set(e, DUST_AGAIN, "the leader is busy; try again");
}

static void answer(struct node *n, struct requester *who, const uint8_t *bytes, size_t len)
{
    struct err e;
    int rv = propose(n, bytes, len, &e);

    requester_answer(n, who, RPC_CHANGE_REPLY, rv, rv != DUST_OK ? e.text : NULL);
}

void requests_received(struct node *n, const struct wire_head *from, const struct note *note)
{
    struct requester who = requester_of(from, note);

    answer(n, &who, note->data, note->data_len);
}

static void propose_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    char why[ERR_TEXT_MAX];

    if (call_refuse_if_offline(n, call)) {
        return;
    }
    if (node_is_leader(n)) {
        answer(n, &(struct requester){.call = call}, call->bytes, call->len);
    } else if (n->running && !catalog_in_use(n) && features_known_to_lack(n, FEATURE_DATABASES)) {
        features_explain(n, FEATURE_DATABASES, WHAT, why, sizeof why); /* that may be the leader, which cannot say so */
        call_answer(call, DUST_VERSION, why, 0, NULL);
    } else {
        forward_to_leader(
            n, call, (struct note){.kind = RPC_CATALOG, .data = call->bytes, .data_len = (uint32_t)call->len});
    }
}

int requests_propose(struct node *n, const struct envelope *v, uint32_t timeout_ms, struct err *e)
{
    uint8_t bytes[ENVELOPE_HEAD_SIZE + DATABASE_NAME_MAX + ENVELOPE_TIME_SIZE + 8];
    uint64_t until = clock_ms() + timeout_ms;

    envelope_write(v, bytes);
    for (;;) {
        int rv = jobs_call_bytes(n, propose_run, (uint64_t[CALL_ARGS]){0}, bytes, envelope_size(v),
            timeout_ms < ATTEMPT_MS ? timeout_ms : ATTEMPT_MS, NULL, e);

        if (rv != DUST_AGAIN && rv != DUST_NOLEADER) {
            return rv;
        }
        if (clock_ms() >= until) {
            return e->code = DUST_NOLEADER;
        }
        store_wait_applied(n->db->store, store_applied(n->db->store) + 1, PAUSE_MS);
    }
}

/* ---- watching ---- */

static void answer_status(struct node *n, struct call *call, const struct catalog_row *row)
{
    struct row_status *copy = malloc(sizeof *copy);

    if (copy != NULL) {
        *copy = (struct row_status){.listing = row->listing, .is_dropped = row->dropped_at != 0, .stream = row->stream};
        copy->awaits_other = row->listing.importer != 0 && row->listing.importer != n->self.id &&
                             (!n->running || node_knows(n, row->listing.importer));
    }
    call_answer(call, copy != NULL ? DUST_OK : DUST_NOMEM, NULL, 0, copy);
}

static bool may_wait(const struct node *n, const struct call *call)
{
    return !node_is_ending(n) && clock_ms() < call->deadline_ms;
}

static void find_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    const struct catalog_row *row = catalog_named(n, (const char *)call->bytes);

    if (row != NULL) {
        answer_status(n, call, row);
    } else if (may_wait(n, call)) {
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

/* arg[0]: the id. arg[1]: the chunk that was expected next. */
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
               may_wait(n, call)) {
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
