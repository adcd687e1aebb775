/* The private state of read_index.c. Only that file and its tests include this. */
#ifndef DUST_RAFT_REPLICATION_READ_INDEX_IMPL_H
#define DUST_RAFT_REPLICATION_READ_INDEX_IMPL_H

#include "raft/core/forward.h"
#include "raft/core/state.h"
#include "raft/replication/read_index.h"

struct requesters {
    struct requester *items;
    unsigned n, capacity;
};

struct read_index {
    struct requesters waiting;  /* for the next round */
    struct requesters in_round; /* empty: no round is running */
    uint64_t round;             /* the number of the running round, or of the last one */
    raft_term term;             /* the term in which this member leads the round; 0: it asked the leader */
    raft_index index;           /* if it leads the round: early_commit_bound when the round began */
    raft_id confirmed[MAX_MEMBERS];
    unsigned n_confirmed;
    uint64_t sent_ms; /* when the round's messages were last sent */

    /* Freshness, by clock_boot_ms(). */
    _Atomic uint64_t fresh_ms; /* everything committed at this time is applied; 0: not known. Any thread reads it */
    uint64_t reported_ms;      /* becomes fresh_ms once reported_commit is applied; 0: no report is pending */
    raft_index reported_commit;
    raft_term reported_term;
};

#endif
