/* lease_leader - the leader's side of the write lease, and its status heartbeat. The states are described at the top of
 * lease_leader.c. Event loop thread only. */
#ifndef DUST_RAFT_LEASE_LEASE_LEADER_H
#define DUST_RAFT_LEASE_LEASE_LEADER_H

#include <raft.h>
#include <stdint.h>

#include "raft/net/messages.h"

struct node;

/* Allocate the state. NULL: out of memory. */
struct lease_leader *lease_leader_new(void);

/* This member leads and accepts transactions now: begin lease recovery. */
void lease_leader_ready(struct node *n);

/* The term has changed, or this member no longer leads: nobody holds a lease from it. */
void lease_leader_reset(struct node *n);

/* Grant, revoke or take back the lease if that is due. Does nothing unless this member is a ready leader. Call before
 * the event loop sleeps. */
void lease_leader_poll(struct node *n);

/* Send the status heartbeat when it is due. */
void lease_leader_tick(struct node *n);

/* RPC_LEASE_REQUEST has arrived. */
void lease_leader_received(struct node *n, const struct wire_head *from, const struct note *note);

/* Record a member's request, without acting on it yet. lease_member.c calls this for the leader's own. */
void lease_leader_update(struct node *n, raft_id from, const struct lease_request *request);

/* The other member that was granted the lease and has not taken it up yet; 0: none. */
raft_id lease_leader_awaited(struct node *n);

/* At most this long ago, a majority of the voters was in this leader's term. */
uint64_t lease_leader_majority_age_ms(const struct node *n);

#endif
