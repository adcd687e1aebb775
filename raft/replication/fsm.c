/* libraft's state machine. Each entry goes to the applier of its database (applier.c), unless the database file has it
 * already (log_start.c).
 *
 * Snapshots are descriptors: app.db itself is the snapshot (descriptor.c).
 *
 * All on the loop thread, save fsm_snapshot_async (thread pool), which only folds. */
#include "raft/replication/fsm.h"

#include <stdlib.h>
#include <string.h>

#include "raft/core/state.h"
#include "raft/replication/applier.h"
#include "raft/replication/fsm_impl.h"
#include "raft/replication/named_locks.h"
#include "raft/replication/replicate.h"
#include "raft/replication/retention.h"
#include "raft/storage/descriptor.h"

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

static int apply(struct node *n, raft_index index, const struct raft_buffer *buf)
{
    struct replica *r = n->replicas;
    struct entry entry;
    struct err e;
    int rv;

    retention_count(n, buf->len);
    if (index <= applier_skip_until(r)) {
        named_locks_skipped(n, index, buf->base, buf->len);
        return 0;
    }
    if (n->state == NODE_FAILED || n->fsm->stuck || applier_paused(r)) {
        return 0;
    }
    rv = applier_apply(r, index, buf, &entry, &e);
    if (applier_paused(r) && n->raft.configuration.n == 1) { /* there is nothing to wait for */
        err_add(&e,
            ", and there is no other member to fetch it from. To save the readable data, use dust_recover(src, dest)%s",
            e.code == DUST_IO ? "; or open the database again when the disk works" : "");
        stop_member(n, index, &e);
        return 0;
    }
    if (applier_paused(r)) {
        return 0;
    }
    if (rv == DUST_FULL || rv == DUST_IO || rv == DUST_NOMEM) {
        n->fsm->stuck = true; /* it is applied when the instance has been begun anew */
        n->fsm->stuck_on = e;
        return 0;
    }
    if (rv != DUST_OK) {
        stop_member(n, index, &e);
        return 0;
    }
    if (entry.last) {
        replicate_urgent(n, entry.origin);
    }
    store_set_applied(r->db->store, index);
    n->events->applied(r, &entry.id, entry.part, entry.last);
    return 0;
}

static int fsm_apply(struct raft_fsm *fsm, const struct raft_buffer *buf, void **result)
{
    struct node *n = node_of(fsm);

    *result = NULL;
    replicate_ack_early(n);
    promise_agreed(&n->promise, n->raft.commit_index); /* before anybody is told of that */
    return apply(n, n->raft.last_applied + 1, buf);
}

raft_index fsm_rest(const struct node *n)
{
    raft_index i = inside_last_index(&n->raft), skip_until = applier_skip_until(n->replicas);

    while (i > n->raft.last_applied && i > skip_until && inside_entry(&n->raft, i)->type != RAFT_COMMAND) {
        i--;
    }
    return i > n->raft.last_applied && i > skip_until ? i : 0;
}

void fsm_apply_rest(struct node *n, raft_index last)
{
    raft_index here = inside_last_index(&n->raft);

    for (raft_index i = n->raft.last_applied + 1; i <= last && i <= here; i++) {
        const struct raft_entry *entry = inside_entry(&n->raft, i);

        if (entry != NULL && entry->type == RAFT_COMMAND) {
            apply(n, i, &entry->buf);
        }
    }
}

/* ---- snapshots ---- */

/* Has every database taken in all its entries, with no transaction half applied? */
static bool all_are_whole(const struct node *n)
{
    FOR_EACH_REPLICA (r, n) {
        if (applier_is_assembling(r) || applier_paused(r)) {
            return false;
        }
    }
    return true;
}

/* libraft puts down the index that it has applied; app.db will be at or beyond the version of that index. */
static int fsm_snapshot(struct raft_fsm *fsm, struct raft_buffer *bufs[], unsigned *n_bufs)
{
    struct node *n = node_of(fsm);
    uint8_t locks[LOCK_TABLE_BYTES_MAX];
    struct head_info head;
    struct descriptor d;

    if (!all_are_whole(n) || n->fsm->stuck || n->state == NODE_FAILED || !guard_snapshot_ok(&n->guard) ||
        n->raft.last_stored < n->raft.last_applied) {
        return RAFT_BUSY;
    }
    if (!applier_is_at(n->replicas, n->raft.last_applied, &head)) {
        return RAFT_BUSY; /* after a transfer, or a start, the database is ahead of the log for a while */
    }
    *bufs = raft_malloc(sizeof **bufs);
    if (*bufs == NULL) {
        return RAFT_NOMEM;
    }
    d = (struct descriptor){.index = head.index, .page_size = n->db->page_size, .n_pages = head.n_pages, .id = head.id,
        .cluster = n->self.cluster, .locks = locks, .locks_len = named_locks_encode(n, locks)};
    (*bufs)[0].len = descriptor_size(&d);
    (*bufs)[0].base = raft_malloc((*bufs)[0].len);
    if ((*bufs)[0].base == NULL) {
        raft_free(*bufs);
        return RAFT_NOMEM;
    }
    *n_bufs = 1;
    descriptor_write(&d, (*bufs)[0].base);
    retention_snapshot_started(n);
    return 0;
}

/* In the thread pool: app.db has to hold the version before the log may be cut. */
static int fsm_snapshot_async(struct raft_fsm *fsm, struct raft_buffer *bufs[], unsigned *n_bufs)
{
    struct node *n = node_of(fsm);
    struct err e;

    (void)bufs;
    (void)n_bufs;
    FOR_EACH_REPLICA (r, n) {
        if (database_checkpoint(r->db, NULL, &e) != DUST_OK) {
            if (e.code != DUST_BUSY) {
                report_err(&r->db->report, &e);
            }
            return RAFT_BUSY;
        }
    }
    return 0;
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
    retention_snapshot_taken(n);
    return 0;
}

/* At start, and when a snapshot has been installed. receiver.c has brought app.db to the version by then (or beyond),
 * and told applier_adopt. */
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

        if (start + i <= applier_skip_until(r) || entries[i].type != RAFT_COMMAND) {
            continue;
        }
        rv = applier_apply(r, start + i, &entries[i].buf, &entry, e);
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
