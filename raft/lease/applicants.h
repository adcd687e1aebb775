/* applicants - the leader's queue of members that want the write lease. Event loop thread only. */
#ifndef DUST_RAFT_LEASE_APPLICANTS_H
#define DUST_RAFT_LEASE_APPLICANTS_H

#include "raft/core/state.h"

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
    uint64_t turn_ms;    /* when its last turn ended */
    uint64_t penalty_ms; /* it could not take up a grant, so the others come first until this time */
};

/* The member's record, new if it has none yet. NULL: the table is full. */
struct applicant *applicant_of(struct replica *r, raft_id id);

/* Only a member that can still be heard is worth a grant. */
bool applicant_alive(const struct node *n, const struct applicant *a);

/* Who gets the lease next. After recovery, a member with transactions in flight. Otherwise the first in the queue, or
 * else the leader itself. */
raft_id applicants_next(const struct replica *r);

/* Does a member want the lease for which the holder has to give it up at the end of its time slice? */
bool applicants_waiting(struct replica *r);

/* Does a member want it for which an idle holder has to give it up at once? One that lately failed to take up a grant
 * does not count. */
bool applicants_contend(const struct replica *r);

/* Is its disk about as quick as the leader's? */
bool applicant_is_quick(const struct node *n, const struct applicant *a);

#endif
