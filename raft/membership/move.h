/* move - members that come back at another address. The protocol is described in move.c. Event loop thread only. */
#ifndef DUST_RAFT_MEMBERSHIP_MOVE_H
#define DUST_RAFT_MEMBERSHIP_MOVE_H

#include <stdbool.h>

#include "raft/net/wire.h"

struct node;

/* Allocate the state. NULL: out of memory. */
struct move *move_new(void);

/* A message of this cluster has arrived, and its incarnation has not been checked yet. False: drop it for now, because
 * it comes from a new address while the member may still be running at its old one. */
bool move_screen(struct node *n, const struct wire_head *from);

/* The message has passed all checks: its sender is at the address that it gives. */
void move_heard(struct node *n, const struct wire_head *from);

/* RPC_LOCATE has arrived. Call this before move_screen. */
void move_received(struct node *n, const struct wire_head *from, const struct note *note);

/* Look for the cluster if need be, and warn of a `join` that names no peer; as leader, commit new addresses. */
void move_tick(struct node *n);

#endif
