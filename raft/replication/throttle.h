/* throttle - slow the writers down while a member is catching up. See throttle.c. Event loop thread only. */
#ifndef DUST_RAFT_REPLICATION_THROTTLE_H
#define DUST_RAFT_REPLICATION_THROTTLE_H

#include <stdbool.h>
#include <stdint.h>

#include "raft/libraft/api.h"

struct node;

/* Allocate the state. NULL: out of memory. */
struct throttle *throttle_new(void);

/* Measure the members' progress, and set the writers' rate. Call at each tick, before retention_adapt. */
void throttle_tick(struct node *n);

/* This member has to catch up to become a voter. Call at each tick for as long as that lasts. */
void throttle_catch_up(struct node *n, raft_id id);

/* A snapshot transfer to this member has covered `done` of `total` bytes. */
void throttle_transfer(struct node *n, raft_id id, uint64_t done, uint64_t total);

/* Has the log to be kept for this member, from the entry that it has reached? */
bool throttle_keeps_log(const struct node *n, raft_id id);

/* Is a member fetching the present Raft snapshot, so that no newer one should be taken? */
bool throttle_keeps_snapshot(const struct node *n);

/* How many of these entries, from the first on, may be proposed now. They count as proposed. `transaction_ms` is how
 * long the chunks of an unfinished transaction have been arriving; 0 if there is none. */
unsigned throttle_admit(struct node *n, const struct raft_buffer *entries, unsigned count, uint64_t transaction_ms);

#endif
