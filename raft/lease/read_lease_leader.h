/* read_lease_leader - the leader's record of the read leases. See read_lease_leader.c. Event loop thread only. */
#ifndef DUST_RAFT_LEASE_READ_LEASE_LEADER_H
#define DUST_RAFT_LEASE_READ_LEASE_LEADER_H

#include <raft.h>

#include "raft/net/messages.h"

struct node;

/* Allocate the state. NULL: out of memory. */
struct read_lease_leader *read_lease_leader_new(void);

/* From a member, which may be this one. */
void read_lease_leader_reported(
    struct node *n, raft_id id, uint64_t incarnation, const struct read_lease_report *report);

/* A majority has confirmed the term for this request, and nothing beyond `index` was committed when it arrived. */
void read_lease_leader_confirmed(struct node *n, raft_id id, uint64_t request, raft_index index);

/* A writer on this member is going to wait for the holders. */
void read_lease_leader_expect_writer(struct node *n, raft_id id);

/* What all holders but the leader show. Only on the leader. */
raft_index read_lease_leader_visible(struct node *n);

/* Sends what is due. Call after entries have been proposed, and before the commit index is sent. */
void read_lease_leader_poll(struct node *n);

void read_lease_leader_tick(struct node *n);

#endif
