#include "raft/databases/abandoned.h"

#include "raft/core/state.h"
#include "raft/replication/catalog.h"
#include "raft/replication/proposer.h"

#define ABANDONED_MS 10000U
#define LOOK_TICKS (1000U / TICK_MS)

/* Is it a new database, whose first page is neither being made here nor arriving? */
static bool is_unfinished(const struct catalog_row *row)
{
    bool is_new = row->dropped_at == 0 && !row_has_content(row) && row->listing.importer == 0;

    return is_new && row->state != ROW_IMPORTING && vid_none(&row->stream.id);
}

void abandoned_tick(struct node *n)
{
    bool may_propose = node_is_leader(n) && proposer_ready(n) && !n->disputed && !n->unconfirmed;

    if (n->ticks % LOOK_TICKS != 0) {
        return;
    }
    for (unsigned i = 0; i < catalog_size(n); i++) {
        struct catalog_row *row = catalog_at(n, i);

        if (!may_propose || !is_unfinished(row)) {
            row->withdraw_at_ms = 0;
        } else if (row->withdraw_at_ms == 0) {
            row->withdraw_at_ms = node_now(n) + ABANDONED_MS;
        } else if (node_now(n) >= row->withdraw_at_ms) {
            (void)proposer_offer_change(n, &(struct envelope){.kind = ENVELOPE_WITHDRAW, .database = row->listing.id});
            row->withdraw_at_ms = 0; /* if that comes to nothing, the wait begins again */
        }
    }
}
