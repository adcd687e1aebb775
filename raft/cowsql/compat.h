/* compat - the interface of Canonical's libraft 0.15, on top of cowsql's raft 0.22.
 *
 * cowsql's raft has a state machine without any I/O, raft_step(), and an emulation of the old interface. dust cannot
 * use that emulation: it proposes one entry at a time, copies every entry, writes snapshots on the event loop, and
 * hides the log. The files of this folder drive raft_step() instead, and are built only with that library. The macros
 * at the end direct the old function names to them. driver.c describes the states and invariants.
 *
 * The rest of dust includes this header through raft/libraft/api.h. */
#ifndef DUST_RAFT_COWSQL_COMPAT_H
#define DUST_RAFT_COWSQL_COMPAT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <raft.h>

#define RAFT_IO_APPEND_ENTRIES RAFT_APPEND_ENTRIES
#define RAFT_IO_APPEND_ENTRIES_RESULT RAFT_APPEND_ENTRIES_RESULT
#define RAFT_IO_REQUEST_VOTE RAFT_REQUEST_VOTE
#define RAFT_IO_REQUEST_VOTE_RESULT RAFT_REQUEST_VOTE_RESULT
#define RAFT_IO_INSTALL_SNAPSHOT RAFT_INSTALL_SNAPSHOT
#define RAFT_IO_TIMEOUT_NOW RAFT_TIMEOUT_NOW

/* The log in memory. It belongs to dust (entries.h); the library knows only the terms of the entries. */
struct raft_log {
    struct raft_entry *entries; /* a ring with the entries offset + 1, offset + 2, ... */
    size_t size;
    size_t front, back;
    raft_index offset;
    struct {
        raft_index last_index;
        raft_term last_term;
    } snapshot;
};

/* What the leader knows about one server. The library keeps this layout private, so progress_layout_matches() compares
 * it with the library that is actually loaded before a member starts. */
struct raft_progress {
    unsigned short state;
    unsigned short catch_up;
    unsigned short unused[2];
    raft_index next_index;
    raft_index match_index;
    raft_time last_send;
    raft_time last_recv; /* PROGRESS_NEVER before the first answer */
    raft_index snapshot_index;
    raft_time snapshot_last_send;
};

#define PROGRESS_NEVER (~(raft_time)0)

/* Work for another thread, with a callback on the event loop. */
struct raft_io_async_work;
typedef void (*raft_io_async_work_cb)(struct raft_io_async_work *req, int status);
struct raft_io_async_work {
    void *data;
    int (*work)(struct raft_io_async_work *req);
};
typedef int (*libraft_async_work_fn)(struct raft_io *io, struct raft_io_async_work *req, raft_io_async_work_cb cb);

/* struct raft_io has no member for that. Only raft_recover() would call `recover`, and dust never uses it. */
static inline void libraft_set_async_work(struct raft_io *io, libraft_async_work_fn run)
{
    io->recover = (int (*)(struct raft_io *, const struct raft_configuration *))(void (*)(void))run;
}

static inline int libraft_async_work(struct raft_io *io, struct raft_io_async_work *req, raft_io_async_work_cb cb)
{
    return ((libraft_async_work_fn)(void (*)(void))io->recover)(io, req, cb);
}

typedef enum { raft_tribool_unknown, raft_tribool_true, raft_tribool_false } raft_tribool;

/* The library trusts `pre_vote` from version 2 of the message on. */
static inline raft_tribool libraft_pre_vote(const struct raft_request_vote_result *result)
{
    return result->version < 2 ? raft_tribool_unknown : result->pre_vote ? raft_tribool_true : raft_tribool_false;
}

static inline void libraft_set_pre_vote(struct raft_request_vote_result *result, raft_tribool pre_vote)
{
    result->version = pre_vote == raft_tribool_unknown ? 1 : 2;
    result->pre_vote = pre_vote == raft_tribool_true;
}

static inline struct raft_log *libraft_log(const struct raft *r)
{
    static struct raft_log empty; /* of an instance that is not open; never written */

    return r->legacy.log != NULL ? r->legacy.log : &empty;
}

static inline bool libraft_taking_snapshot(const struct raft *r)
{
    return r->legacy.snapshot_taking || r->snapshot.installing;
}

static inline bool libraft_heard_recently(const struct raft *r, unsigned i)
{
    raft_time heard = r->leader_state.progress[i].last_recv;

    return heard != PROGRESS_NEVER && heard >= r->election_timer_start;
}

static inline void libraft_note_heard(struct raft *r, unsigned i)
{
    r->leader_state.progress[i].last_recv = r->io->time(r->io);
}

/* Letting go of a batch takes constant time here, so loaded entries can stay as they are. */
static inline void libraft_unbatch(struct raft *r)
{
    (void)r;
}

/* The driver counts references by an entry's data, not by its index and term (entries.h). */
static inline bool libraft_counts_entry(const struct raft *r, raft_index index, raft_term term)
{
    (void)r;
    (void)index;
    (void)term;
    return false;
}

/* A request keeps the original data alive by itself (entries.h). */
static inline bool libraft_may_move(const struct raft *r, raft_index index)
{
    (void)r;
    (void)index;
    return true;
}

static inline void libraft_before_compaction(struct raft *r)
{
    (void)r;
}

bool libraft_is_moved(const struct raft_entry *entry);
bool libraft_move(struct raft_entry *entry, void *copy);

int cowsql_init(struct raft *r, struct raft_io *io, struct raft_fsm *fsm, raft_id id, const char *address);
int cowsql_start(struct raft *r);
void cowsql_close(struct raft *r, raft_close_cb cb);
void cowsql_leader(struct raft *r, raft_id *id, const char **address);
int cowsql_apply(struct raft *r, struct raft_apply *req, const struct raft_buffer bufs[], unsigned n, raft_apply_cb cb);
int cowsql_barrier(struct raft *r, struct raft_barrier *req, raft_barrier_cb cb);
int cowsql_add(struct raft *r, struct raft_change *req, raft_id id, const char *address, raft_change_cb cb);
int cowsql_assign(struct raft *r, struct raft_change *req, raft_id id, int role, raft_change_cb cb);
int cowsql_remove(struct raft *r, struct raft_change *req, raft_id id, raft_change_cb cb);
int cowsql_transfer(struct raft *r, struct raft_transfer *req, raft_id id, raft_transfer_cb cb);

/* These macros take arguments, so they leave the names of structures alone, and (raft_init)(...) is the library's. */
#define raft_init(...) cowsql_init(__VA_ARGS__)
#define raft_start(...) cowsql_start(__VA_ARGS__)
#define raft_close(...) cowsql_close(__VA_ARGS__)
#define raft_leader(...) cowsql_leader(__VA_ARGS__)
#define raft_apply(...) cowsql_apply(__VA_ARGS__)
#define raft_barrier(...) cowsql_barrier(__VA_ARGS__)
#define raft_add(...) cowsql_add(__VA_ARGS__)
#define raft_assign(...) cowsql_assign(__VA_ARGS__)
#define raft_remove(...) cowsql_remove(__VA_ARGS__)
#define raft_transfer(...) cowsql_transfer(__VA_ARGS__)

#endif
