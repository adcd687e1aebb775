/* read_lease_member - a member's read lease, and when its commits may return. The protocol is described at the top of
 * read_lease_member.c. Event loop thread only, unless a comment says otherwise. */
#ifndef DUST_RAFT_LEASE_READ_LEASE_MEMBER_H
#define DUST_RAFT_LEASE_READ_LEASE_MEMBER_H

#include <raft.h>

#include "raft/net/messages.h"

struct node;
struct replica;

/* Allocate the state. NULL: out of memory. */
struct read_lease_member *read_lease_member_new(void);

/* Publishes the lease, and sends what is due. Call after entries have been applied, before their writers are woken. */
void read_lease_member_poll(struct node *n);

/* The libraft instance is closing, or the member has failed. */
void read_lease_member_stop(struct node *n);

/* From the leader, which may be this member. */
void read_lease_member_told(struct node *n, const struct read_lease_answer *answer);

/* A writer waits until every holder shows this index, which is applied here. Returns up to which index they all do. */
raft_index read_lease_visible(struct replica *r, raft_index awaited);

/* Waits until every holder shows the database's newest commit, for a success that has no entry in flight. SQL threads. */
void read_lease_await_holders(struct replica *r);

#endif
