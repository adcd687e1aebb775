#include "raft/replication/outcome.h"

#include <stdlib.h>
#include <string.h>

#include "raft/core/jobs.h"
#include "raft/core/state.h"
#include "raft/replication/applier.h"
#include "raft/replication/fsm.h"
#include "raft/replication/read_index.h"
#include "raft/replication/submit.h"
#include "vfs/db/fence.h"

#define LOOK_MS 2000u

/* ---- on the loop ---- */

/* From the head backwards: an entry took effect if the chain of parents leads to it. Only one of those that were made on
 * the same parent can. parent NULL: not known. */
static enum outcome in_log(struct replica *r, const struct vid *id, const struct vid *parent)
{
    struct node *n = r->node;
    raft_index first = inside_offset(&n->raft) + 1, applied = n->raft.last_applied;
    enum outcome found = OUTCOME_UNKNOWN;
    struct head_info agreed;
    bool anchored;

    store_agreed(r->db->store, &agreed);
    /* The head is not beyond the log applied, and what was applied has been put into effect. */
    anchored = agreed.index <= applied && applier_skip_until(r) <= applied && !applier_missed_entry(r) &&
               !applier_lags(r) && fsm_stuck(n) == NULL && n->state != NODE_FAILED;
    for (raft_index i = inside_last_index(&n->raft); i >= first; i--) {
        const struct raft_entry *le = inside_entry(&n->raft, i);
        struct envelope v;
        struct entry entry;
        struct err e;

        if (le == NULL || le->type != RAFT_COMMAND || !envelope_is_chunk_of(le->buf.base, le->buf.len, r->id, &v) ||
            entry_decode(v.body, v.len, &entry, &e) != DUST_OK || !entry.last) {
            continue;
        }
        if (i <= applied && vid_equal(&entry.id, &agreed.id)) {
            agreed.id = entry.parent;
            if (vid_equal(&entry.id, id)) {
                return OUTCOME_AGREED;
            }
            if (parent != NULL && vid_equal(&entry.parent, parent)) {
                return OUTCOME_VOID;
            }
        } else if (vid_equal(&entry.id, id)) {
            found = i <= applied && anchored && found != OUTCOME_PENDING ? OUTCOME_VOID : OUTCOME_PENDING;
        }
    }
    return found;
}

static void outcome_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    struct replica *r = replica_find(n, call->arg[4]);
    struct outcome_record *record = calloc(1, sizeof *record);
    struct vid parent;

    if (record == NULL || r == NULL) {
        free(record);
        call_answer(call, r == NULL ? DUST_CLOSED : DUST_NOMEM, NULL, 0, NULL);
        return;
    }
    memcpy(record->id.b, call->arg, sizeof record->id.b);
    memcpy(parent.b, call->arg + 2, sizeof parent.b);
    outcome_ring_get(r, &record->id, record);
    if (record->what == OUTCOME_UNKNOWN && submit_is_in_flight(r, &record->id)) {
        record->what = OUTCOME_PENDING;
    }
    if (record->what == OUTCOME_UNKNOWN && n->running && !n->stopping) {
        record->what = in_log(r, &record->id, vid_none(&parent) ? NULL : &parent);
    }
    call_answer(call, DUST_OK, NULL, n->running && !n->stopping ? inside_offset(&n->raft) : UINT64_MAX, record);
}

/* ---- for SQL threads ---- */

/* What is known here. parent NULL: not known. *after is filled in if it was noted; *log_from: the log reaches back to the
 * entry after it. */
static int look(struct replica *r, const struct vid *id, const struct vid *parent, uint64_t *after, uint64_t *log_from,
    enum outcome *out, struct err *e)
{
    struct outcome_record *note;
    struct call_result result;
    uint64_t arg[CALL_ARGS] = {[4] = r->id};
    int rv;

    memcpy(arg, id->b, sizeof id->b);
    if (parent != NULL) {
        memcpy(arg + 2, parent->b, sizeof parent->b);
    }
    rv = jobs_call_args(r->node, outcome_run, arg, LOOK_MS, &result, e);
    if (rv != DUST_OK) {
        return rv;
    }
    note = result.data;
    *out = note->what;
    if (note->after != 0) {
        *after = note->after;
    }
    *log_from = result.num;
    free(note);
    return DUST_OK;
}

int outcome_took_effect(
    void *ctx, const struct vid *id, const struct vid *parent, uint32_t timeout_ms, enum effect *out, struct err *e)
{
    struct replica *r = ctx;
    uint64_t after = 0, log_from;
    enum outcome what = OUTCOME_UNKNOWN;
    int rv = read_index_catch_up(r, timeout_ms, e);

    if (rv == DUST_OK) {
        rv = look(r, id, parent, &after, &log_from, &what, e);
    }
    *out = what == OUTCOME_AGREED ? EFFECT_TAKEN : what == OUTCOME_VOID ? EFFECT_NEVER : EFFECT_NONE;
    return rv;
}

int outcome_find(
    struct replica *r, const struct vid *id, uint64_t after, uint32_t timeout_ms, enum outcome *out, struct err *e)
{
    uint64_t log_from;
    int rv = look(r, id, NULL, &after, &log_from, out, e);

    if (rv != DUST_OK || *out != OUTCOME_UNKNOWN) {
        return rv;
    }
    rv = read_index_catch_up(r, timeout_ms, e);
    if (rv == DUST_OK) {
        rv = look(r, id, NULL, &after, &log_from, out, e);
    }
    if (rv != DUST_OK || *out != OUTCOME_UNKNOWN || after == 0 || log_from > after) {
        return rv;
    }
    rv = database_fence(r->db, "-- dust_outcome", timeout_ms, e);
    if (rv == DUST_OK) {
        rv = look(r, id, NULL, &after, &log_from, out, e);
    }
    if (rv == DUST_OK && *out == OUTCOME_UNKNOWN && log_from <= after) {
        *out = OUTCOME_VOID;
        outcome_ring_set(r, id, after, OUTCOME_VOID);
    }
    return rv;
}
