/* erasure - after a VACUUM, remove all files of the log that may hold what the database no longer has. See erasure.c. Event
 * loop thread only. */
#ifndef DUST_RAFT_HEALTH_ERASURE_H
#define DUST_RAFT_HEALTH_ERASURE_H

struct node;
struct note;

/* Allocate the state. NULL: out of memory. */
struct erasure *erasure_new(void);

/* Take the next step. Call at each tick, before retention_adapt. */
void erasure_tick(struct node *n);

/* RPC_BARRIER has arrived. */
void erasure_barrier_requested(struct node *n, const struct note *note);

#endif
