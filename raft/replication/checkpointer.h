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

/* Start one at once if an added database's is waited for. */
void checkpointer_poll(struct replica *r);

/* Start one at once if the file is behind. Returns whether it is, unless the last one has failed. */
bool checkpointer_start_now(struct replica *r);

/* Tell the catalog how much of the log is in an added database's file. */
void checkpointer_note_saved(struct replica *r);

/* Has the last one that ended failed? */
bool checkpointer_has_failed(const struct replica *r);

/* Is a checkpoint that this part started still running? */
bool checkpointer_busy(const struct replica *r);

/* How many ticks a leader has to leave between two proposals. Usually 0. */
unsigned checkpointer_pause_ticks(const struct node *n);

#endif
