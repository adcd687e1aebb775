/* uncommitted - the leader stages the transactions of other members that it has proposed, so that its own writers can
 * begin on top of them. See uncommitted.c. Event loop thread only. */
#ifndef DUST_RAFT_REPLICATION_UNCOMMITTED_H
#define DUST_RAFT_REPLICATION_UNCOMMITTED_H

struct replica;

/* Brings the speculative head as near to the end of the log as it can. Only while no writer has the write lock. */
void uncommitted_stage(struct replica *r);

#endif
