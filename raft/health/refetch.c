/* A member that has lost app.db still has its log and its vote, so it keeps its identity and counts towards the
 * majority. It starts with an empty file, as if every page were corrupt: log_start_find pauses the state machine, and
 * repair.c fetches the pages.
 *
 *   starting ──log loaded──▶ repairing ──the pages are in app.db──▶ up
 *                                └──no page for join_stall_ms──▶ failed
 *
 * Invariant: node_start does not return while the database is empty, so no connection ever sees it so.
 *
 * Failure case: the process ends or no member answers. app.db is then empty or, through its journal, complete; the same
 * command can be run again. */
#include "raft/health/refetch.h"

#include <stdlib.h>

#include "raft/core/state.h"
#include "raft/replication/applier.h"
#include "raft/transfer/receiver.h"

struct refetch {
    uint32_t furthest_page;
    uint64_t progress_tick; /* when a later page last arrived */
};

struct refetch *refetch_new(void)
{
    return calloc(1, sizeof(struct refetch));
}

/* Watches a member that is fetching its lost database: it lets the start finish once the pages are in place, or fails
 * it if they stop coming. */
void refetch_tick(struct node *n)
{
    struct refetch *r = n->refetch;
    struct head_info head;
    struct err e;

    if (!n->opt.refetch || n->state == NODE_FAILED) {
        return;
    }
    store_agreed(n->db->store, &head);
    if (head.n_pages != 0 && n->running && !applier_lags(n->replicas) && !receiver_writing(n)) {
        n->opt.refetch = false;
        node_set_up(n);
    } else if (receiver_writing(n) || receiver_next_page(n) > r->furthest_page) {
        r->furthest_page = receiver_next_page(n);
        r->progress_tick = n->ticks;
    } else if ((n->ticks - r->progress_tick) * TICK_MS > n->opt.join_stall_ms) {
        err_set(&e, DUST_NOLEADER,
            "no other member has sent the pages of %s for %u ms. Start the other members and try again. If they are "
            "gone for good, or this member was removed, move %s aside and start a new cluster from a backup",
            n->db->path, n->opt.join_stall_ms, n->db->dir);
        n->events->fail(n, &e);
    }
}
