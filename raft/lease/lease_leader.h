/* lease_leader - the leader's side of one database's write lease. The states are described at the top of
 * lease_leader.c. Event loop thread only. */
#ifndef DUST_RAFT_LEASE_LEASE_LEADER_H
#define DUST_RAFT_LEASE_LEASE_LEADER_H

#include <raft.h>

#include "raft/net/messages.h"

struct node;
struct replica;

/* Allocate the state. NULL: out of memory. */
struct lease_leader *lease_leader_new(void);

/* This member leads and accepts transactions now, or the database has woken up since: begin lease recovery. */
void lease_leader_ready(struct replica *r);

/* The term has changed, or this member no longer leads: nobody holds a lease from it. */
void lease_leader_reset(struct replica *r);

/* Grant, revoke or take back the lease if that is due. Does nothing unless this member is a ready leader. Call before
 * the event loop sleeps. */
void lease_leader_poll(struct replica *r);

/* Keep the queue up to date. The first database's lease state also serves as the status heartbeat. */
void lease_leader_tick(struct replica *r);

/* May an added database sleep, as far as the other members' writers go? And it is about to. */
bool lease_leader_is_idle(const struct replica *r);
void lease_leader_close(struct replica *r);

/* RPC_LEASE_REQUEST has arrived. */
void lease_leader_received(struct node *n, const struct wire_head *from, const struct note *note);

/* Record a member's request, without acting on it yet. lease_member.c calls this for the leader's own. */
void lease_leader_update(struct replica *r, raft_id from, const struct lease_request *request);

/* The other member that was granted the lease and has not taken it up yet; 0: none. */
raft_id lease_leader_awaited(struct replica *r);

#endif
