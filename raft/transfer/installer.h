/* installer - brings the added databases up to a Raft snapshot that the leader has sent. See installer.c. Event loop
 * thread only. */
#ifndef DUST_RAFT_TRANSFER_INSTALLER_H
#define DUST_RAFT_TRANSFER_INSTALLER_H

#include <raft.h>

struct node;

/* Allocates the state. NULL: out of memory. */
struct installer *installer_new(void);

/* An InstallSnapshot has arrived. Takes ownership of *m, and passes it to libraft when all pages are here. */
void installer_take(struct node *n, struct raft_message *m, raft_id from, const char *address);

/* Goes on with the next database. Call before the event loop sleeps. */
void installer_poll(struct node *n);

/* Forgets the snapshot, because the libraft instance is closing. */
void installer_stop(struct node *n);

#endif
