/* join - becoming a member of an existing cluster. The protocol is described at the top of join.c.
 * Event loop thread only. */
#ifndef DUST_RAFT_MEMBERSHIP_JOIN_H
#define DUST_RAFT_MEMBERSHIP_JOIN_H

#include <stdbool.h>
#include <stdint.h>

#include "raft/net/wire.h"

struct node;

/* In every reply that asks a process to wait until it can replace the member at its address. */
#define ADDRESS_TAKEN_TEXT "belongs to member"

/* Allocate the state. NULL: out of memory. */
struct join *join_new(void);

/* Send the first request. The join ends with node_set_up, or with a failed member. */
void join_start(struct node *n);

/* Is this member still joining? */
bool join_active(const struct node *n);

/* Has this process joined in the place of a member that had its address? */
bool join_has_replaced(const struct node *n);

/* While it is: repeat the request, check the deadlines, and finish once it has caught up. A voter does not
 * finish while `is_held_back`, unless nothing moves any more. */
void join_tick(struct node *n, bool is_held_back);

/* When the leader added this member, by node_now. 0: it has not. */
uint64_t join_added_ms(const struct node *n);

/* The member has waited so long, for this reason. Log that now and then, and fail the member at its time limit. */
void join_wait(struct node *n, uint64_t waited_ms, const char *reason);

/* RPC_JOIN_REPLY has arrived. */
void join_reply_received(struct node *n, const struct note *note);

/* The leader has refused to send pages. Keep its reason for the error message, in case the join stalls. */
void join_told(struct node *n, const struct note *note);

/* If this member joined as a voter and is still a standby, ask for the promotion. That goes on after a restart. */
void join_promote_tick(struct node *n);

/* The leader's reply to that request has arrived. */
void join_promote_answered(struct node *n, const struct note *note);

#endif
