/* divergence - decide by majority which member stops when histories differ. Event loop thread only. */
#ifndef DUST_RAFT_MEMBERSHIP_DIVERGENCE_H
#define DUST_RAFT_MEMBERSHIP_DIVERGENCE_H

#include <raft.h>

#include "vfs/format/vid.h"

struct node;

/* A member's version after it has applied the log up to `index`. Index 0: not known. */
struct history_point {
    raft_index index;
    struct vid version;
};

/* Allocates the state. NULL: out of memory. */
struct divergence *divergence_new(void);

/* This member's newest point, which it reports to the leader. */
struct history_point divergence_own(const struct node *n);

/* On the leader: a member has reported its newest point. Fails the leader if a majority has another history. */
void divergence_reported(struct node *n, raft_id from, const struct history_point *theirs);

/* On the leader: the newest point of its history that a majority of the voters has too. */
struct history_point divergence_confirmed(const struct node *n);

/* On any member: the leader has sent its confirmed point. Fails this member if its own version differs. */
void divergence_check(struct node *n, const struct history_point *confirmed);

/* On any member: a leader that is ready has sent its confirmed point and its commit index; more entries have been
 * applied. These make the first comparison after a start, which reads wait for. */
void divergence_offered(struct node *n, const struct history_point *confirmed, raft_index commit);
void divergence_applied(struct node *n);

/* The leader or the term has changed: forget all reports. */
void divergence_reset(struct node *n);

#endif
