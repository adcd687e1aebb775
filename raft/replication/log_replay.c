/* libraft applies nothing until a leader names a commit index. So after a crash, a member without a majority would have
 * only its last checkpoint. But the watermark file says how far the log was committed (storage/promise.h), and those
 * entries are applied here. Afterwards the database is ahead of libraft, as it is after a checkpoint or a restart of
 * the Raft instance, and skips them when libraft hands them over.
 *
 * Invariants
 *   - No entry after the watermark's commit index is applied. That index is never too high.
 *   - It does not make the member caught up, so only `stale` reads and the archiver see the result sooner.
 *
 * Failure cases
 *   - A power loss has left the watermark behind: the later entries wait for a leader, and are counted as left.
 *   - An entry cannot be applied, or the commit index is inside a transaction: the replay ends before that transaction,
 *     and the state machine deals with it in the ordinary way. */
#include "raft/replication/log_replay.h"

#include "raft/core/state.h"
#include "raft/replication/applier_impl.h"
#include "raft/replication/fsm.h"

bool log_replay_envelope(const struct node *n, raft_index index, struct envelope *v)
{
    const struct raft_entry *entry = inside_entry(&n->raft, index);

    return entry != NULL && entry->type == RAFT_COMMAND &&
           envelope_read(entry->buf.base, entry->buf.len, v, NULL) == DUST_OK;
}

static bool is_command(const struct node *n, raft_index index)
{
    const struct raft_entry *entry = inside_entry(&n->raft, index);

    return entry != NULL && entry->type == RAFT_COMMAND;
}

static bool is_chunk_of(const struct replica *r, const struct envelope *v)
{
    return v->kind == ENVELOPE_CHUNK && v->database == r->id;
}

static raft_index first_after_head(const struct replica *r)
{
    raft_index covered = applier_covered(r), offset = inside_offset(&r->node->raft);

    return (covered > offset ? covered : offset) + 1;
}

/* Applies the entry if it is for this database. Returns false if the replay has to end before it. */
static bool replay_entry(struct replica *r, raft_index index)
{
    struct envelope v;
    struct entry entry;
    struct err e;

    /* Raft's own entries are passed over, but a command that cannot be read ends the replay. */
    if (!log_replay_envelope(r->node, index, &v)) {
        return !is_command(r->node, index);
    }
    if (v.kind == ENVELOPE_CANCEL && v.database == r->id) {
        applier_cancel(r);
    }
    if (!is_chunk_of(r, &v)) {
        return true;
    }
    if (applier_apply(r, index, &v, &entry, &e) != DUST_OK || applier_paused(r)) {
        return false;
    }
    store_set_applied(r->db->store, index);
    return true;
}

/* Applies the entries that the watermark shows to be committed, without waiting for a leader. */
void log_replay_committed(struct replica *r)
{
    const struct node *n = r->node;
    struct applier *a = r->applier;
    raft_index index = first_after_head(r), replay_from = a->replay_from;
    raft_index last = n->promise.agreed < inside_last_index(&n->raft) ? n->promise.agreed : inside_last_index(&n->raft);

    if (last <= fsm_applied(n) || n->opt.mode != NODE_RESUME || r->db->page_size == 0 || a->paused || a->assembling ||
        fsm_stuck(n) != NULL || store_oldest_speculative(r->db->store) != NULL) {
        return;
    }
    for (; index <= last && replay_entry(r, index); index++) {
    }
    if (applier_covered(r) == a->skip_until && !a->assembling && a->missed_from == 0) {
        return; /* none was for this database */
    }

    /* Drop a half-applied transaction, and have the entries that were applied skipped when libraft hands them over. */
    applier_restart(r);
    a->skip_until = applier_covered(r);
    a->replay_from = replay_from;
}

uint64_t log_replay_entries_left(const struct replica *r)
{
    const struct node *n = r->node;
    raft_index committed = n->promise.agreed > fsm_applied(n) ? n->promise.agreed : fsm_applied(n);
    uint64_t count = 0;
    struct envelope v;

    for (raft_index index = first_after_head(r); index <= inside_last_index(&n->raft); index++) {
        count += index > committed ? is_command(n, index) : log_replay_envelope(n, index, &v) && is_chunk_of(r, &v);
    }
    return count;
}
