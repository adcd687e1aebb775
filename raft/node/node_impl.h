/* What node.c offers to the other files of this folder. Lower folders reach it through `struct node_events`. Event loop
 * thread only. */
#ifndef DUST_RAFT_NODE_NODE_IMPL_H
#define DUST_RAFT_NODE_NODE_IMPL_H

#include "raft/core/state.h"

/* Allocate the state of the event loop thread. NULL: out of memory. */
struct node_thread *node_thread_new(void);

/* No former cluster has called (membership/superseded.h): begin the new one. */
void node_end_listening(struct node *n);

/* Load the log and start a libraft instance. */
int node_begin_raft(struct node *n, struct err *e);

/* Close the instance, the peers and every handle. The event loop ends once they are all closed. */
void node_close_all(struct node *n);

/* The member cannot continue until its process is restarted. Writers and other waiters get this error; local reads go
 * on. Only the first failure is kept. */
void node_fail(struct node *n, const struct err *e);

/* Allocates the copy that node_view gives while the event loop is stalled. NULL: out of memory. */
struct node_view *node_view_new(void);

#endif
