/* admit - the cluster's side of a join. See admit.c; join.c is the other side. Event loop thread only. */
#ifndef DUST_RAFT_MEMBERSHIP_ADMIT_H
#define DUST_RAFT_MEMBERSHIP_ADMIT_H

#include "raft/net/wire.h"

struct node;

/* Allocate the state. NULL: out of memory. */
struct admit *admit_new(void);

/* RPC_JOIN has arrived: add the sender, or pass the request on to the leader. */
void admit_received(struct node *n, const struct note *note);

#endif
