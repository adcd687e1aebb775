/* sender - the sending side of a snapshot transfer (receiver.c describes the whole). Event loop thread only. */
#ifndef DUST_RAFT_TRANSFER_SENDER_H
#define DUST_RAFT_TRANSFER_SENDER_H

#include <stdbool.h>

#include "raft/net/wire.h"

struct node;
struct replica;

/* Allocate the state. NULL: out of memory. */
struct sender *sender_new(void);

/* RPC_FETCH has arrived: reply with the requested pages that differ. */
void sender_received(struct node *n, const struct wire_head *from, const struct note *note);

/* Answer the requests whose databases have woken up. Call before the event loop sleeps. */
void sender_poll(struct node *n);

/* Does a session read from this database? End those that do. */
bool sender_uses(const struct replica *r);
void sender_forget(const struct replica *r);

/* Has a member asked for pages lately? */
bool sender_busy(const struct node *n);

/* Has every other member asked, in this term, for the pages of an empty database? True if there is no other member. */
bool sender_others_are_empty(const struct replica *r);

/* End the sessions whose receivers have gone silent. */
void sender_tick(struct node *n);

/* End all sessions, because the libraft instance is closing. */
void sender_stop(struct node *n);

#endif
