/* A VACUUM leaves nothing in the database of what was deleted. But the log has it in old entries, in their SQL text, and in
 * the unused parts of its files. So each member replaces all of those files. The page store is erased apart from this
 * (vfs/store/erase.c).
 *
 *   idle ──a rewrite is applied (replication/fsm.c), or a start finds an order (storage/storage.c)──▶ ordered
 *   ordered ──GATHER_MS──▶ retired: the log goes on in new files
 *   idle ──a snapshot is installed──▶ retired
 *   retired ──nobody needs the old entries, and a snapshot has dropped them──▶ the old files are removed ──▶ idle
 *
 * libraft takes a snapshot only when it applies an entry. So in a quiet cluster the member asks the leader for a barrier.
 *
 * Invariants
 *   - Entries leave the log only by an ordinary snapshot, after a checkpoint of every database.
 *   - None is dropped that an archiver or a feed of this member has yet to read (replication/archivers.c).
 *   - No commit waits for an erasure. A rewrite that is applied during one is covered by the next.
 *
 * Failure cases
 *   - Another member is behind: the leader waits for it, but for no more than PATIENCE_MS unless it is catching up. It then
 *     gets a snapshot transfer, and erases its own log because of that.
 *   - A member that archives is down: all wait for it as for an archiver that has died, or its archive would get a gap.
 *   - There is no leader, or one of 0.8.0: the erasure goes on with the next entry.
 *   - The snapshot fails, as when a plain reader holds the checkpoint back: it is tried again, less and less often.
 *   - The process ends: the next start begins again. */
#include "raft/health/erasure.h"

#include <stdlib.h>

#include "raft/core/rpc.h"
#include "raft/core/state.h"
#include "raft/membership/versions.h"
#include "raft/replication/archivers.h"
#include "raft/replication/catalog.h"
#include "raft/replication/retention.h"
#include "raft/storage/storage.h"

#define GATHER_MS 2000U   /* so a series of VACUUMs costs one erasure in this time, and not one each */
#define PATIENCE_MS 3000U /* counted from the retirement */
#define START_MS 4000U    /* after the member's start, until its archivers have said what they need */
#define RETRY_MIN_MS 250U
#define RETRY_MAX_MS 8000U

struct erasure {
    uint64_t ordered_ms; /* when the order was first seen; 0: there is none */
    uint64_t retired_ms; /* 0: no file is retired */
    uint64_t due_ms;     /* of the next attempt at a snapshot */
    uint64_t retry_ms;   /* between that and the one after */

    /* On the leader. */
    bool is_barrier_wanted;
    raft_index wanted_beyond;
};

struct erasure *erasure_new(void)
{
    return calloc(1, sizeof(struct erasure));
}

static void want_barrier(struct erasure *s, raft_index beyond)
{
    s->is_barrier_wanted = true;
    s->wanted_beyond = beyond > s->wanted_beyond ? beyond : s->wanted_beyond;
}

void erasure_barrier_requested(struct node *n, const struct note *note)
{
    want_barrier(n->erasure, note->num[0]);
}

static void request_barrier(struct node *n, raft_index beyond)
{
    const char *address = NULL;
    raft_id leader = node_leader(n, &address);

    if (node_is_leader(n)) {
        want_barrier(n->erasure, beyond);
    } else if (leader != 0 && versions_member_has(n, leader, "0.9.0")) {
        rpc_send(n, address, leader, (struct note){.kind = RPC_BARRIER, .num[0] = beyond});
    }
}

static void begin_if_ordered(struct node *n)
{
    struct erasure *s = n->erasure;

    if (!storage_erasure_is_ordered(n->storage)) {
        s->ordered_ms = 0;
        return;
    }
    if (s->ordered_ms == 0) {
        s->ordered_ms = node_now(n);
    }

    /* A majority can commit entries before this member has stored them. Those must not go into a new file. */
    if (node_now(n) - s->ordered_ms >= GATHER_MS && n->raft.last_stored >= n->raft.last_applied) {
        storage_begin_erasure(n->storage);
        s->ordered_ms = 0;
    }
}

static bool may_drop(struct node *n, raft_index last)
{
    bool has_waited = node_now(n) - n->erasure->retired_ms >= PATIENCE_MS;

    return n->ticks * TICK_MS >= START_MS && node_is_led(n) && !retention_member_reads(n, last, has_waited) &&
           archivers_have_read(n, last) && !archivers_await_member(n, last);
}

/* Works towards a snapshot that drops the entries up to `last`. */
static void compact(struct node *n, raft_index last)
{
    struct erasure *s = n->erasure;

    if (!may_drop(n, last)) {
        retention_drop_until(n, 0);
        s->due_ms = 0;
        s->retry_ms = RETRY_MIN_MS;
        return;
    }
    if (node_now(n) < s->due_ms || inside_taking_snapshot(&n->raft)) {
        return;
    }
    retention_drop_until(n, last);
    request_barrier(n, last);
    s->due_ms = node_now(n) + s->retry_ms;

    /* The old files may have entries of a former leader that reach beyond the log. No snapshot is tried before it is as long. */
    if (n->raft.last_applied >= last && s->retry_ms < RETRY_MAX_MS) {
        s->retry_ms *= 2;
    }
}

static void take_step(struct node *n)
{
    struct erasure *s = n->erasure;
    uint64_t last;
    enum log_retirement state = storage_erasure(n->storage, &last);

    if (state == LOG_NONE_RETIRED) {
        s->retired_ms = 0;
        retention_drop_until(n, 0);
        begin_if_ordered(n);
        return;
    }
    if (s->retired_ms == 0) {
        s->retired_ms = node_now(n);
        s->due_ms = 0;
        s->retry_ms = RETRY_MIN_MS;
    }
    if (state == LOG_AWAITS_RELEASE) {
        compact(n, last);
    } else if (state == LOG_RETIRED_GONE && !inside_taking_snapshot(&n->raft)) {
        storage_end_erasure(n->storage);
    }
}

void erasure_tick(struct node *n)
{
    struct erasure *s = n->erasure;

    if (n->stopping) {
        return;
    }

    /* In a pause the operator may be copying the directory, so no file is to come or go. */
    if (!catalog_is_paused(n)) {
        take_step(n);
    }
    if (s->is_barrier_wanted) {
        retention_add_barriers(n, s->wanted_beyond);
        s->is_barrier_wanted = false;
        s->wanted_beyond = 0;
    }
}
