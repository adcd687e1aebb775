/* retention - when a Raft snapshot is due, and how much of the log is kept behind it. Event loop thread only. */
#ifndef DUST_RAFT_REPLICATION_RETENTION_H
#define DUST_RAFT_REPLICATION_RETENTION_H

#include <stdbool.h>
#include <stdint.h>

struct node;

/* Allocate the state. NULL: out of memory. */
struct retention *retention_new(void);

/* The size of the entries applied since the last Raft snapshot: read it, add an entry to it, set it to zero. */
uint64_t retention_log_bytes(const struct node *n);
void retention_count(struct node *n, uint64_t bytes);
void retention_reset(struct node *n);

/* Set libraft's snapshot threshold and trailing count for the present log and followers. Call at each tick. */
void retention_adapt(struct node *n);

/* Take one snapshot as soon as an entry beyond this index is applied, and keep no entry up to the index. 0 withdraws that. */
void retention_drop_until(struct node *n, uint64_t index);

/* On the leader: would another member need a snapshot transfer, or one more, without the entries up to this index? */
bool retention_member_reads(const struct node *n, uint64_t index, bool catching_up_only);

/* On the leader of a quiet cluster: add a barrier, and more until the log reaches beyond this index. */
void retention_add_barriers(struct node *n, uint64_t beyond);

/* After a large transaction, have the log compacted and give memory back. Call at each tick. */
void retention_reclaim(struct node *n);

/* libraft has started to take a snapshot of what is applied now, and has finished it. */
void retention_snapshot_started(struct node *n);
void retention_snapshot_taken(struct node *n);

#endif
