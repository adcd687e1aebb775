/* raft_io: the storage underneath (storage.h), our peers for every message (dispatch.c, replicate.c), and the guard in between.
 *
 * What the guard must see passes here: sends, receipts, ticks, appends, snapshots, term and vote.
 *
 * A request that the guard withholds (the member is dead), or that was under way, is given back to libraft as cancelled
 * when the instance is closed, newest first: see guard.h. libraft hears that it is closed when the loop has ended
 * (io_close_done). */
#include "raft/replication/io.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "raft/core/jobs.h"
#include "raft/core/state.h"
#include "raft/identity/root.h"
#include "raft/replication/catalog.h"
#include "raft/replication/large_commit.h"
#include "raft/replication/log_start.h"
#include "raft/replication/proposer.h"
#include "raft/replication/replicate.h"
#include "raft/storage/servers.h"
#include "raft/storage/storage.h"
#include "raft/util/codes.h"
#include "raft/util/smallfile.h"
#include "vfs/util/clock.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/ownership.h"

#define RESERVED 16u
#define HERE_BYTES ((size_t)128 << 10) /* the loop itself writes no more than that (log_write) */
#define VOTE_FLUSH_MAX_MS 5000u
#define STUCK_TICKS (10000u / TICK_MS)

struct append_req {
    struct storage_append storage;
    struct raft_io_append *theirs;
    raft_io_append_cb cb;
    struct node *node;
    const struct raft_entry *entries; /* libraft's, until the callback */
    unsigned n_entries;
    raft_index last_index; /* of these */
    raft_term last_term;
    uint64_t begun; /* n->ticks */
    uint64_t begun_us, bytes;
    struct append_req *older;   /* the next one not given back */
    struct append_req *delayed; /* the next one to be written */
};

struct put_req {
    struct raft_io_snapshot_put req;
    struct raft_io_snapshot_put *theirs;
    raft_io_snapshot_put_cb cb;
    struct node *node;
    raft_index installs; /* it takes the place of the log, up to here; 0: it does not */
};

/* libraft does not survive that an append cannot be begun. So there is memory for as many as follow each other while
 * there is none to be had; and for the one snapshot_put that may be under way. */
struct reserve {
    struct append_req appends[RESERVED];
    bool used[RESERVED];
    struct put_req put;
};

struct io {
    struct raft_io raft_io; /* first, for io_node */
    struct node *node;
    raft_io_tick_cb tick;
    raft_io_recv_cb recv;
    raft_io_close_cb closed; /* libraft's; called once, after the event loop has ended */
    int (*start)(struct raft_io *, unsigned, raft_io_tick_cb, raft_io_recv_cb); /* the storage's */
    struct err load_err;
    raft_index cut_index;                       /* leave out the log from here on when it is loaded; 0: keep all */
    struct append_req *appends;                 /* not yet returned to libraft, newest first */
    struct append_req *delayed, **delayed_tail; /* to be written by io_write, oldest first */
    struct reserve *reserve;
    struct put_req *kept_put; /* a snapshot request to cancel when the instance closes */
    int write_code;
    bool is_log_protected; /* by protect_log */
    uint64_t term_write_ms;     /* how long the last write of the term or the vote took */
    uint64_t allowance_ms;      /* for each step of an election; 0 unless that write was slow */
    uint64_t campaign_after_ms; /* until there is a leader, libraft gets no tick before this */
};

static struct append_req *append_req_new(struct node *n)
{
    struct append_req *a = calloc(1, sizeof *a);

    for (unsigned i = 0; a == NULL && i < RESERVED; i++) {
        if (!n->io->reserve->used[i]) {
            n->io->reserve->used[i] = true;
            a = &n->io->reserve->appends[i];
            memset(a, 0, sizeof *a);
        }
    }
    return a;
}

static void append_req_free(struct node *n, struct append_req *a)
{
    for (unsigned i = 0; i < RESERVED; i++) {
        if (a == &n->io->reserve->appends[i]) {
            n->io->reserve->used[i] = false;
            return;
        }
    }
    free(a);
}

static struct node *io_node(struct raft_io *raft_io)
{
    return ((struct io *)raft_io)->node;
}

static void deliver(void *ctx, struct raft_message *m)
{
    struct node *n = ctx;

    n->io->recv(&n->io->raft_io, m);
}

/* A new leader guesses where a follower's log ends (Raft, section 5.3), and libraft makes one guess a heartbeat or two, while
 * all writers wait. Under load the first one is wrong as a rule; so the next is due at once. libraft makes it only if this
 * rejection is of the last one, and further back: that comes to an end. */
static void probe_again(struct node *n, struct raft_message *m)
{
    raft_id id = m->server_id;
    raft_time before = inside_set_last_probe(&n->raft, id, 0);

    guard_recv(&n->guard, m, deliver, n);
    if (inside_probing(&n->raft, id)) {
        inside_set_last_probe(&n->raft, id, before);
    }
}

void io_deliver(struct node *n, struct raft_message *m)
{
    if (m->type == RAFT_IO_APPEND_ENTRIES_RESULT && m->append_entries_result.rejected != 0 && !proposer_ready(n) &&
        inside_probing(&n->raft, m->server_id)) {
        probe_again(n, m);
        return;
    }
    guard_recv(&n->guard, m, deliver, n);
}

/* ---- disk ---- */

static void on_tick(struct raft_io *raft_io)
{
    struct node *n = io_node(raft_io);

    guard_release(&n->guard, deliver, n);
    /* The guard holds the followers' answers back until a new leader has stored an entry. That is not their silence. */
    if (n->guard.n_held != 0 && node_is_leader(n) && node_now(n) - n->changed_ms < n->io->allowance_ms) {
        n->raft.election_timer_start = node_now(n);
    }
    if (large_commit_excuses_silence(n)) {
        n->raft.election_timer_start = node_now(n);
    }
    if (node_is_leader(n) || (n->leader_ready && node_is_led(n))) {
        n->io->campaign_after_ms = 0;
    }
    if (node_now(n) >= n->io->campaign_after_ms && guard_tick(&n->guard)) {
        n->io->tick(raft_io);
    }
}

void io_elapse(struct node *n)
{
    on_tick(&n->io->raft_io);
}

/* To whatever says that something here is damaged: what its owner can do. A recovery gives its own advice. */
static int damaged(const struct node *n, int rv, struct err *e)
{
    if (rv == DUST_CORRUPT) {
        err_add(e, ". The files were modified outside dust, or the disk corrupted them%s",
            n->opt.salvage != SALVAGE_NOT
                ? ""
                : ". If the rest of the cluster is healthy, run dust_remove(id) on another member, delete this "
                  "database and its state directory, and join again; otherwise use dust_recover(src, dest)");
    }
    return rv;
}

static int io_start(struct raft_io *raft_io, unsigned ms, raft_io_tick_cb tick, raft_io_recv_cb recv)
{
    struct node *n = io_node(raft_io);
    int rv;

    n->io->tick = tick;
    n->io->recv = recv;
    rv = n->io->start(raft_io, ms, on_tick, recv);
    if (rv != 0) { /* libraft does not say why */
        err_set(&n->io->load_err, code_of_raft(rv), "%s",
            raft_io->errmsg[0] != '\0' ? raft_io->errmsg : "cannot write to the log");
        damaged(n, n->io->load_err.code, &n->io->load_err);
    }
    return rv;
}

static void count_append(struct node *n, const struct append_req *a, int status, uint64_t took_us)
{
    struct metrics *m = &n->db->metrics;

    if (status != 0) {
        metrics_add(m, METRIC_LOG_FAILURES, !n->stopping);
        return;
    }
    metrics_add(m, METRIC_LOG_WRITES, 1);
    metrics_add(m, METRIC_LOG_ENTRIES, a->n_entries);
    metrics_add(m, METRIC_LOG_BYTES, a->bytes);
    times_add(&m->times[TIMING_LOG_WRITE], took_us);
}

/* How far the log is agreed on, now that it is stored here up to `index`: others may have been faster, or there are none. */
static raft_index agreed_with(const struct node *n, raft_index index)
{
    const struct raft *r = &n->raft;
    bool alone = node_is_leader(n) && r->configuration.n == 1 && r->configuration_uncommitted_index == 0;

    return alone && inside_term(r, index) == r->current_term ? index : r->commit_index;
}

static void on_append(struct storage_append *storage, int status)
{
    struct append_req *a = (struct append_req *)storage; /* its first member */
    struct node *n = a->node;
    uint64_t took_us = clock_us() - a->begun_us;

    count_append(n, a, status, took_us);
    if (status == 0) {
        jobs_group_written(n, took_us);
        promise_stored(
            &n->promise, a->last_index, a->last_term, agreed_with(n, a->last_index)); /* before anybody is told */
    } else if (!n->stopping) {
        n->io->write_code = code_of_raft(status) == DUST_FULL ? DUST_FULL : DUST_IO;
    }
    if (n->stopping || !guard_append_done(&n->guard, status)) {
        return;
    }
    for (struct append_req **p = &n->io->appends; *p != NULL; p = &(*p)->older) {
        if (*p == a) {
            *p = a->older;
            break;
        }
    }
    replicate_stored_begin(n, status == 0 && n->io->appends == NULL); /* else the last of them says it of all */
    a->cb(a->theirs, status);
    replicate_stored_end(n);
    append_req_free(n, a);
    guard_release(&n->guard, deliver, n);
}

/* Drop the entries from cut_index on. */
static void cut_entries(struct node *n, raft_index start, struct raft_entry *entries[], size_t *n_entries)
{
    raft_index cut = n->io->cut_index;
    size_t keep = cut > start ? (size_t)(cut - start) : 0;

    if (cut == 0 || keep >= *n_entries) {
        n->io->cut_index = 0;
        return;
    }
    for (size_t i = keep; i < *n_entries; i++) {
        raft_free((*entries)[i].batch);
    }
    *n_entries = keep;
    if (keep == 0) {
        raft_free(*entries);
        *entries = NULL;
    }
}

/* The log is never shorter than what is noted as promised. */
static void truncate_from(struct node *n, raft_index index)
{
    if (!promise_lower(&n->promise, index - 1)) {
        guard_metadata_failed(&n->guard);
        return; /* nothing is written any more */
    }
    storage_truncate(n->storage, index);
}

static int io_truncate(struct raft_io *raft_io, raft_index index)
{
    truncate_from(io_node(raft_io), index);
    return 0;
}

void io_started(struct node *n)
{
    inside_unbatch(&n->raft);
    if (n->io->cut_index != 0) {
        truncate_from(n, n->io->cut_index);
        n->io->cut_index = 0;
    }
    guard_started(&n->guard, deliver, n);
}

static raft_index last_loaded(const struct raft_snapshot *snapshot, raft_index start, size_t n_entries)
{
    raft_index last = start + n_entries - 1; /* start >= 1 */

    return snapshot != NULL && snapshot->index > last ? snapshot->index : last;
}

/* Where app.db stands in the log has to be known before libraft applies anything, which raft_start may do already. */
static int io_load(struct raft_io *raft_io, raft_term *term, raft_id *voted_for, struct raft_snapshot **snapshot,
    raft_index *start, struct raft_entry *entries[], size_t *n_entries)
{
    struct node *n = io_node(raft_io);
    struct err *e = &n->io->load_err;
    raft_index promised = n->promise.index;
    int rv;

    rv = damaged(n, storage_load(n->storage, term, voted_for, snapshot, start, entries, n_entries, e), e);
    if (rv != DUST_OK) {
        return code_to_raft(rv);
    }
    rv = promise_check_log(&n->promise, n->db->dir, last_loaded(*snapshot, *start, *n_entries), e);
    if (rv == DUST_OK && promised >= *start && (*snapshot == NULL || promised > (*snapshot)->index)) {
        rv = promise_check_entry(&n->promise, n->db->dir, (*entries)[promised - *start].term, e);
    }
    if (rv == DUST_OK) {
        rv = promise_check_vote(&n->promise, n->db->dir, *term, *voted_for, e);
    }
    if (damaged(n, rv, e) != DUST_OK) {
        return RAFT_CORRUPT; /* the process keeps what was loaded: it is lost to libraft, and small */
    }
    cut_entries(n, *start, entries, n_entries);
    e->code = DUST_OK;
    if (catalog_load(n, *snapshot, *start, *entries, *n_entries,
            n->opt.salvage != SALVAGE_NOT ? UINT64_MAX : n->promise.agreed, e) != DUST_OK ||
        (n->opt.salvage != SALVAGE_LISTS &&
            log_start_find(n->replicas, *snapshot, *start, *entries, *n_entries, e) != DUST_OK) ||
        node_accept(n, e) != DUST_OK) {
        return RAFT_CORRUPT; /* as above */
    }
    return 0;
}

/* An added database may be more private than the first. So the log is closed to that one's readers before it has a page of another. */
static void protect_log(struct node *n, const struct raft_entry *entry)
{
    struct envelope v;

    if (!n->io->is_log_protected && entry->type == RAFT_COMMAND &&
        envelope_read(entry->buf.base, entry->buf.len, &v, NULL) == DUST_OK && v.kind == ENVELOPE_CHUNK &&
        v.database != 0) {
        n->io->is_log_protected = root_fix(n->db->path, NULL) == DUST_OK;
    }
}

static int io_append(struct raft_io *raft_io, struct raft_io_append *req, const struct raft_entry entries[],
    unsigned n_entries, raft_io_append_cb cb)
{
    struct node *n = io_node(raft_io);
    struct append_req *a = append_req_new(n);

    if (a == NULL) {
        return RAFT_NOMEM;
    }
    a->theirs = req;
    a->cb = cb;
    a->node = n;
    a->older = n->io->appends;
    n->io->appends = a;
    if (!guard_append_begin(&n->guard)) {
        return 0;
    }
    a->entries = entries;
    a->n_entries = n_entries;
    a->begun = n->ticks;
    a->begun_us = clock_us();
    for (unsigned i = 0; i < n_entries; i++) {
        a->bytes += entries[i].buf.len;
        protect_log(n, &entries[i]);
        if (entries[i].type == RAFT_CHANGE) {
            servers_clear_padding(&entries[i].buf); /* a leader appends an entry before it sends it */
        }
    }
    a->last_index = inside_last_index(&n->raft); /* libraft has put them into its log in memory just now */
    a->last_term = inside_term(&n->raft, a->last_index);
    spill_appended(storage_spill(n->storage), a->last_index + 1 - n_entries, entries, n_entries);
    *n->io->delayed_tail = a;
    n->io->delayed_tail = &a->delayed;
    return 0;
}

/* The disk has failed, and libraft has not been told: the instance is closed, and begun anew when the disk is well. */
static void disk_failed(struct node *n, const struct err *e)
{
    n->io->write_code = e->code == DUST_FULL ? DUST_FULL : DUST_IO;
    n->events->restart_later(n, e);
}

/* A member whose disk hangs would take part as if it wrote, and never finish. Ticks are counted, not time: a process that
 * was stopped is not a slow disk. */
void io_tick(struct node *n)
{
    const struct append_req *oldest = n->io->appends;
    struct err e;

    if (guard_dead(&n->guard)) {
        return;
    }
    while (oldest != NULL && oldest->older != NULL) {
        oldest = oldest->older;
    }
    if (oldest != NULL && n->ticks - oldest->begun >= STUCK_TICKS) {
        err_set(&e, DUST_IO, "a write to the log in %s/raft has not finished after %u s", n->db->dir,
            STUCK_TICKS * TICK_MS / 1000);
        disk_failed(n, &e);
    }
}

/* A change of membership that libraft could not begin, for want of memory, may have left an entry in its log that is
 * never written. What follows would be on disk in its place: it counts as failed, and the instance is begun anew. */
bool io_write(struct node *n)
{
    struct append_req *a = n->io->delayed, *next;
    size_t bytes = 0;

    if (!n->running || n->stopping) {
        return false; /* they are given back as cancelled */
    }
    if (a == NULL) {
        spill_poll(storage_spill(n->storage), &n->raft);
        return false;
    }
    n->io->delayed = NULL;
    n->io->delayed_tail = &n->io->delayed;
    for (; a != NULL; a = next) {
        next = a->delayed;
        if (a->last_index + 1 - a->n_entries != storage_next(n->storage)) {
            on_append(&a->storage, RAFT_NOMEM);
            continue;
        }
        a->storage.done = on_append;
        bytes += a->bytes;
        storage_append(n->storage, &a->storage, a->entries, a->n_entries);
    }
    if (storage_write(n->storage, bytes <= HERE_BYTES)) {
        return true;
    }
    spill_poll(storage_spill(n->storage), &n->raft); /* while the log's thread writes */
    return false;
}

static void on_put(struct raft_io_snapshot_put *req, int status)
{
    struct put_req *p = (struct put_req *)req;
    struct node *n = p->node;

    if (n->stopping || !guard_put_done(&n->guard, status)) {
        n->io->kept_put = p;
        return;
    }
    if (status == 0 && p->installs != 0) {
        promise_stored(&n->promise, p->installs, 0, p->installs);
    } else if (status == 0 && storage_spill(n->storage)->n_files != 0) {
        libraft_before_compaction(&n->raft);
    }
    p->cb(p->theirs, status);
    guard_release(&n->guard, deliver, n);
}

/* The files have what the snapshot lists, whether or not it gets to the disk (transfer/installer.c). */
static void note_installed(struct node *n, const struct raft_snapshot *snapshot)
{
    struct descriptor d;

    if (descriptor_read(snapshot->bufs[0].base, snapshot->bufs[0].len, &d) == DUST_OK) {
        catalog_installed(n, snapshot->index, &d);
    }
}

static int io_snapshot_put(struct raft_io *raft_io, unsigned trailing, struct raft_io_snapshot_put *req,
    const struct raft_snapshot *snapshot, raft_io_snapshot_put_cb cb)
{
    struct node *n = io_node(raft_io);
    struct put_req *p = &n->io->reserve->put; /* one at a time */

    p->theirs = req;
    p->cb = cb;
    p->node = n;
    p->installs = trailing == 0 ? snapshot->index : 0;
    if (p->installs != 0 && !promise_lower(&n->promise, p->installs)) {
        guard_metadata_failed(&n->guard);
    }
    if (p->installs != 0) {
        note_installed(n, snapshot);
    }
    if (!guard_put_begin(&n->guard)) {
        n->io->kept_put = p;
        return 0;
    }
    storage_put(n->storage, trailing, &p->req, snapshot, on_put);
    return 0;
}

/* Each voter flushes its term and its vote before it answers. On slow disks that takes longer than the election timeout,
 * and every election would be given up just before it is won. So after two slow writes in a row, this member waits twice
 * as long as they took, and a random time that keeps two candidates apart. */
static void allow_for_slow_votes(struct node *n, uint64_t begun_ms)
{
    uint64_t took_ms = clock_ms() - begun_ms, before_ms = n->io->term_write_ms;

    n->io->term_write_ms = took_ms < VOTE_FLUSH_MAX_MS ? took_ms : VOTE_FLUSH_MAX_MS;
    n->io->allowance_ms = 0;
    if (took_ms >= n->raft.heartbeat_timeout && before_ms >= n->raft.heartbeat_timeout &&
        !inside_sole_voter(&n->raft)) {
        uv_update_time(&n->loop);
        n->io->allowance_ms = 2 * (before_ms + n->io->term_write_ms);
        n->io->campaign_after_ms = node_now(n) +
                                   (uint64_t)n->io->raft_io.random(&n->io->raft_io, 0, 3 * (int)n->io->allowance_ms) +
                                   n->io->allowance_ms;
    }
}

/* `rv` is the result of storing the term or the vote. */
static bool is_stored(struct node *n, int rv)
{
    if (rv != DUST_OK) {
        n->io->write_code = rv == DUST_FULL ? DUST_FULL : DUST_IO;
        guard_metadata_failed(&n->guard);
    }
    return rv == DUST_OK;
}

static int io_set_term(struct raft_io *raft_io, raft_term term)
{
    struct node *n = io_node(raft_io);
    uint64_t begun_ms = clock_ms();

    if (guard_dead(&n->guard)) {
        return 0;
    }
    if (is_stored(n, storage_set_term(n->storage, term))) {
        promise_term(&n->promise, term);
    }
    allow_for_slow_votes(n, begun_ms);
    return 0;
}

static int io_set_vote(struct raft_io *raft_io, raft_id id)
{
    struct node *n = io_node(raft_io);
    uint64_t begun_ms = clock_ms();

    if (guard_dead(&n->guard)) {
        return 0; /* it may be of a term that could not be stored, and would go with the one before */
    }
    if (is_stored(n, storage_set_vote(n->storage, id))) {
        promise_vote(&n->promise, id);
    }
    allow_for_slow_votes(n, begun_ms);
    return 0;
}

static void io_close(struct raft_io *raft_io, raft_io_close_cb cb)
{
    struct node *n = io_node(raft_io);

    n->io->closed = cb;
    storage_close(n->storage);
}

static int io_send(
    struct raft_io *raft_io, struct raft_io_send *req, const struct raft_message *message, raft_io_send_cb cb)
{
    replicate_send(io_node(raft_io), req, message, cb);
    return 0;
}

struct io *io_new(void)
{
    return calloc(1, sizeof(struct io));
}

int io_init(struct node *n, struct err *e)
{
    struct raft_io *io = &n->io->raft_io;
    const char *dir = DATA_IN(n->db->dir, DATA_LOG);
    int rv;

    n->io->node = n;
    mkdir(dir, 0700);
    ownership_inherit(dir);
    rv = folder_flush(n->db->dir, e); /* the folder's own name */
    if (rv == DUST_OK) {
        rv = promise_open(&n->promise, n->db->dir, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    n->io->reserve = calloc(1, sizeof *n->io->reserve);
    if (n->io->reserve == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    rv = damaged(n, storage_init(&n->storage, io, &n->loop, dir, e), e);
    if (rv != DUST_OK) {
        return rv;
    }
    storage_measure(n->storage, &n->db->metrics.times[TIMING_LOG_FLUSH]);
    n->io->delayed_tail = &n->io->delayed;
    n->io->start = io->start;
    io->send = io_send;
    io->load = io_load;
    io->start = io_start;
    io->append = io_append;
    io->snapshot_put = io_snapshot_put;
    io->close = io_close;
    io->set_term = io_set_term;
    io->set_vote = io_set_vote;
    io->truncate = io_truncate;
    return DUST_OK;
}

static void cancel_all(struct node *n)
{
    struct put_req *p = n->io->kept_put;

    n->io->delayed = NULL;
    n->io->delayed_tail = &n->io->delayed;
    while (n->io->appends != NULL) {
        struct append_req *a = n->io->appends;

        n->io->appends = a->older;
        a->cb(a->theirs, RAFT_CANCELED);
        append_req_free(n, a);
    }
    n->io->kept_put = NULL;
    if (p != NULL) {
        p->cb(p->theirs, RAFT_CANCELED);
    }
}

void io_close_done(struct node *n)
{
    storage_join(n->storage);
    cancel_all(n);
    if (n->io->closed != NULL) {
        raft_io_close_cb cb = n->io->closed;

        n->io->closed = NULL;
        cb(&n->io->raft_io);
    }
    storage_deinit(n->storage);
    n->storage = NULL;
    free(n->io->reserve);
    n->io->reserve = NULL;
}

void io_reset(struct node *n)
{
    *n->io = (struct io){.cut_index = n->io->cut_index};
}

void io_truncate_on_restart(struct node *n, raft_index index)
{
    n->io->cut_index = index;
}

struct raft_io *io_raft_io(struct node *n)
{
    return &n->io->raft_io;
}

const struct err *io_load_error(const struct node *n)
{
    return &n->io->load_err;
}

int io_write_code(const struct node *n)
{
    return n->io->write_code;
}
