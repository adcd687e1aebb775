#include "raft/databases/replica_parts.h"

#include <stdlib.h>

#include "raft/core/jobs.h"
#include "raft/core/state.h"
#include "raft/databases/member_wait.h"
#include "raft/databases/viewers.h"
#include "raft/health/repair.h"
#include "raft/health/scrub.h"
#include "raft/lease/lease_leader.h"
#include "raft/lease/lease_member.h"
#include "raft/replication/applier.h"
#include "raft/replication/checkpointer.h"
#include "raft/replication/outcome.h"
#include "raft/replication/outcome_ring.h"
#include "raft/replication/proposer.h"
#include "raft/replication/read_index.h"
#include "raft/replication/submit.h"
#include "raft/replication/unchanged.h"
#include "vfs/store/mirror.h"

/* Each part: its field in `struct replica`, and its constructor. A new part holds nothing but its own memory. */
#define REPLICA_PARTS(X)                                                                                               \
    X(applier, applier_new)                                                                                            \
    X(checkpointer, checkpointer_new)                                                                                  \
    X(outcomes, outcome_ring_new)                                                                                      \
    X(submit, submit_new)                                                                                              \
    X(lease_leader, lease_leader_new)                                                                                  \
    X(lease_member, lease_member_new)                                                                                  \
    X(repair, repair_new)                                                                                              \
    X(scrub, scrub_new)

void replica_destroy(struct replica *r)
{
    if (r == NULL) {
        return;
    }
    if (r->applier != NULL) {
        applier_deinit(r);
    }
#define FREE_PART(field, constructor) free(r->field);
    REPLICA_PARTS(FREE_PART)
#undef FREE_PART
    free(r->label);
    free(r);
}

struct replica *replica_create(struct node *n, struct database *db, uint64_t id)
{
    struct replica *r = calloc(1, sizeof *r);
    bool complete = true;

    if (r == NULL) {
        return NULL;
    }
    r->node = n;
    r->db = db;
    r->id = id;
#define NEW_PART(field, constructor)                                                                                   \
    r->field = (constructor)();                                                                                        \
    complete = complete && r->field != NULL;
    REPLICA_PARTS(NEW_PART)
#undef NEW_PART
    if (complete && id != 0) {
        r->label = calloc(1, sizeof *r->label);
        complete = r->label != NULL;
    }
    r->sequence = complete ? proposer_hold(n, id) : NULL;
    if (r->sequence == NULL) {
        replica_destroy(r);
        return NULL;
    }
    return r;
}

static void wake(void *replica)
{
    jobs_wake(((struct replica *)replica)->node);
}

static int confirm(void *replica, int level, uint32_t freshness_ms, uint32_t timeout_ms, struct err *e)
{
    switch (level) {
    case CONFIRM_ALL_MEMBERS:
        member_wait_for_members(replica, timeout_ms);
        return DUST_OK;
    case CONFIRM_VIEWERS:
        member_wait_for_viewers(replica);
        return DUST_OK;
    case CONFIRM_NEW_VIEW:
        viewers_look(((struct replica *)replica)->node);
        return DUST_OK;
    default:
        return read_index_confirm(replica, level, freshness_ms, timeout_ms, e);
    }
}

void replica_connect(struct replica *r)
{
    mirrors_set_awaited(r->db->store);
    if (r->id != 0) {
        viewers_publish(r); /* it may have been asleep when another member told of a view */
    }
    r->db->rep = (struct replicator){.ctx = r,
        .room = submit_request_size(),
        .submit = submit_from_sql,
        .hurry = jobs_hurry,
        .confirm_read = confirm,
        .confirm_unchanged = unchanged_confirm,
        .took_effect = outcome_took_effect,
        .found_damage = wake,
        .turn_changed = wake};
}
