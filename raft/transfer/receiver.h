/* receiver - the receiving side of a snapshot transfer. The protocol is described at the top of receiver.c. Event loop
 * thread only. */
#ifndef DUST_RAFT_TRANSFER_RECEIVER_H
#define DUST_RAFT_TRANSFER_RECEIVER_H

#include <raft.h>
#include <stdbool.h>
#include <stdint.h>

#include "raft/net/wire.h"

struct node;
struct replica;

/* Allocate the state. NULL: out of memory. */
struct receiver *receiver_new(void);

/* An InstallSnapshot has arrived. Returns true if the receiver has taken ownership of *m, to fetch the pages first;
 * false if the message can go to libraft as it is. */
bool receiver_intercept(struct node *n, struct raft_message *m, raft_id from, const char *address);

/* Fetch all pages that differ from this member's, because some are corrupt here. False: not possible now. */
bool receiver_repair(struct replica *r, raft_id from, const char *address);

/* Bring an added database up to this snapshot, for installer.c. False: not possible now. */
bool receiver_fetch(struct replica *r, const struct raft_install_snapshot *snapshot, raft_id from, const char *address);

/* The database whose pages are being fetched or written; NULL: none. */
struct replica *receiver_replica(const struct node *n);

/* RPC_FETCH_REPLY has arrived. */
void receiver_received(struct node *n, const struct note *note);

/* The next page to fetch, counted on from the transfers that have finished; 0 if no pages are being fetched. */
uint32_t receiver_next_page(const struct node *n);

/* Have all pages arrived, and are they being written to app.db? */
bool receiver_writing(const struct node *n);

/* Repeat an unanswered request, or give up. */
void receiver_tick(struct node *n);

/* Abandon the transfer, because the libraft instance or the database is closing. A write to app.db that has begun is finished. */
void receiver_stop(struct node *n);

#endif
