/* restart - close the libraft instance and start it again from disk, in the same process. The states are described at
 * the top of restart.c. Event loop thread only. */
#ifndef DUST_RAFT_NODE_RESTART_H
#define DUST_RAFT_NODE_RESTART_H

#include <stdbool.h>

#include "vfs/util/err.h"

struct node;

/* Allocate the state. NULL: out of memory. */
struct restart *restart_new(void);

/* Restart at once, without the end of the log that the guard wants truncated. */
void restart_truncated(struct node *n);

/* Go offline for this reason, and restart when the disk works and the files are in place. */
void restart_later(struct node *n, const struct err *e);

/* Go offline for good, because the member has failed. */
void restart_never(struct node *n);

/* Has restart_later been called, without the member being healthy since? */
bool restart_recovering(const struct node *n);

/* Probe the disk when that is due, and notice when the member is healthy again. */
void restart_tick(struct node *n);

/* The event loop has ended: clear what belonged to the closed instance. */
void restart_forget_instance(struct node *n);

#endif
