/* The private state of lease_leader.c. Only that file and its tests include this. */
#ifndef DUST_RAFT_LEASE_LEASE_LEADER_IMPL_H
#define DUST_RAFT_LEASE_LEASE_LEADER_IMPL_H

#include "raft/core/state.h"
#include "raft/lease/lease_leader.h"

#define SLICE_MS 20u           /* how long a member keeps the lease while another wants it */
#define SLICE_CONTENDED_MS 50u /* the same, if every member that wants it has many writers */

/* What the leader knows of one member, mostly from its last lease request. */
struct applicant {
    raft_id id;
    bool reported; /* it has sent a request in this term */
    bool wants;    /* writers are waiting there */
    bool many_writers;
    uint64_t position;  /* in the queue for the lease; lower comes first */
    unsigned waiting;   /* its connections that wait for the write lock */
    unsigned in_flight; /* transactions */
    uint64_t held;      /* the grant that it says it holds */
    uint64_t last_held; /* the last grant that it held, in any term */
    uint64_t heard_ms;
    uint64_t clock_ms;   /* its own clock, to be echoed back */
    uint64_t echo_ms;    /* it was in this term after the leader's clock showed this; 0: not known */
    uint64_t penalty_ms; /* it could not take up a grant, so the others come first until this time */
};

/* The holder is node.lease_holder. */
struct lease_leader {
    uint64_t grant;      /* the number of the last grant; its upper half is at least the term */
    uint64_t granted_ms; /* when the holder's time slice began */
    uint64_t revoked_ms; /* when the lease was revoked, and later when it was released */
    bool taken;          /* the holder has said that it holds the lease */
    bool revoked;
    bool released;              /* the holder has released it */
    struct vid released_head;   /* the last transaction that it staged before that */
    uint64_t recovery_until_ms; /* the deadline of lease recovery; 0: recovery is over */
    uint64_t heartbeat_ms;      /* when the last status heartbeat left */
    uint64_t ticked_ms;
    uint64_t last_position;
    struct applicant applicants[MAX_MEMBERS];
};

#endif
