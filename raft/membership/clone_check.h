/* clone_check - is the sender of a message the member that it claims to be, or a clone of it?
 *
 * A clone is a duplicated or restored data directory. identity/starts.h has the rules and what they cannot detect; this
 * part applies them to messages and keeps the `member` file up to date. Event loop thread only. */
#ifndef DUST_RAFT_MEMBERSHIP_CLONE_CHECK_H
#define DUST_RAFT_MEMBERSHIP_CLONE_CHECK_H

#include <stdbool.h>

#include "raft/net/roster.h"
#include "raft/net/wire.h"

struct node;

/* Check the sender of a message. False: it is a clone or a former incarnation, and has been told which incarnation is
 * known; drop the message. */
bool clone_check_sender(struct node *n, const struct wire_head *h);

/* Check and remember the incarnations that the leader's status heartbeat lists. */
void clone_check_roster(struct node *n, const struct roster *r);

/* RPC_CLONE_DETECTED has arrived: stop for good if it means this incarnation. */
void clone_check_received(struct node *n, const struct wire_head *from, const struct note *note);

/* This data directory is a clone. Fail the member, and record that it must not be started again. */
void clone_check_refuse_self(struct node *n, const struct err *why);

#endif
