#include "raft/databases/name_wait.h"

#include "raft/core/jobs.h"
#include "raft/core/state.h"
#include "raft/databases/database_cache.h"
#include "raft/replication/applier.h"
#include "raft/replication/catalog.h"
#include "raft/transfer/receiver.h"

/* Has this database's file yet to appear at its name, or to leave a former one? */
static bool is_awaited(const struct node *n, const struct catalog_row *row)
{
    struct vid seed;

    if (row->failure != NULL && row->failure->code != DUST_AGAIN) {
        return false;
    }
    if (row->dropped_at != 0 || row->is_doomed || row->move != MOVE_IN_PLACE) {
        return true;
    }
    if (!row_has_content(row) || row->has_stand_in || database_cache_is_usable(row) ||
        vid_equal(&row->saved, &row->listing.head)) {
        return false;
    }

    /* A file that is only behind is at its name already. One that has never been saved is not. */
    seed = catalog_seed(&n->self.cluster, row->listing.id);
    return vid_equal(&row->saved, &seed);
}

static bool awaits_any(const struct node *n)
{
    for (unsigned i = catalog_size(n); i > 0; i--) {
        if (is_awaited(n, catalog_at(n, i - 1))) {
            return true;
        }
    }
    return false;
}

/* Returns a number that changes while the member works on the awaited files. New entries are no progress while a file
 * is stuck, or a busy cluster would make the wait endless. */
static uint64_t progress_of(struct node *n)
{
    uint64_t sum = awaits_any(n) ? 0 : catalog_position(n);

    if (receiver_replica(n) != NULL) {
        sum += receiver_replica(n)->db->id + receiver_next_page(n);
    }
    for (unsigned i = 0; i < catalog_size(n); i++) {
        const struct catalog_row *row = catalog_at(n, i);

        if (is_awaited(n, row)) {
            sum += row->replica != NULL ? applier_replay_from(row->replica) + 1 : 1;
        }
    }
    return sum;
}

/* Answers when no file is awaited, or at the deadline. The number is twice the progress, plus 1 if the names are
 * current. */
static void wait_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    bool is_current = !awaits_any(n);

    if (!is_current && call_may_wait(n, call)) {
        call_park(n, call);
    } else {
        call_answer(call, DUST_OK, NULL, 2 * progress_of(n) + is_current, NULL);
    }
}

int name_wait(struct node *n, uint32_t timeout_ms, struct name_status *out, struct err *e)
{
    struct call_result r = {.num = 0};
    int rv = jobs_call(n, wait_run, 0, 0, timeout_ms, &r, e);

    *out = (struct name_status){.is_current = r.num % 2 != 0, .progress = r.num / 2, .election_ms = n->opt.election_ms};
    return rv;
}
