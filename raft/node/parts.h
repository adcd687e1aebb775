/* parts - allocate a node with all its parts, and connect them. */
#ifndef DUST_RAFT_NODE_PARTS_H
#define DUST_RAFT_NODE_PARTS_H

#include "raft/core/state.h"

/* A node without a thread, an event loop or a libraft instance. Every part's state is allocated here, so that none of
 * that can fail later, during a commit. NULL: out of memory. */
struct node *parts_create(struct database *db);

/* Free the node and what its parts hold. Its thread, if it had one, must have ended. NULL is fine. */
void parts_destroy(struct node *n);

/* Answer every transaction, change, request and read that is waiting. Transactions get DUST_UNKNOWN with
 * transaction_text, unless that is NULL: then they stay in flight. The others get `code` and `text`. */
void parts_fail_waiters(struct node *n, const char *transaction_text, int code, const char *text);

/* The Raft state, the term or the leader has changed. */
void parts_leader_changed(struct node *n);

#endif
