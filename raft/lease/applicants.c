#include "raft/lease/applicants.h"

#include "raft/core/health_table.h"
#include "raft/lease/lease_leader_impl.h"

#define QUIET_TIMEOUTS 5U /* election timeouts */
#define SLOWER_US 15000U
#define SLOWER_FACTOR 3U
#define REST_FLUSHES 8U

/* Finds the leader's record of a member, or starts one in a free place. NULL: the table is full. */
struct applicant *applicant_of(struct replica *r, raft_id id)
{
    struct applicant *unused = NULL;

    for (unsigned i = 0; i < MAX_MEMBERS; i++) {
        struct applicant *a = &r->lease_leader->applicants[i];

        if (a->id == id) {
            return a;
        }

        /* The record of an id that is not in the configuration is empty, or a former member's. */
        if (unused == NULL && !node_knows(r->node, a->id)) {
            unused = a;
        }
    }
    if (unused != NULL) {
        *unused = (struct applicant){.id = id};
    }
    return unused;
}

bool applicant_alive(const struct node *n, const struct applicant *a)
{
    return a->id != 0 && (a->id == n->self.id || node_now(n) - a->heard_ms <= n->raft.election_timeout);
}

/* Its flush time, if that is much longer than the leader's. Otherwise 0. */
static uint64_t slower_flush_ms(const struct node *n, raft_id id)
{
    struct health_line theirs, own;

    return health_table_last(n, id, &theirs) && health_table_last(n, n->self.id, &own) &&
                   theirs.flush_us >= SLOWER_US && theirs.flush_us / SLOWER_FACTOR >= own.flush_us
               ? theirs.flush_us / 1000
               : 0;
}

bool applicant_is_quick(const struct node *n, const struct applicant *a)
{
    return slower_flush_ms(n, a->id) == 0 && !health_table_has(n, a->id, HEALTH_SLOW);
}

/* Decides whether this member's request for the lease counts now. Each turn of a member keeps the others waiting for a
 * flush or two of its disk. So while they write, a member with a slower disk rests between its turns, and one that
 * calls itself slow gets none. */
static bool is_asking(const struct replica *r, const struct applicant *a)
{
    const struct node *n = r->node;
    uint64_t now = node_now(n);

    if (!a->wants || !applicant_alive(n, a)) {
        return false;
    }
    return now - r->lease_leader->quick_writer_ms >= (uint64_t)QUIET_TIMEOUTS * n->raft.election_timeout ||
           (!health_table_has(n, a->id, HEALTH_SLOW) && now - a->turn_ms >= REST_FLUSHES * slower_flush_ms(n, a->id));
}

/* Is a ahead of b in the queue? */
static bool is_before(const struct applicant *a, const struct applicant *b, uint64_t now)
{
    bool a_penalized = now < a->penalty_ms, b_penalized = now < b->penalty_ms;

    return a_penalized != b_penalized ? b_penalized : a->position < b->position;
}

/* Of the members with transactions in flight, the one that held the lease last. NULL: there are none. */
static const struct applicant *last_with_transactions(const struct replica *r)
{
    const struct applicant *last = NULL;

    for (unsigned i = 0; i < MAX_MEMBERS; i++) {
        const struct applicant *a = &r->lease_leader->applicants[i];

        if (applicant_alive(r->node, a) && a->in_flight != 0 && (last == NULL || a->last_held > last->last_held)) {
            last = a;
        }
    }
    return last;
}

raft_id applicants_next(const struct replica *r)
{
    const struct applicant *first = r->lease_leader->recovery_until_ms != 0 ? last_with_transactions(r) : NULL;

    if (first != NULL) {
        return first->id;
    }
    for (unsigned i = 0; i < MAX_MEMBERS; i++) {
        const struct applicant *a = &r->lease_leader->applicants[i];

        if (is_asking(r, a) && (first == NULL || is_before(a, first, node_now(r->node)))) {
            first = a;
        }
    }
    return first != NULL ? first->id : r->node->self.id;
}

bool applicants_waiting(struct replica *r)
{
    const struct applicant *holder = applicant_of(r, r->lease_holder);
    bool idle = holder == NULL || !holder->wants;

    for (unsigned i = 0; i < MAX_MEMBERS; i++) {
        const struct applicant *a = &r->lease_leader->applicants[i];

        if (is_asking(r, a) && a->id != r->lease_holder && (idle || node_now(r->node) >= a->penalty_ms)) {
            return true;
        }
    }
    return false;
}

bool applicants_contend(const struct replica *r)
{
    for (unsigned i = 0; i < MAX_MEMBERS; i++) {
        const struct applicant *a = &r->lease_leader->applicants[i];

        if (is_asking(r, a) && a->id != r->lease_holder && node_now(r->node) >= a->penalty_ms) {
            return true;
        }
    }
    return false;
}
