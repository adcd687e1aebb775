/* The private state of submit.c. Only that file and its tests include this. */
#ifndef DUST_RAFT_REPLICATION_SUBMIT_IMPL_H
#define DUST_RAFT_REPLICATION_SUBMIT_IMPL_H

#include "raft/core/jobs.h"
#include "raft/replication/logged_chunks.h"
#include "raft/replication/submit.h"

/* A transaction of this member. It is allocated together with its `struct commit`. */
struct inflight {
    struct job job;
    struct replica *replica;
    struct inflight *next;
    struct sealed *sealed; /* its encoded log entries */
    struct vid id, parent;
    uint64_t seq;
    uint64_t after;      /* the index that was applied when it was made */
    uint64_t begun_us;   /* when it was submitted */
    raft_index index;    /* once it is applied: that of its entry, or a later one, */
    uint64_t applied_ms; /* and the time */
    bool has_waited;     /* for the holders of read leases */
    struct commit *commit;
    uint32_t sent, applied; /* numbers of chunks */
    bool is_foreign;        /* no writer here waits for it */
    struct logged_chunks logged;
};

struct submit {
    /* In both lists, the last pointer is valid only if there is a first. */
    struct inflight *first, *last;         /* in flight, in the order of staging */
    struct inflight *agreed, *last_agreed; /* applied, but their writers have not been woken yet */
    _Atomic unsigned count;                /* submitted and not yet answered */
    uint64_t sent_at_ms;                   /* when a chunk was last sent or applied */
    uint32_t resend_ms;                    /* resend this long after that; doubles until something is applied */
    uint64_t lost_seq, lost_ms;            /* the last transaction that was resent because it was lost, and when */
    uint64_t again_ms;                     /* when a large transaction was last resent because a chunk was refused */
    struct vid fenced;                     /* the leader has refused it for good, because its named lock was lost */
    uint64_t fenced_index;                 /* by this index; 0: none was refused so */
    unsigned repeated;                     /* chunks sent in this tick that had been applied before */
};

#endif
