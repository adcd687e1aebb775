/* The private state of proposer.c. Only that file and its tests include this. */
#ifndef DUST_RAFT_REPLICATION_PROPOSER_IMPL_H
#define DUST_RAFT_REPLICATION_PROPOSER_IMPL_H

#include "raft/replication/proposer.h"
#include "vfs/format/lock_table.h"

#define PROPOSED_MAX 256 /* how many proposed transactions a leader remembers; a power of two */

/* What the leader has accepted for one database. */
struct sequence {
    struct sequence *next;
    uint64_t database;
    bool is_held; /* by a replica */

    struct vid tail;                   /* the last transaction proposed */
    struct vid proposed[PROPOSED_MAX]; /* a ring of the most recent ones */
    unsigned n_proposed;
    struct vid stream;                    /* the transaction whose chunks are being proposed */
    uint32_t stream_next;                 /* its next chunk; 0: there is no such transaction */
    uint64_t stream_ms;                   /* when its first chunk was accepted */
    uint64_t stream_token;                /* of the named lock that it was written under */
    struct connection_tokens stream_more; /* … and of the others */
    uint64_t taken_ms;                    /* when a chunk was last accepted */

    struct vid fenced; /* the last transaction that was refused because its named lock is lost */
};

struct proposer {
    struct sequence *sequences;
    bool ready;                        /* every entry of earlier terms is applied */
    raft_term barrier_term;            /* the term in which the barrier was proposed; 0: none was */
    struct log_position elected_after; /* see proposer_elected_after */
    struct raft_buffer *batch;         /* entries collected for the next proposal */
    unsigned n_batch, room;            /* used and allocated elements of `batch` */
    size_t batch_bytes;
    uint64_t proposed_tick; /* when the last batch was proposed */
};

#endif
