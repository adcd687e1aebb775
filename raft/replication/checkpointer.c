/* The backlog: pages that have changed since the last checkpoint began. They are in the page store, and so in memory.
 *
 * Snapshots of the log bring checkpoints with them (fsm.c). Here two more are begun, in the thread pool:
 *   - shortly after writes stop, so that app.db is soon what it would be if the process ended now. A member that has failed, as
 *     one that was removed, still has its last one;
 *   - when the backlog is large. The log says little of that: ten bytes of it can change a page.
 *
 * If the backlog is large again before the checkpoint has ended, pages change faster than the disk takes them. Then a leader
 * pauses between its proposals, the longer the larger it is. It never stops: the checkpoint may hang. A follower slows nobody
 * down; with a slower disk than the leader's, its checkpoints get larger. After one that has failed, none is begun for IDLE_MS. */
#include "raft/node/node_impl.h"

#define IDLE_MS 1000u
#define LOOK_TICKS 16u
#define LARGE_BYTES ((uint64_t)24 << 20)
#define PAUSE_BYTES ((uint64_t)8 << 20) /* beyond that, for each tick of a pause */
#define PAUSE_TICKS_MAX 8u              /* well below RESEND_MS */

static void fold_run(uv_work_t *work)
{
    struct node *n = work->data;
    struct err e;

    n->backlog.failed = database_checkpoint(n->db, NULL, &e) != DUST_OK;
    if (n->backlog.failed && e.code != DUST_BUSY) {
        report_err(&n->db->report, &e);
    }
}

static void fold_done(uv_work_t *work, int status)
{
    struct node *n = work->data;

    (void)status;
    n->backlog.folding = false;
    n->backlog.since_ms = n->backlog.ended_ms = node_now(n);
}

static bool writes_have_stopped(struct node *n)
{
    struct backlog *b = &n->backlog;
    struct store_stats st;

    if (n->ticks % LOOK_TICKS != 0) {
        return false;
    }
    store_stats(n->db->store, &st);
    if (st.agreed_seq == st.base_seq || st.agreed_seq != b->seen_seq) {
        b->seen_seq = st.agreed_seq; /* it has changed since the last look */
        b->since_ms = node_now(n);
    }
    return node_now(n) - b->since_ms >= IDLE_MS && n->raft.last_stored >= n->raft.last_applied;
}

static bool is_large(const struct node *n)
{
    return store_backlog_bytes(n->db->store) >= LARGE_BYTES && !store_is_folding(n->db->store) &&
           (!n->backlog.failed || node_now(n) - n->backlog.ended_ms >= IDLE_MS);
}

void backlog_tick(struct node *n)
{
    struct backlog *b = &n->backlog;

    if (!b->folding && !n->stopping && (writes_have_stopped(n) || is_large(n))) {
        b->work.data = n;
        b->folding = uv_queue_work(&n->loop, &b->work, fold_run, fold_done) == 0;
    }
}

unsigned backlog_pause_ticks(const struct node *n)
{
    uint64_t bytes = store_backlog_bytes(n->db->store), ticks;

    if (bytes < LARGE_BYTES || !store_is_folding(n->db->store)) {
        return 0;
    }
    ticks = (bytes - LARGE_BYTES) / PAUSE_BYTES;
    return ticks < PAUSE_TICKS_MAX ? (unsigned)ticks : PAUSE_TICKS_MAX;
}
