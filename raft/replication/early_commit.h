/* early_commit - a follower commits an entry without waiting for the leader's commit index. The rule and its proof are
 * at the top of early_commit.c. Event loop thread only. */
#ifndef DUST_RAFT_REPLICATION_EARLY_COMMIT_H
#define DUST_RAFT_REPLICATION_EARLY_COMMIT_H

#include <raft.h>
#include <stdbool.h>
#include <stdint.h>

#include "raft/net/wire.h"

#ifndef DISTANT_MS    /* the simulation treats every member as distant */
#define DISTANT_MS 1u /* a round trip that takes less is not worth a message */
#endif
#define DISTANT_FIRST 4u  /* a member is distant after this many slower round trips, if none was ever faster */
#define DISTANT_AGAIN 16u /* the same after a faster one, because a busy machine also answers slowly */

struct node;

/* Allocate the state. NULL: out of memory. */
struct early_commit *early_commit_new(void);

/* ---- on the leader ---- */

/* A message to this member was answered after so long. */
void early_commit_round_trip(struct node *n, raft_id id, uint64_t took_ms);

/* This member waits for a commit: tell it how much of the log is on the leader's disk, if that is news and lets it
 * commit. */
void early_commit_offer(struct node *n, raft_id id);

/* The same for the holder of a read lease, however near it is. Returns the index of its newest notice, or 0. */
raft_index early_commit_offer_to_holder(struct node *n, raft_id id);

/* Is this member a follower that gets such notices? */
bool early_commit_is_used(struct node *n, raft_id id);

/* No member has committed anything beyond this index, if this member is still the leader. It may be beyond the
 * leader's own commit index. */
raft_index early_commit_bound(const struct node *n);

/* ---- on a follower ---- */

/* RPC_LEADER_STORED has arrived. */
void early_commit_received(struct node *n, const struct wire_head *from, const struct note *note);

/* Commit and apply what both this member and the leader have stored. Call before the event loop sleeps. */
void early_commit_poll(struct node *n);

#endif
