/* moved_files - notice when app.db or the data directory is renamed, removed or replaced. Event loop thread only. */
#ifndef DUST_RAFT_HEALTH_MOVED_FILES_H
#define DUST_RAFT_HEALTH_MOVED_FILES_H

struct node;

/* Allocate the state. NULL: out of memory. */
struct moved_files *moved_files_new(void);

/* A libraft instance has started: remember the identity of the log's directory, which may be new. */
void moved_files_start(struct node *n);

/* Start a check if one is due. */
void moved_files_tick(struct node *n);

#endif
