/* A write transaction that has changed nothing has no log entry, so the parent check cannot tell whether it ran on the
 * newest version. A member that is cut off may hold the write lock while the others commit. So the transaction asks as
 * a linearizable read does (read_index.c), and succeeds if it has missed no version up to the index in the answer.
 *
 *   holding the write lock ──the question has left──▶ lock passed on ──the answer is applied──▶ checked
 *
 * The event loop passes the lock on. Whoever writes next, on this member or with the lease on another, is therefore
 * behind the question on the way to the leader, and gets a higher index.
 *
 * Invariant: the transaction succeeds only if every later version was either staged on this member, which was after the
 * transaction took its snapshot, or has an index above the answer. Both were committed after the transaction began.
 *
 * Failure cases
 *   - No leader or no majority answers: the lock is passed on by the caller, and the transaction fails.
 *   - The question has to be repeated, after a lost message or to a new leader, and another member has written
 *     meanwhile: the transaction fails although it missed nothing. It can be retried.
 *   - The snapshot is speculative, and aborts: the caller finds that out by waiting for it.
 *   - The history is not known that far, after a snapshot transfer: the transaction fails. */
#include "raft/replication/unchanged.h"

#include <string.h>

#include "raft/core/jobs.h"
#include "raft/core/state.h"
#include "raft/replication/applier.h"
#include "raft/replication/read_index.h"
#include "vfs/util/bug.h"

_Static_assert(sizeof(struct vid) == 2 * sizeof(uint64_t), "an id travels as two arguments of a call");

/* Answers 1 if the history has no version up to an applied index that is newer than a given version. The arguments are
 * that index, the version's id in two halves, and the database's id. */
static void compare_with_history(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    struct replica *r = replica_find(n, call->arg[3]);
    const struct vid *at_index;
    uint64_t own_index;
    struct vid id;

    if (call_refuse_if_offline(n, call)) {
        return;
    }
    if (r == NULL) {
        call_answer(call, DUST_CLOSED, NULL, 0, NULL);
        return;
    }
    memcpy(&id, &call->arg[1], sizeof id);
    at_index = heads_at(applier_history(r), call->arg[0]);
    call_answer(call, DUST_OK, NULL,
        at_index != NULL && (vid_equal(at_index, &id) ||
                                (heads_index_of(applier_history(r), &id, &own_index) && own_index > call->arg[0])),
        NULL);
}

/* Confirms with the leader that a write transaction which has changed nothing ran on the newest version. */
int unchanged_confirm(void *ctx, uint64_t seq, uint64_t grant, uint32_t timeout_ms, struct err *e)
{
    struct replica *r = ctx;
    uint64_t arg[CALL_ARGS] = {[3] = r->id};
    struct call_result is_newest = {0};
    struct head_info head;
    int rv;

    store_head(r->db->store, &head);
    if (head.seq != seq) {
        return err_set(e, DUST_STALE, "another transaction has been written since this one took its snapshot");
    }
    rv = BUG(READ) ? DUST_OK : read_index_catch_up_passing(r, grant, &arg[0], timeout_ms, e);
    if (rv != DUST_OK || store_newest_foreign(r->db->store) <= seq) {
        return rv;
    }

    /* Another member has written since the snapshot. That matters only if its entry is not after the answer. */
    memcpy(&arg[1], &head.id, sizeof head.id);
    rv = jobs_call_args(r->node, compare_with_history, arg, timeout_ms, &is_newest, e);
    return rv != DUST_OK || is_newest.num != 0 ? rv : err_set(e, DUST_STALE, "another member has committed meanwhile");
}
