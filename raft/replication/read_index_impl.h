/* The private state of read_index.c. Only that file and its tests include this. */
#ifndef DUST_RAFT_REPLICATION_READ_INDEX_IMPL_H
#define DUST_RAFT_REPLICATION_READ_INDEX_IMPL_H

#include "raft/core/forward.h"
#include "raft/core/state.h"
#include "raft/replication/read_index.h"

struct reader {
    struct requester who;
    bool is_lease;     /* see read_index_confirm_lease */
    raft_term term;    /* another member: the term that it was in when it asked; 0: it has not said */
    uint64_t grant;    /* a call: the grant of the write lock to pass on; 0: none */
    uint64_t database; /* the id of the replica with that write lock */
    uint64_t round;    /* once it is in one */
    raft_index index;  /* if this member leads that round: early_commit_bound when it began */
};

struct readers {
    struct reader *items;
    unsigned n, capacity;
};

struct read_index {
    struct readers waiting;  /* for the next round */
    struct readers in_round; /* oldest first; empty: no round is running */
    uint64_t round;          /* the number of the newest round */
    raft_term term;          /* the term in which this member leads the running rounds; 0: it asked the leader */
    struct {
        raft_id id;
        uint64_t round; /* the newest that it has confirmed */
    } confirmed[MAX_MEMBERS];
    unsigned n_confirmed;
    uint64_t sent_ms; /* when the round's messages were last sent */

    _Atomic bool is_compared; /* see read_index_compared. Any thread reads it */

    /* Freshness, by clock_boot_ms(). */
    _Atomic uint64_t fresh_ms; /* everything committed at this time is applied; 0: not known. Any thread reads it */
    uint64_t reported_ms;      /* becomes fresh_ms once reported_commit is applied; 0: no report is pending */
    raft_index reported_commit;
    raft_term reported_term;
};

#endif
