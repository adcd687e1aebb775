/* Dirty pages are those that have changed since the last checkpoint began. They are in the page store, and so in
 * memory.
 *
 * A Raft snapshot makes its own checkpoint of the first database (fsm.c), and has this file start those of the others.
 * It starts one in the thread pool in four more cases:
 *   - Shortly after writes stop, so that app.db is soon up to date for plain readers. A member that has failed or was
 *     removed still gets this last checkpoint.
 *   - Early enough that app.db lags behind by no more than `checkpoint_age`, if writes do not stop.
 *   - When there are many dirty pages. The size of the log says little about that: ten bytes of log can change a page.
 *   - When the last reader has left who kept the page store from being erased (vfs/store/erase.c).
 *
 *   idle ──a checkpoint is due──▶ running in the thread pool ──done or failed──▶ idle
 *
 * Failure cases
 *   - Pages change faster than the disk takes them, so there are many dirty pages again before the checkpoint ends. A
 *     leader then pauses between proposals, longer the more there are. It never stops altogether, because the
 *     checkpoint may be stuck. A follower slows nobody down: if its disk is slower, its checkpoints grow.
 *   - A checkpoint fails: the next one waits for IDLE_MS.
 *   - A plain program has written to the empty file before the first checkpoint: that is refused, and the database is
 *     opened again, with a stand-in (databases/placement.h). */
#include "raft/replication/checkpointer.h"

#include <assert.h>
#include <stdlib.h>

#include "raft/core/state.h"
#include "raft/replication/applier.h"
#include "raft/replication/catalog.h"
#include "raft/util/work.h"

#define IDLE_MS 1000u
#define CHECK_TICKS 16u
#define RUNNING_MAX 3u /* of added databases */
#define MANY_DIRTY_BYTES ((uint64_t)24 << 20)
#define PAUSE_BYTES ((uint64_t)8 << 20) /* each this many dirty bytes beyond that add one tick of pause */
#define PAUSE_TICKS_MAX 8u              /* well below the time after which submit.c resends */

struct checkpointer {
    bool running;
    bool failed;            /* the last checkpoint did; written in the thread pool while `running` */
    int code;               /* with which; likewise */
    bool has_failed;        /* a copy for the event loop */
    uint64_t ended_ms;      /* when the last checkpoint ended */
    uint64_t seen_seq;      /* the head at the last check */
    uint64_t idle_since_ms; /* since when the head has not moved */
    uint64_t begun_ms;      /* when the last checkpoint began */
    uint64_t complete_ms;   /* app.db has everything that was applied before this time */
    struct work work;
};

struct checkpointer *checkpointer_new(void)
{
    return calloc(1, sizeof(struct checkpointer));
}

/* Runs the checkpoint, in the thread pool. */
static void checkpoint_run(struct work *work)
{
    struct replica *r = work->data;
    struct err e;

    r->checkpointer->code = database_checkpoint(r->db, NULL, &e);
    r->checkpointer->failed = r->checkpointer->code != DUST_OK;

    /* A busy file is tried again, and an added database whose path is taken gets a stand-in. Neither is reported
     * here. */
    if (r->checkpointer->failed && e.code != DUST_BUSY && (e.code != DUST_EXISTS || r->id == 0)) {
        report_err(&r->db->report, &e);
    }
}

/* Records the end of a checkpoint, on the event loop. */
static void checkpoint_done(struct work *work)
{
    struct replica *r = work->data;
    struct checkpointer *c = r->checkpointer;

    assert(c->running && (r->id == 0 || r->node->n_checkpoints > 0));
    c->running = false;
    c->has_failed = c->failed;
    r->node->n_checkpoints -= r->id != 0;
    c->idle_since_ms = c->ended_ms = node_now(r->node);
    if (!c->failed) {
        c->complete_ms = c->begun_ms;
    }

    /* The database cache opens a misplaced database again. */
    if ((c->code == DUST_MOVED || c->code == DUST_EXISTS) && r->misplaced_ms == 0) {
        r->misplaced_ms = node_now(r->node);
    }
}

/* Decides whether the file is behind a head that has not moved for IDLE_MS. */
static bool writes_have_stopped(struct replica *r)
{
    struct node *n = r->node;
    struct checkpointer *c = r->checkpointer;
    struct store_stats st;

    if (n->ticks % CHECK_TICKS != 0) {
        return false;
    }
    store_stats(r->db->store, &st);
    if (st.agreed_seq == st.base_seq || st.agreed_seq != c->seen_seq) {
        c->seen_seq = st.agreed_seq;
        c->idle_since_ms = node_now(n);
    }

    /* A majority can commit entries before this member has stored them, and the file must not get ahead of the log. */
    return node_now(n) - c->idle_since_ms >= IDLE_MS && n->raft.last_stored >= n->raft.last_applied;
}

static bool many_pages_are_dirty(const struct replica *r)
{
    return store_backlog_bytes(r->db->store) >= MANY_DIRTY_BYTES && !store_is_folding(r->db->store) &&
           (!r->checkpointer->failed || node_now(r->node) - r->checkpointer->ended_ms >= IDLE_MS);
}

/* Decides whether `checkpoint_age` calls for a checkpoint. A checkpoint has to end within the age limit, so it starts
 * earlier by twice the time that the last one took: by at least a fifth of the limit, and by at most half of it. */
static bool app_db_is_old(struct replica *r)
{
    struct node *n = r->node;
    struct checkpointer *c = r->checkpointer;
    uint64_t limit_ms = r->db->options.checkpoint_age_ms, lead_ms = 2 * (c->ended_ms - c->begun_ms);
    struct head_info head, base;

    if (limit_ms == 0 || !n->running) {
        return false;
    }
    store_agreed(r->db->store, &head);
    store_base(r->db->store, &base);

    /* The age counts from the last time at which the file was seen to be up to date. */
    if (head.seq == base.seq || c->complete_ms == 0) {
        c->complete_ms = node_now(n);
        return false;
    }
    lead_ms = lead_ms < limit_ms / 5 ? limit_ms / 5 : lead_ms > limit_ms / 2 ? limit_ms / 2 : lead_ms;
    return node_now(n) - c->complete_ms + lead_ms >= limit_ms && (!c->failed || node_now(n) - c->ended_ms >= IDLE_MS);
}

/* The cluster has got its second member, or lost it (health/single_member.h). */
static bool marker_is_outdated(const struct replica *r)
{
    return r->db->alone != r->db->marked_alone &&
           (!r->checkpointer->failed || node_now(r->node) - r->checkpointer->ended_ms >= IDLE_MS);
}

static bool erasure_is_due(const struct replica *r)
{
    return node_now(r->node) - r->checkpointer->ended_ms >= IDLE_MS && store_erasure_is_due(r->db->store);
}

/* Decides whether somebody waits for a checkpoint of an added database: it has no file yet, or the log cannot be
 * compacted without it. A database without tables, which nobody here has asked for, is written together with its first
 * table, or when the writes stop. */
static bool is_awaited(const struct replica *r)
{
    struct head_info head, base;
    bool lacks_file;

    if (r->row == NULL || (r->checkpointer->failed && node_now(r->node) - r->checkpointer->ended_ms < IDLE_MS)) {
        return false;
    }
    store_agreed(r->db->store, &head);
    store_base(r->db->store, &base);
    lacks_file = base.n_pages == 0 && (head.n_pages > 1 || r->row->wanted_ms != 0);
    return head.seq != base.seq && (lacks_file || r->row->owed_until > base.index) && !applier_replay_from(r);
}

static void start(struct replica *r)
{
    struct checkpointer *c = r->checkpointer;

    assert(!c->running && !r->node->stopping);
    c->begun_ms = node_now(r->node);
    c->work.data = r;
    c->running = true;
    r->node->n_checkpoints += r->id != 0;
    work_queue(&r->node->loop, &c->work, checkpoint_run, checkpoint_done);
}

/* May a checkpoint begin now? Those of added databases are limited, so that some workers stay free to wake
 * databases. */
static bool may_start(const struct replica *r)
{
    return !r->checkpointer->running && !r->node->stopping && (r->id == 0 || r->node->n_checkpoints < RUNNING_MAX);
}

void checkpointer_poll(struct replica *r)
{
    if (may_start(r) && is_awaited(r)) {
        start(r);
    }
}

bool checkpointer_has_failed(const struct replica *r)
{
    return r->checkpointer->has_failed;
}

bool checkpointer_start_now(struct replica *r)
{
    struct head_info head, base;

    store_agreed(r->db->store, &head);
    store_base(r->db->store, &base);
    if (!r->checkpointer->running && (head.seq == base.seq || r->checkpointer->failed)) {
        return false;
    }
    if (may_start(r)) {
        start(r);
    }
    return true;
}

void checkpointer_tick(struct replica *r)
{
    if (may_start(r) && (writes_have_stopped(r) || many_pages_are_dirty(r) || app_db_is_old(r) ||
                            marker_is_outdated(r) || is_awaited(r) || erasure_is_due(r))) {
        start(r);
    }
}

bool checkpointer_busy(const struct replica *r)
{
    return r->checkpointer->running;
}

unsigned checkpointer_pause_ticks(const struct node *n)
{
    uint64_t ticks = 0;

    FOR_EACH_REPLICA (r, n) {
        uint64_t bytes = store_backlog_bytes(r->db->store);

        if (bytes >= MANY_DIRTY_BYTES && store_is_folding(r->db->store)) {
            ticks += (bytes - MANY_DIRTY_BYTES) / PAUSE_BYTES;
        }
    }
    return ticks < PAUSE_TICKS_MAX ? (unsigned)ticks : PAUSE_TICKS_MAX;
}

void checkpointer_note_saved(struct replica *r)
{
    struct head_info head, base;

    if (r->row == NULL || applier_is_lost(r)) {
        return;
    }
    store_base(r->db->store, &base);
    store_agreed(r->db->store, &head);

    /* If the file has the head, it also holds the later entries that did not change this database. */
    catalog_note_saved(r->node, r->row, &base.id, head.seq == base.seq ? applier_covered(r) : base.index);
}
