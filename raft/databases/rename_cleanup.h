/* rename_cleanup - saves the name records of renames (replication/name_records.h), and clears away renamed directories once their
 * databases have left. One of the two runs in the thread pool at a time. Event loop thread only. */
#ifndef DUST_RAFT_DATABASES_RENAME_CLEANUP_H
#define DUST_RAFT_DATABASES_RENAME_CLEANUP_H

struct node;

/* Allocates the state. NULL: out of memory. */
struct rename_cleanup *rename_cleanup_new(void);

/* Call before the event loop sleeps. */
void rename_cleanup_poll(struct node *n);

#endif
