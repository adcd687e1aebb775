/* What bootstrap.c and bootstrap_wait.c share. */
#ifndef DUST_RAFT_MEMBERSHIP_BOOTSTRAP_IMPL_H
#define DUST_RAFT_MEMBERSHIP_BOOTSTRAP_IMPL_H

#include "raft/identity/bootstrap_file.h"
#include "raft/membership/contacts.h"

struct bootstrap {
    bool loaded;
    bool has_file;
    struct bootstrap_file file; /* as it is on disk */
    struct contacts contacts;
    uint64_t probed_ms;
    uint64_t promise_round; /* replies to probes up to this round may be older than the promise */

    /* Before the member has a cluster; bootstrap.c. */
    bool able;
    uint64_t ballot;
    bool chosen;        /* it is the founder, and is about to be stopped and started as such */
    uint64_t refuse_ms; /* when it fails with `refusal`; 0: it does not */
    struct err refusal;
    bool turned_away; /* it has a database and has found a cluster, to which another probe might add it */

    /* While its cluster forms; bootstrap_wait.c. */
    uint64_t moved_ms, moved_bytes; /* when pages were last on their way, and the traffic up to then */
};

/* Does this reply show that the member to which the promise was made no longer needs it? */
bool bootstrap_is_released(const struct bootstrap *b, const struct contact *k);

/* For a member with `node.forming` and an id: end that state, give the cluster up, or go on waiting. */
void bootstrap_wait_tick(struct node *n);

#endif
