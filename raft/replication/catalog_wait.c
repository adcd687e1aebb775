#include "raft/replication/catalog_wait.h"

#include "raft/core/jobs.h"
#include "raft/core/state.h"
#include "raft/replication/catalog.h"
#include "vfs/util/clock.h"

/* Answers once the catalog has reached the index in arg[0], or at the deadline. */
static void wait_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    bool is_known = catalog_position(n) >= call->arg[0];

    catalog_publish(n); /* it has not been, if the last entry is one of Raft's own */
    if (!is_known && call_may_wait(n, call)) {
        call_park(n, call);
    } else {
        call_answer(call, is_known ? DUST_OK : DUST_BUSY, NULL, 0, NULL);
    }
}

int catalog_wait_for(struct node *n, uint64_t index, uint64_t until_ms)
{
    uint64_t now = clock_ms();

    if (catalog_published(n) >= index) {
        return DUST_OK;
    }
    return jobs_call(n, wait_run, index, 0, now < until_ms ? (uint32_t)(until_ms - now) : 1, NULL, NULL);
}
