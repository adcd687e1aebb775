/* lease_member - a member's side of one database's write lease. The protocol is described at the top of lease_member.c.
 * Event loop thread only. */
#ifndef DUST_RAFT_LEASE_LEASE_MEMBER_H
#define DUST_RAFT_LEASE_LEASE_MEMBER_H

#include <raft.h>
#include <stdbool.h>

#include "raft/net/messages.h"

struct node;
#ifndef LEASE_MANY_WRITERS    /* the simulation has fewer */
#define LEASE_MANY_WRITERS 4u /* on the leader, that are worth beginning before the last holder's commits */
#endif

struct replica;

/* Allocate the state. NULL: out of memory. */
struct lease_member *lease_member_new(void);

/* Does this member hold the write lease? */
bool lease_member_holds(const struct replica *r);

/* The member that holds it, as far as this one has heard; 0: none. */
raft_id lease_member_holder(const struct replica *r);

/* Take up, release or ask for the lease if that is due. Call before the event loop sleeps. */
void lease_member_poll(struct replica *r);

/* Enforce the time limits on the write lock, and name a holder that keeps others waiting. */
void lease_member_tick(struct replica *r);

/* An added database is about to sleep: give its lease back. */
void lease_member_close(struct replica *r);

/* The leader that granted the lease is gone. */
void lease_member_reset(struct replica *r);

/* RPC_LEASE_STATE has arrived. */
void lease_member_received(struct node *n, const struct wire_head *from, const struct note *note);

/* ---- for lease_leader.c: the leader is a member too, and needs no messages to reach itself ---- */

/* Act on the leader's state. */
void lease_member_update(struct replica *r, const struct lease_state *state);

/* Send the leader a lease request with this member's present state. */
void lease_member_report(struct replica *r);

#endif
