#include "raft/databases/replica_parts.h"

#include <stdlib.h>

#include "raft/core/jobs.h"
#include "raft/core/state.h"
#include "raft/databases/member_wait.h"
#include "raft/health/repair.h"
#include "raft/health/scrub.h"
#include "raft/lease/lease_leader.h"
#include "raft/lease/lease_member.h"
#include "raft/lease/read_lease_member.h"
#include "raft/replication/applier.h"
#include "raft/replication/checkpointer.h"
#include "raft/replication/outcome.h"
#include "raft/replication/outcome_ring.h"
#include "raft/replication/proposer.h"
#include "raft/replication/read_index.h"
#include "raft/replication/submit.h"
#include "raft/replication/unchanged.h"
#include "vfs/store/mirror.h"
#include "vfs/store/read_lease.h"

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

/* Allocates a database's replica with all its parts, or nothing if memory runs out. */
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
    /* Only an added database has a label. The first database has the id 0. */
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

/* Implements replicator.confirm_read. Besides the confirmations of reads, that carries the wait for all members and a
 * wake-up. */
static int confirm(void *replica, int request, uint32_t freshness_ms, uint32_t timeout_ms, struct err *e)
{
    switch (request) {
    case CONFIRM_ALL_MEMBERS:
        member_wait_for_members(replica, timeout_ms);
        return DUST_OK;
    case CONFIRM_WAKE:
        wake(replica);
        return DUST_OK;
    default:
        return read_index_confirm(replica, request, freshness_ms, timeout_ms, e);
    }
}

/* Confirms a commit that has changed nothing, and waits for the holders of read leases as any commit does. An INSERT OR
 * IGNORE that finds its row there has returned too, so a later read must see that row. */
static int confirm_unchanged(void *replica, uint64_t seq, uint64_t grant, uint32_t timeout_ms, struct err *e)
{
    struct replica *r = replica;
    int rv = unchanged_confirm(r, seq, grant, timeout_ms, e);

    if (rv == DUST_OK && read_lease_state(r->db->store) != READ_LEASE_OFF &&
        database_wait_agreed(r->db, seq, timeout_ms) == DUST_OK) {
        read_lease_await_holders(r);
    }
    return rv;
}

/* Finds out whether a transaction has committed, and if so waits until the holders of read leases show it. */
static int took_effect(
    void *replica, const struct vid *id, const struct vid *parent, uint32_t timeout_ms, enum effect *out, struct err *e)
{
    int rv = outcome_took_effect(replica, id, parent, timeout_ms, out, e);

    if (rv == DUST_OK && *out == EFFECT_TAKEN) {
        read_lease_await_holders(replica);
    }
    return rv;
}

void replica_connect(struct replica *r)
{
    mirrors_set_awaited(r->db->store);
    r->db->rep = (struct replicator){.ctx = r,
        .room = submit_request_size(),
        .submit = submit_from_sql,
        .hurry = jobs_flush_group,
        .confirm_read = confirm,
        .confirm_unchanged = confirm_unchanged,
        .took_effect = took_effect,
        .found_damage = wake,
        .turn_changed = wake};
}
