/* lease_member - a member's side of the write lease. The protocol is described at the top of lease_member.c. Event loop
 * thread only. */
#ifndef DUST_RAFT_LEASE_LEASE_MEMBER_H
#define DUST_RAFT_LEASE_LEASE_MEMBER_H

#include <raft.h>
#include <stdbool.h>

#include "raft/net/messages.h"
#include "raft/net/roster.h"

struct node;

/* Allocate the state. NULL: out of memory. */
struct lease_member *lease_member_new(void);

/* Does this member hold the write lease? */
bool lease_member_holds(const struct node *n);

/* The member that holds it, as far as this one has heard; 0: none. */
raft_id lease_member_holder(const struct node *n);

/* The status of the members, from the last status heartbeat. */
const struct roster *lease_member_roster(const struct node *n);

/* Take up, release or ask for the lease if that is due. Call before the event loop sleeps. */
void lease_member_poll(struct node *n);

/* Enforce the time limits on the write lock, and name a holder that keeps others waiting. */
void lease_member_tick(struct node *n);

/* The Raft state, the term or the leader has changed. */
void lease_member_leader_changed(struct node *n);

/* RPC_LEASE_STATE has arrived. */
void lease_member_received(struct node *n, const struct wire_head *from, const struct note *note);

/* ---- for lease_leader.c: the leader is a member too, and needs no messages to reach itself ---- */

/* Act on the leader's state. */
void lease_member_update(struct node *n, const struct lease_state *state);

/* Send the leader a lease request with this member's present state. */
void lease_member_report(struct node *n);

#endif
