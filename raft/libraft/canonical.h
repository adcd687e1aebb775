/* canonical - the accessors of api.h for Canonical's libraft 0.15, whose structures are public. */
#ifndef DUST_RAFT_LIBRAFT_CANONICAL_H
#define DUST_RAFT_LIBRAFT_CANONICAL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <raft.h>

#ifndef RAFT_VERSION_NUMBER

typedef int (*libraft_async_work_fn)(struct raft_io *io, struct raft_io_async_work *req, raft_io_async_work_cb cb);

static inline void libraft_set_async_work(struct raft_io *io, libraft_async_work_fn run)
{
    io->async_work = run;
}

static inline raft_tribool libraft_pre_vote(const struct raft_request_vote_result *result)
{
    return result->pre_vote;
}

static inline void libraft_set_pre_vote(struct raft_request_vote_result *result, raft_tribool pre_vote)
{
    result->pre_vote = pre_vote;
}

static inline struct raft_log *libraft_log(const struct raft *r)
{
    return (struct raft_log *)&r->log;
}

static inline bool libraft_taking_snapshot(const struct raft *r)
{
    return r->snapshot.pending.term != 0 || r->snapshot.put.data != NULL;
}

static inline bool libraft_heard_recently(const struct raft *r, unsigned i)
{
    return r->leader_state.progress[i].recent_recv;
}

static inline void libraft_unbatch(struct raft *r)
{
    struct raft_log *l = &r->log;

    for (size_t i = l->front; i != l->back; i = (i + 1) % l->size) {
        l->entries[i].batch = NULL;
    }
}

#endif
#endif
