/* libraft's state machine. Each entry goes to the catalog (catalog.c), and to the applier of its database (applier.c) if
 * that is awake and follows the log, unless the database file has the entry already (log_start.c).
 *
 * Snapshots are descriptors: app.db itself is the snapshot (descriptor.c).
 *
 * All on the loop thread, save fsm_snapshot_async (thread pool), which folds and waits for the other databases. */
#include "raft/replication/fsm.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "raft/core/jobs.h"
#include "raft/core/state.h"
#include "raft/replication/applier.h"
#include "raft/replication/catalog.h"
#include "raft/replication/fsm_impl.h"
#include "raft/replication/large_commit.h"
#include "raft/replication/log_replay.h"
#include "raft/replication/named_locks.h"
#include "raft/replication/proposer.h"
#include "raft/replication/replicate.h"
#include "raft/replication/retention.h"
#include "raft/storage/descriptor.h"
#include "raft/storage/storage.h"
#include "vfs/paths/sync_names.h"

#pragma GCC diagnostic ignored "-Wframe-larger-than=" /* the large frames are on the event loop's stack */

#define REPLAY_BYTES ((size_t)4 << 20) /* for one database, in one iteration of the event loop */

static struct node *node_of(struct raft_fsm *fsm)
{
    return fsm->data;
}

/* An agreed entry that cannot be put into effect: going on would serve wrong data. */
static void stop_member(struct node *n, raft_index index, const struct err *why)
{
    struct err e;

    err_set(&e, why->code, "this member cannot apply entry %llu of the log and has stopped: %s",
        (unsigned long long)index, why->text);
    n->events->fail(n, &e);
}

/* ---- entries ---- */

static void stick_or_stop(struct node *n, raft_index index, const struct err *e)
{
    if (e->code == DUST_FULL || e->code == DUST_IO || e->code == DUST_NOMEM) {
        n->fsm->stuck = true; /* the entry is applied after the Raft instance has restarted */
        n->fsm->stuck_on = *e;
    } else {
        stop_member(n, index, e);
    }
}

static bool is_halted(const struct node *n)
{
    return n->state == NODE_FAILED || n->fsm->stuck;
}

static bool is_for_applier(const struct envelope *v)
{
    return v->kind == ENVELOPE_CHUNK || v->kind == ENVELOPE_CANCEL;
}

static void apply_to(struct replica *r, raft_index index, const struct envelope *v)
{
    struct node *n = r->node;
    struct entry entry;
    struct err e;
    int rv;

    assert(is_for_applier(v) && !applier_paused(r));
    if (index <= applier_skip_until(r)) {
        return;
    }
    if (v->kind == ENVELOPE_CANCEL) {
        applier_cancel(r);
        return;
    }
    rv = applier_apply(r, index, v, &entry, &e);
    if (applier_paused(r) && n->raft.configuration.n == 1 && r->id == 0) { /* there is nothing to wait for */
        err_add(&e,
            ", and there is no other member to fetch it from. To save the readable data, use dust_recover(src, dest)%s",
            e.code == DUST_IO ? "; or open the database again when the disk works" : "");
        stop_member(n, index, &e);
    } else if (!applier_paused(r) && rv != DUST_OK) {
        stick_or_stop(n, index, &e);
    } else if (!applier_paused(r)) {
        if (entry.last) {
            replicate_urgent(n, entry.origin);
        }
        store_set_applied(r->db->store, index);
        large_commit_applied(n, entry.part);
        n->events->applied(r, &entry.id, entry.part, entry.last);
    }
}

/* The member that waits for this entry is not known here. */
static void tell_all_members(struct node *n)
{
    for (unsigned i = 0; i < n->raft.configuration.n; i++) {
        replicate_urgent(n, n->raft.configuration.servers[i].id);
    }
}

/* A store of files is vacuumed by dust itself, and only to save space. */
static bool orders_erasure(const struct envelope *v, const struct catalog_row *row)
{
    struct entry chunk;

    return v->kind == ENVELOPE_CHUNK && entry_peek(v->body, v->len, &chunk) && chunk.is_rewrite &&
           (row == NULL || !is_file_store(row->listing.name));
}

static void apply(struct node *n, raft_index index, const struct raft_buffer *buf)
{
    struct catalog_row *row = NULL;
    struct replica *r;
    struct envelope v;
    struct err e;

    retention_count(n, buf->len);
    if (is_halted(n)) {
        return;
    }
    if (envelope_read(buf->base, buf->len, &v, &e) != DUST_OK || catalog_apply(n, index, &v, &row, &e) != DUST_OK) {
        stick_or_stop(n, index, &e);
        return;
    }
    if (orders_erasure(&v, row)) {
        storage_order_erasure(n->storage);
    }
    r = is_for_applier(&v) && v.database == 0 ? n->replicas : row != NULL ? row->replica : NULL;
    if (r != NULL && !applier_lags(r)) {
        apply_to(r, index, &v);
    } else if (r != n->replicas) {
        tell_all_members(n);
    }
    if (row != NULL && v.kind == ENVELOPE_CHUNK && is_file_store(row->listing.name)) {
        replicate_only_files(n, index);
    }
    if (r == n->replicas && v.kind == ENVELOPE_CHUNK) {
        named_locks_follow(n, index, v.body, v.len);
    }
}

raft_index fsm_applied(const struct node *n)
{
    return n->fsm->rest_until > n->raft.last_applied ? n->fsm->rest_until : n->raft.last_applied;
}

/* The entries before the log's start need no replay: catalog.c lets the log be compacted only when they are saved. */
static void replay_some(struct replica *r)
{
    struct node *n = r->node;
    raft_index index = applier_replay_from(r), last = fsm_applied(n), offset = inside_offset(&n->raft);
    raft_index end = r->row != NULL && r->row->dropped_at != 0 && r->row->dropped_at < last ? r->row->dropped_at : last;
    size_t bytes = 0;

    for (index = index > offset ? index : offset + 1; index <= end && bytes < REPLAY_BYTES; index++) {
        struct envelope v;

        if (log_replay_envelope(n, index, &v) && is_for_applier(&v) &&
            v.database == r->id) {
            bytes += v.len + r->db->page_size;
            apply_to(r, index, &v);
        }
        if (applier_paused(r) || is_halted(n)) {
            return;
        }
    }
    applier_replay_to(r, index <= end ? index : 0);
    store_set_applied(r->db->store, index <= end ? index - 1 : last);
    if (index <= end) {
        jobs_look_again(n);
    } else {
        proposer_replayed(r);
        named_locks_publish(n);
    }
}

bool fsm_has_replayed(const struct node *n)
{
    for (unsigned i = 0; i < catalog_size(n); i++) {
        const struct catalog_row *row = catalog_at(n, i);

        if (row_is_dirty(row) && row_has_content(row) && row->failure == NULL &&
            (row->replica == NULL || applier_replay_from(row->replica) != 0)) {
            return false;
        }
    }
    return applier_replay_from(n->replicas) == 0;
}

void fsm_poll(struct node *n)
{
    FOR_EACH_REPLICA (r, n) {
        if (applier_replay_from(r) != 0 && !is_halted(n)) {
            replay_some(r);
        }
    }
}

static int fsm_apply(struct raft_fsm *fsm, const struct raft_buffer *buf, void **result)
{
    struct node *n = node_of(fsm);

    *result = NULL;
    replicate_ack_early(n);
    promise_agreed(&n->promise, n->raft.commit_index); /* before anybody is told of that */
    apply(n, n->raft.last_applied + 1, buf);
    return 0;
}

raft_index fsm_rest(const struct node *n)
{
    raft_index i = inside_last_index(&n->raft), skip_until = catalog_in_use(n) ? 0 : applier_skip_until(n->replicas);

    while (i > n->raft.last_applied && i > skip_until && inside_entry(&n->raft, i)->type != RAFT_COMMAND) {
        i--;
    }
    return i > n->raft.last_applied && i > skip_until ? i : 0;
}

void fsm_apply_rest(struct node *n, raft_index last)
{
    raft_index here = inside_last_index(&n->raft);

    for (raft_index i = fsm_applied(n) + 1; i <= last && i <= here; i++) {
        const struct raft_entry *entry = inside_entry(&n->raft, i);

        if (entry != NULL && entry->type == RAFT_COMMAND) {
            apply(n, i, &entry->buf);
        }
        n->fsm->rest_until = i;
    }
}

/* ---- snapshots ---- */

/* Is this the cluster's first snapshot, of a version that app.db has already? Nobody can join without it. A checkpoint
 * would also write what is committed meanwhile, and so would have to wait for plain readers. */
static bool is_first_and_saved(const struct node *n, const struct head_info *head)
{
    struct head_info base;

    store_base(n->db->store, &base);
    return inside_snapshot_index(&n->raft) == 0 && vid_equal(&base.id, &head->id);
}

/* libraft puts down the index that it has applied; app.db will be at or beyond the version of that index. */
static int fsm_snapshot(struct raft_fsm *fsm, struct raft_buffer *bufs[], unsigned *n_bufs)
{
    struct node *n = node_of(fsm);
    uint8_t locks[LOCK_TABLE_BYTES_MAX];
    struct head_info head;
    struct descriptor d;

    if (applier_is_assembling(n->replicas) || applier_lags(n->replicas) || !catalog_may_snapshot(n) || is_halted(n) ||
        !guard_snapshot_ok(&n->guard) || n->raft.last_stored < n->raft.last_applied) {
        return RAFT_BUSY;
    }
    if (!applier_is_at(n->replicas, n->raft.last_applied, &head)) {
        return RAFT_BUSY; /* after a transfer, or a start, the database is ahead of the log for a while */
    }
    assert(named_locks_current(n) != NULL); /* the two parent checks have led to the same version */
    *bufs = raft_malloc(sizeof **bufs);
    if (*bufs == NULL) {
        return RAFT_NOMEM;
    }
    d = (struct descriptor){.index = head.index,
        .page_size = n->db->page_size,
        .n_pages = head.n_pages,
        .id = head.id,
        .cluster = n->self.cluster,
        .locks = locks,
        .locks_len = named_locks_encode(n, locks)};
    (*bufs)[0].base = catalog_begin_snapshot(n, &d) ? raft_malloc(descriptor_size(&d)) : NULL;
    if ((*bufs)[0].base != NULL) {
        (*bufs)[0].len = descriptor_size(&d);
        descriptor_write(&d, (*bufs)[0].base);
    }
    free((void *)d.listings);
    if ((*bufs)[0].base == NULL) {
        catalog_end_snapshot(n);
        raft_free(*bufs);
        return RAFT_NOMEM;
    }
    *n_bufs = 1;
    n->fsm->skips_checkpoint = is_first_and_saved(n, &head);
    retention_snapshot_started(n);
    return 0;
}

/* In the thread pool: every database file has to hold its version before the log may be cut. */
static int fsm_snapshot_async(struct raft_fsm *fsm, struct raft_buffer *bufs[], unsigned *n_bufs)
{
    struct node *n = node_of(fsm);
    struct err e;
    int rv = n->fsm->skips_checkpoint ? DUST_OK : database_checkpoint(n->db, NULL, &e);

    (void)bufs;
    (void)n_bufs;
    if (rv != DUST_OK) {
        if (e.code != DUST_BUSY) {
            report_err(&n->db->report, &e);
        }
        return RAFT_BUSY;
    }
    return catalog_await_saved(n) ? 0 : RAFT_BUSY;
}

static int fsm_snapshot_finalize(struct raft_fsm *fsm, struct raft_buffer *bufs[], unsigned *n_bufs)
{
    struct node *n = node_of(fsm);

    if (*bufs != NULL) {
        raft_free((*bufs)[0].base);
        raft_free(*bufs);
    }
    *bufs = NULL;
    *n_bufs = 0;
    catalog_end_snapshot(n);
    retention_snapshot_taken(n);
    return 0;
}

/* At start, and when a snapshot has been installed. receiver.c has brought app.db to the version by then (or beyond),
 * and told applier_adopt. The catalog hears of it in io.c, where the snapshot's index is known. */
static int fsm_restore(struct raft_fsm *fsm, struct raft_buffer *buf)
{
    struct descriptor d;

    if (descriptor_read(buf->base, buf->len, &d) != DUST_OK) {
        return RAFT_MALFORMED;
    }
    named_locks_begin(node_of(fsm), &d.id, d.locks, d.locks_len);
    raft_free(buf->base);
    return 0;
}

int fsm_replay(struct node *n, raft_index start, const struct raft_entry *entries, size_t n_entries, uint64_t *count,
    struct err *e)
{
    struct replica *r = n->replicas;
    struct head_info before, after;
    int rv = DUST_OK;

    store_agreed(r->db->store, &before);
    for (size_t i = 0; rv == DUST_OK && i < n_entries; i++) {
        struct entry entry;

        struct envelope v;

        if (start + i <= applier_skip_until(r) || entries[i].type != RAFT_COMMAND) {
            continue;
        }
        rv = envelope_read(entries[i].buf.base, entries[i].buf.len, &v, e);
        if (rv != DUST_OK || v.kind != ENVELOPE_CHUNK || v.database != r->id) {
            continue;
        }
        rv = applier_apply(r, start + i, &v, &entry, e);
        store_agreed(r->db->store, &after);
        *count += rv == DUST_OK && after.seq != before.seq;
        before = after;
    }
    return rv;
}

struct fsm *fsm_new(void)
{
    return calloc(1, sizeof(struct fsm));
}

struct raft_fsm *fsm_init(struct node *n)
{
    struct fsm *f = n->fsm;

    f->raft_fsm = (struct raft_fsm){
        .version = 3,
        .data = n,
        .apply = fsm_apply,
        .snapshot = fsm_snapshot,
        .restore = fsm_restore,
        .snapshot_finalize = fsm_snapshot_finalize,
        .snapshot_async = fsm_snapshot_async,
    };
    FOR_EACH_REPLICA (r, n) {
        applier_init(r);
    }
    return &f->raft_fsm;
}

void fsm_restart(struct node *n)
{
    n->fsm->stuck = false;
    n->fsm->rest_until = 0;
    FOR_EACH_REPLICA (r, n) {
        applier_restart(r);
    }
}

const struct err *fsm_stuck(const struct node *n)
{
    return n->fsm->stuck ? &n->fsm->stuck_on : NULL;
}

void fsm_set_out_of_memory(struct node *n, const char *text)
{
    n->fsm->stuck = true;
    err_set(&n->fsm->stuck_on, DUST_NOMEM, "%s", text);
}
