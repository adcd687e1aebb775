/* checkpointer - start checkpoints in the background, and slow the leader down when they fall behind. Event loop thread
 * only. */
#ifndef DUST_RAFT_REPLICATION_CHECKPOINTER_H
#define DUST_RAFT_REPLICATION_CHECKPOINTER_H

#include <stdbool.h>

struct node;
struct replica;

/* Allocate the state. NULL: out of memory. */
struct checkpointer *checkpointer_new(void);

/* Start a checkpoint if one is due. */
void checkpointer_tick(struct replica *r);

/* Is a checkpoint that this part started still running? */
bool checkpointer_busy(const struct replica *r);

/* How many ticks a leader has to leave between two proposals. Usually 0. */
unsigned checkpointer_pause_ticks(const struct node *n);

#endif
