/* features - finds out whether every member runs a release that supports a feature. See features.c. Event loop only. */
#ifndef DUST_RAFT_MEMBERSHIP_FEATURES_H
#define DUST_RAFT_MEMBERSHIP_FEATURES_H

#include <raft.h>
#include <stdbool.h>
#include <stdint.h>

struct node;

/* On the leader: a member has said whether it supports any page size. */
void features_member_reported(struct node *n, raft_id id, bool any_page_size);

/* On the leader: works out what all members support, and tells this member's connections. Returns whether they all
 * support any page size. */
bool features_update(struct node *n);

/* On the leader: can a process that does not support any page size still join? */
bool features_allow_older_member(struct node *n);

#endif
