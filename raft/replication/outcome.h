/* outcome - what became of a transaction that was reported as unknown.
 *
 * A transaction whose waiter has gone (time was up, or this member stopped) is noted (outcome_ring.h) with the index applied when
 * it was made: its entry can only come later. When it is decided after all, so is the note. A ring: the oldest note goes
 * when it is full; then the log alone can tell.
 *
 * outcome_find looks, in this order,
 *   1. at the notes;
 *   2. whether it is on its way still (it is sent again and again while this member runs);
 *   3. in the log, as far back as that goes, after having caught up with the cluster: there it took effect if it is on
 *      the chain of parents that leads to the head, and is void if it is not, or if another one is there with its parent;
 *   4. not found, but everything since it was made is in sight: behind a fence (vfs/db/fence.h) it is void unless it came
 *      in before it.
 * What nobody could tell without trusting that no message is still under way somewhere is `unknown`. */
#ifndef DUST_RAFT_OUTCOME_H
#define DUST_RAFT_OUTCOME_H

#include <stdbool.h>
#include <stdint.h>

#include "raft/replication/outcome_ring.h"
#include "vfs/db/replicator.h"
#include "vfs/format/vid.h"
#include "vfs/util/err.h"

/* What became of transaction `id`; `after`: an index applied before it was made, 0 if not known. Waits for the leader,
 * and for the turn, at most timeout_ms each. DUST_NOLEADER, DUST_BUSY, DUST_UNKNOWN: not to be had now. SQL threads. */
int outcome_find(struct replica *r, const struct vid *id, uint64_t after, uint32_t timeout_ms, enum outcome *out,
    struct err *e);

/* replicator.took_effect. */
int outcome_took_effect(
    void *ctx, const struct vid *id, const struct vid *parent, uint32_t timeout_ms, enum effect *out, struct err *e);

#endif
