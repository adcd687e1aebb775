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

static inline void libraft_note_heard(struct raft *r, unsigned i)
{
    r->leader_state.progress[i].recent_recv = true;
}

static inline void libraft_unbatch(struct raft *r)
{
    struct raft_log *l = &r->log;

    for (size_t i = l->front; i != l->back; i = (i + 1) % l->size) {
        if (l->entries[i].batch == l->entries[i].buf.base) {
            l->entries[i].batch = NULL;
        }
    }
}

/* libraft frees an entry's batch, if it has one, instead of its data. It gives none to the entries that it adds. */
static inline bool libraft_is_moved(const struct raft_entry *entry)
{
    return entry->batch != NULL;
}

/* A request has its own copy of the entry, and frees the data through that if it is the last to let go. */
static inline bool libraft_may_move(const struct raft *r, raft_index index)
{
    const struct raft_entry_ref *ref = &r->log.refs[(index - 1) % r->log.refs_size];

    return ref->index == index && ref->count == 1 && ref->next == NULL;
}

static inline bool libraft_counts_entry(const struct raft *r, raft_index index, raft_term term)
{
    const struct raft_entry_ref *ref = r->log.refs != NULL ? &r->log.refs[(index - 1) % r->log.refs_size] : NULL;

    while (ref != NULL && (ref->count == 0 || ref->index != index || ref->term != term)) {
        ref = ref->next;
    }
    return ref != NULL;
}

static inline bool libraft_move(struct raft_entry *entry, void *copy)
{
    void *token = raft_malloc(1);

    if (token == NULL) {
        return false;
    }
    raft_free(entry->buf.base);
    entry->buf.base = copy;
    entry->batch = token;
    return true;
}

/* libraft would search the whole log for each token that it frees. An entry without data costs it nothing. */
static inline void libraft_before_compaction(struct raft *r)
{
    struct raft_log *l = &r->log;
    raft_index index = l->offset + 1;

    for (size_t i = l->front; i != l->back; i = (i + 1) % l->size, index++) {
        if (index + r->snapshot.trailing > r->snapshot.pending.index) {
            break;
        }
        if (libraft_is_moved(&l->entries[i]) && libraft_may_move(r, index)) {
            raft_free(l->entries[i].batch);
            l->entries[i].batch = l->entries[i].buf.base = NULL;
        }
    }
}

#endif
#endif
