/* The private state of submit.c. Only that file and its tests include this. */
#ifndef DUST_RAFT_REPLICATION_SUBMIT_IMPL_H
#define DUST_RAFT_REPLICATION_SUBMIT_IMPL_H

#include "raft/core/jobs.h"
#include "raft/replication/submit.h"

#define PROPOSED_MAX 256 /* how many proposed transactions a leader remembers; a power of two */

/* A transaction of this member. It is allocated together with its `struct commit`. */
struct inflight {
    struct job job;
    struct inflight *next;
    struct sealed *sealed; /* its encoded log entries */
    struct vid id, parent;
    uint64_t seq;
    uint64_t after;    /* the index that was applied when it was made */
    uint64_t begun_us; /* when it was submitted */
    struct commit *commit;
    uint32_t sent, applied; /* numbers of chunks */
};

struct submit {
    /* On the member that wrote the transactions. In both lists, the last pointer is valid only if there is a first. */
    struct inflight *first, *last;         /* in flight, in the order of staging */
    struct inflight *agreed, *last_agreed; /* applied, but their writers have not been woken yet */
    _Atomic unsigned count;                /* submitted and not yet answered */
    uint64_t sent_at_ms;                   /* when a chunk was last sent or applied */
    uint32_t resend_ms;                    /* resend this long after that; doubles until something is applied */
    uint64_t lost_seq, lost_ms;            /* the last transaction that was resent because it was lost, and when */
    uint64_t again_ms;                     /* when a large transaction was last resent because a chunk was refused */
    unsigned repeated;                     /* chunks sent in this tick that had been applied before */

    /* On the leader. */
    bool ready;                        /* every entry of earlier terms is applied */
    raft_term barrier_term;            /* the term in which the barrier was proposed; 0: none was */
    struct log_position elected_after; /* see submit_elected_after */
    struct vid tail;                   /* the last transaction proposed */
    struct vid proposed[PROPOSED_MAX]; /* a ring of the most recent ones */
    unsigned n_proposed;
    struct vid stream;         /* the transaction whose chunks are being proposed */
    uint32_t stream_next;      /* its next chunk; 0: there is no such transaction */
    uint64_t stream_ms;        /* when its first chunk was accepted */
    uint64_t taken_ms;         /* when a chunk was last accepted */
    struct raft_buffer *batch; /* entries collected for the next proposal */
    unsigned n_batch, room;    /* used and allocated elements of `batch` */
    size_t batch_bytes;
    uint64_t proposed_tick; /* when the last batch was proposed */
};

#endif
