/* single_member - keep track of whether this is a single-member cluster.
 *
 * Programs may delete, copy or replace the closed database of such a cluster as they would a plain file
 * (ext/member/replaced.c). That has to be known without starting the member, so it is recorded twice: in the `member`
 * file, and in the header marker, which a copy takes along. Event loop thread only. */
#ifndef DUST_RAFT_HEALTH_SINGLE_MEMBER_H
#define DUST_RAFT_HEALTH_SINGLE_MEMBER_H

struct node;

/* Allocate the state. NULL: out of memory. */
struct single_member *single_member_new(void);

/* Compare the records with the configuration. The `member` file is rewritten at once, or a second later if that fails;
 * the next checkpoint rewrites the marker. Call before the event loop sleeps. */
void single_member_poll(struct node *n);

#endif
