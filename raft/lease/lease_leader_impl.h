/* The private state of lease_leader.c. Only that file, applicants.c and their tests include this. */
#ifndef DUST_RAFT_LEASE_LEASE_LEADER_IMPL_H
#define DUST_RAFT_LEASE_LEASE_LEADER_IMPL_H

#include "raft/core/state.h"
#include "raft/lease/applicants.h"
#include "raft/lease/lease_leader.h"

#define SLICE_MS 20u           /* how long a busy member keeps the lease while another wants it */
#define SLICE_CONTENDED_MS 50u /* the same, if every member that wants it has many writers */
#define SOLE_WRITER_GRANTS 3u  /* a member that gets the lease so often while no other writes keeps it the next time */

/* The holder is replica.lease_holder. */
struct lease_leader {
    uint64_t grant;      /* the number of the last grant; its upper half is at least the term */
    uint64_t granted_ms; /* when the holder's time slice began */
    uint64_t revoked_ms; /* when the lease was revoked, and later when it was released */
    bool taken;          /* the holder has said that it holds the lease */
    bool shared;         /* the holder is to release it whenever it is idle */
    bool awaited;        /* … and not to wait for its commits */
    bool revoked;
    bool released;              /* the holder has released it */
    struct vid released_head;   /* the last transaction that it staged before that */
    uint64_t recovery_until_ms; /* the deadline of lease recovery; 0: recovery is over */
    uint64_t waiting_writers;   /* this database's share of node.waiting_writers */
    uint64_t ticked_ms;
    uint64_t reminded_ms;     /* when an added database's state was last repeated */
    uint64_t quick_writer_ms; /* when a member with a quick disk last wrote or asked to */
    uint64_t last_position;
    struct vid granted_tail; /* the last transaction proposed before the last grant */
    raft_id last_writer;     /* the last member that asked for the lease and got it, or wrote; 0: none in this term */
    unsigned repeats;        /* how many more grants it has had since another member was the last writer */
    struct applicant applicants[MAX_MEMBERS];
};

#endif
