#include "raft/databases/parking.h"

#include "raft/core/jobs.h"
#include "raft/core/state.h"
#include "raft/databases/database_cache.h"
#include "raft/replication/catalog.h"
#include "vfs/paths/hand_out_mark.h"

static void follow_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    uint64_t n_left = 0;

    catalog_set_paused(n, call->arg[0] != 0);
    for (unsigned i = 0; i < catalog_size(n); i++) {
        struct catalog_row *row = catalog_at(n, i);

        if (catalog_is_handed_out(n, row) && row_has_content(row) && !row->has_stand_in) {
            database_cache_reopen(n, row);
            catalog_want(n, row);
            n_left++;
        }
    }
    call_answer(call, DUST_OK, NULL, n_left, NULL);
}

int parking_follow_mark(struct node *n, uint64_t *n_left, struct err *e)
{
    struct call_result r = {.num = 0};
    int rv = jobs_inspect(n, follow_run, hand_out_is_marked(n->db->path), &r, e);

    *n_left = r.num;
    return rv;
}
