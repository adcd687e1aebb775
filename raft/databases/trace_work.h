/* trace_work - saves the traces of renames (replication/traces.h), and clears away renamed directories once their
 * databases have left. One of the two runs in the thread pool at a time. Event loop thread only. */
#ifndef DUST_RAFT_DATABASES_TRACE_WORK_H
#define DUST_RAFT_DATABASES_TRACE_WORK_H

struct node;

/* Allocates the state. NULL: out of memory. */
struct trace_work *trace_work_new(void);

/* Call before the event loop sleeps. */
void trace_work_poll(struct node *n);

#endif
