/* Read leases: a read on a member that holds one sees every commit that has returned on any member. Readers do not wait
 * for that. Writers do: a commit returns only when every holder shows it.
 *
 * A lease is a ReadIndex (replication/read_index.c) whose answer stays good for READ_LEASE_MS from the request. A member
 * has one for all its databases. It *shows* an index when it has applied it. The leader's part is in
 * read_lease_leader.c, and the readers' part in vfs/store/read_lease.h. The only member of a cluster needs no lease.
 *
 *   RPC_READ_LEASE          member to leader: what it shows, and every RENEW_MS a request
 *   RPC_READ_LEASE_ANSWER   leader to member: a grant or a refusal, or what the other holders show
 *
 *   off ──there are other members──▶ idle
 *   idle ──somebody reads──▶ asking: readers wait
 *   asking, waived, held ──it shows the index of a grant──▶ held
 *   asking ──no leader, no answer in time, or a refusal──▶ waived: each reader asks, or goes on at `local`
 *   held ──a refusal, or the lease expires──▶ waived
 *   held, waived ──the word expires because this process has stood still──▶ asking
 *   held, waived ──nobody has read for IDLE_MS──▶ idle
 *   held ──other members have committed UNREAD_COMMITS_MAX times since the last read──▶ idle
 *
 * The last step keeps a rare reader, such as a health check, from slowing every commit. Its next read asks again, which
 * costs about as much as those commits have paid.
 *
 * Invariants
 *   - If a commit has returned, every member whose lease has not expired shows it.
 *   - A member stops publishing a lease before it reports that it has released it.
 *   - No writer waits longer than READ_LEASE_OVER_MS. A lease that was requested after the commit includes it, and every
 *     other one has expired by then.
 *   - The wait follows the commit, and never changes its result. So no data depends on a clock.
 *
 * Failure cases
 *   - A message is lost: the next request repeats the report, and a writer's member asks again at each tick.
 *   - The leader changes: the lease runs on, and the member reports to the new leader at once.
 *   - A database is paused or replays the log: it has no lease meanwhile, and holds up no commit.
 *   - This machine's clock stops with the machine: reads can miss commits until the member has read its socket. */
#include "raft/lease/read_lease_member.h"

#include <assert.h>
#include <stdlib.h>

#include "raft/core/jobs.h"
#include "raft/core/rpc.h"
#include "raft/core/state.h"
#include "raft/lease/read_lease_leader.h"
#include "raft/replication/applier.h"
#include "raft/replication/fsm.h"
#include "vfs/store/read_lease.h"
#include "vfs/util/bug.h"

#define RENEW_MS 100U
#define IDLE_MS 10000U
#define UNREAD_COMMITS_MAX 8U
#define UNREAD_LEAST_MS 10U  /* so that a reader that has waited for the lease gets to use it */
#define REQUEST_TIME_SHIFT 8 /* a request's number is its time, so it also grows from one process to the next */

/* Times are by clock_boot_ms(). */
struct read_lease_member {
    enum read_lease_state state; /* these two are published, and do not change while it is asking */
    uint64_t until_ms;
    bool is_asking, has_asked_twice;
    uint64_t asking_since_ms;
    uint64_t read_ms, held_since_ms, polled_ms, resumed_ms;
    unsigned unread_commits;            /* of other members, since the last read. Those applied together count once */
    raft_index counted, counted_before; /* the applied index at the last two counts */
    uint64_t seen_ticks;
    bool is_alone;

    uint64_t request;                /* the newest */
    uint64_t released;               /* answers to requests up to this one are ignored */
    uint64_t renew_ms;               /* when the next request is due */
    struct read_lease_answer answer; /* waits until its index is shown; request 0: none */
    raft_term term;
    raft_index shown, reported;
    bool must_report;

    raft_index visible;     /* the other holders show what is committed up to here, */
    raft_term visible_term; /* as long as this term lasts */
    raft_index awaited, awaited_at_tick;
    uint64_t awaited_ms; /* by node_now() */
};

struct read_lease_member *read_lease_member_new(void)
{
    struct read_lease_member *m = calloc(1, sizeof *m);

    if (m != NULL) {
        m->visible = UINT64_MAX; /* there is no lease before the first term */
    }
    return m;
}

static bool wants_lease(const struct read_lease_member *m)
{
    return m->is_asking || m->state > READ_LEASE_IDLE;
}

/* ---- states ---- */

static void enter(struct read_lease_member *m, enum read_lease_state state, uint64_t until_ms)
{
    /* Off leads only to idle, and idle only to asking. The member can stop in any state. */
    assert(state == READ_LEASE_OFF || (m->state == READ_LEASE_OFF ? state == READ_LEASE_IDLE : wants_lease(m)));
    m->state = state;
    m->until_ms = until_ms;
    m->is_asking = false;
}

/* Releases all requests so far, so that their answers are ignored, and has the leader told. */
static void forget_requests(struct read_lease_member *m)
{
    m->released = m->request;
    m->answer.request = 0;
    m->must_report = true;
}

static void begin_asking(struct read_lease_member *m, uint64_t now)
{
    assert(m->state != READ_LEASE_OFF && !m->is_asking);
    if (m->request == 0) {
        m->request = now << REQUEST_TIME_SHIFT;
    }
    forget_requests(m);
    m->is_asking = true;
    m->has_asked_twice = false;
    m->asking_since_ms = m->renew_ms = now;
}

/* Shows the lease's state to the readers of each database. One that lags behind the log has no lease. */
static void publish(struct node *n)
{
    uint64_t word = read_lease_word(n->read_lease_member->state, n->read_lease_member->until_ms);

    FOR_EACH_REPLICA (r, n) {
        read_lease_publish(r->db->store, applier_lags(r) ? 0 : word, n->read_lease_member->is_alone);
    }
}

static void turn_off(struct node *n)
{
    struct read_lease_member *m = n->read_lease_member;

    if (m->state != READ_LEASE_OFF) {
        enter(m, READ_LEASE_OFF, 0);
        forget_requests(m);
        m->shown = 0;
    }
    publish(n);
}

/* Returns whether the member has applied something since the last call. A commit is known to be this member's own only
 * once its writer has waited for it, so each is counted one step late. */
static bool count_commits(struct node *n)
{
    struct read_lease_member *m = n->read_lease_member;
    raft_index applied = fsm_applied(n);

    if (applied == m->counted) {
        return false;
    }
    if (m->awaited <= m->counted_before) {
        m->unread_commits++;
    }
    m->counted_before = m->counted;
    m->counted = applied;
    return true;
}

/* Has the lease cost the other members' writers more than it has saved this member's readers? */
static bool is_wasted(const struct read_lease_member *m, uint64_t now)
{
    bool is_recent = now - m->read_ms < UNREAD_LEAST_MS || now - m->held_since_ms < UNREAD_LEAST_MS;

    return m->state == READ_LEASE_HELD && !m->is_asking && !is_recent && m->unread_commits >= UNREAD_COMMITS_MAX;
}

/* Asks for a lease when somebody has read, and gives it back when it no longer pays. */
static void follow_readers(struct node *n, uint64_t now)
{
    struct read_lease_member *m = n->read_lease_member;
    bool has_read = false;

    FOR_EACH_REPLICA (r, n) {
        has_read |= read_lease_was_used(r->db->store);
    }
    if (has_read) {
        m->read_ms = now;
        m->unread_commits = 0;
    }
    if (has_read && !wants_lease(m)) {
        begin_asking(m, now);
    } else if (wants_lease(m) && (now - m->read_ms >= IDLE_MS || is_wasted(m, now))) {
        /* The time tells a reader that is still waiting until when the lease was good. */
        enter(m, READ_LEASE_IDLE, now < m->until_ms ? now : m->until_ms);
        forget_requests(m);
    }
}

/* Decides whether readers should go on waiting for the leader's answer. A holder that has stood still may have lost
 * sight of its leader only for that reason. */
static bool may_get_answer(struct node *n)
{
    const char *address;

    if (node_is_leader(n) || n->read_lease_member->state == READ_LEASE_HELD) {
        return true;
    }
    return node_leader(n, &address) != 0 && peers_connected(n->peers, address);
}

/* Makes the changes of state that time causes: the lease expires, or the readers stop waiting for one. */
static void follow_clock(struct node *n, uint64_t now)
{
    struct read_lease_member *m = n->read_lease_member;
    bool has_expired = now >= m->until_ms;

    /* The process has just been stalled, which says nothing about the leader. Ask before readers go on without a
     * lease. */
    if (!m->is_asking && has_expired && now - m->resumed_ms < READ_LEASE_MS) {
        begin_asking(m, now);
    }
    if (m->is_asking) {
        if (now - m->asking_since_ms >= READ_LEASE_MS || !may_get_answer(n)) {
            enter(m, READ_LEASE_UNANSWERED, now + READ_LEASE_MS);
        }
    } else if (m->state == READ_LEASE_HELD && has_expired) {
        /* If a grant is waiting for its index to be shown, the leader has answered and this member is behind. */
        enter(m, m->answer.request != 0 ? READ_LEASE_BEHIND : READ_LEASE_UNANSWERED, now + READ_LEASE_MS);
    } else if (m->state != READ_LEASE_HELD && now >= m->renew_ms) {
        /* Readers go on without a lease for as long as this loop keeps running. */
        m->until_ms = now + READ_LEASE_MS;
    }
}

static void update_shown(struct node *n)
{
    struct read_lease_member *m = n->read_lease_member;

    if (fsm_applied(n) > m->shown && fsm_stuck(n) == NULL && !n->disputed) {
        m->shown = fsm_applied(n);
    }
}

/* ---- the leader's answers ---- */

/* A grant counts from when it was requested, and that time is part of the request's number. */
static uint64_t expiry_of(const struct read_lease_answer *grant)
{
    return (grant->request >> REQUEST_TIME_SHIFT) + READ_LEASE_MS;
}

/* Begins or extends the lease once this member shows the index of the pending grant. */
static void use_grant(struct read_lease_member *m, uint64_t now)
{
    uint64_t until_ms = BUG(EXPIRY) ? now + READ_LEASE_MS : expiry_of(&m->answer);

    assert(m->answer.request > m->released && m->answer.term == m->term);

    /* Drop a grant that has expired, or that would not extend the lease. */
    if (now >= until_ms || (m->state == READ_LEASE_HELD && until_ms <= m->until_ms)) {
        m->answer.request = 0;
    } else if (m->shown >= m->answer.index || BUG(UNSHOWN)) {
        if (m->state != READ_LEASE_HELD || m->is_asking) {
            m->held_since_ms = now;
            m->unread_commits = 0;
        }
        enter(m, READ_LEASE_HELD, until_ms);
        m->answer.request = 0;
    }
}

/* Acts on a pending refusal. Readers that are waiting still get what the leader had. A member that was only behind may
 * have its lease then. */
static void use_refusal(struct read_lease_member *m, uint64_t now)
{
    if (m->is_asking && m->shown < m->answer.index) {
        return;
    }
    if (m->is_asking && !m->has_asked_twice && m->answer.state == READ_LEASE_BEHIND) {
        m->has_asked_twice = true;
        m->renew_ms = now;
    } else {
        enter(m, (enum read_lease_state)m->answer.state, now + READ_LEASE_MS);
    }
    forget_requests(m);
}

/* Keeps a grant, a refusal or a notice from the leader. The next poll acts on a grant or a refusal. */
void read_lease_member_told(struct node *n, const struct read_lease_answer *answer)
{
    struct read_lease_member *m = n->read_lease_member;
    bool is_expected = answer->request > m->released && answer->request <= m->request;
    bool is_refusal = answer->state > READ_LEASE_HELD && answer->state <= READ_LEASE_SLOW;

    if (answer->term != n->raft.current_term) {
        return;
    }

    /* Request 0 marks a notice of what the other holders show. Of several grants the oldest is kept, or a member that
     * is always a little behind would never reach the index of one. */
    if (answer->request == 0 && (answer->term != m->visible_term || answer->index > m->visible)) {
        m->visible = answer->index;
        m->visible_term = answer->term;
    } else if (is_expected && (is_refusal || (answer->state == READ_LEASE_HELD && m->answer.request == 0))) {
        m->answer = *answer;
    }
}

/* ---- reports ---- */

static raft_index shown_by_others(const struct node *n)
{
    const struct read_lease_member *m = n->read_lease_member;

    return m->visible_term == n->raft.current_term ? m->visible : 0;
}

static uint64_t next_request(struct read_lease_member *m, uint64_t now)
{
    uint64_t by_time = now << REQUEST_TIME_SHIFT;

    m->request = by_time > m->request ? by_time : m->request + 1;
    m->renew_ms = now + RENEW_MS;
    return m->request;
}

/* Tells the leader what this member shows, and asks for a lease if that is due. Sends nothing if there is no news. */
static void report_to_leader(struct node *n, uint64_t now, bool is_tick)
{
    struct read_lease_member *m = n->read_lease_member;
    struct read_lease_report report = {.term = m->term, .shown = m->shown, .released = m->released};
    const char *address;
    raft_id leader = node_leader(n, &address);
    bool is_urgent;

    report.is_held = m->state == READ_LEASE_HELD;
    report.wants = wants_lease(m);
    if (report.wants && now >= m->renew_ms) {
        report.request = next_request(m, now);
    }

    /* A writer that has waited since the last tick may have missed the leader's notice. */
    if (is_tick) {
        report.has_writers = m->awaited_at_tick > shown_by_others(n) && node_now(n) - m->awaited_ms < READ_LEASE_MS;
        m->awaited_at_tick = m->awaited;
    }
    is_urgent = m->must_report || report.request != 0 || report.has_writers;
    if (!is_urgent && m->shown == m->reported) {
        return;
    }
    if (node_is_leader(n)) {
        read_lease_leader_reported(n, n->self.id, n->boot, &report);
    } else if (leader == 0) {
        return;
    } else if (is_urgent || m->shown != m->awaited) {
        rpc_send(n, address, leader, read_lease_report_encode(&report));
    } else { /* no other member waits for this member's own commit */
        rpc_send_soon(n, address, leader, read_lease_report_encode(&report));
    }
    m->must_report = false;
    m->reported = m->shown;
}

/* Takes the lease through the steps that are due, and publishes the result to the readers. */
static void keep_lease(struct node *n, uint64_t now)
{
    struct read_lease_member *m = n->read_lease_member;
    bool has_applied = count_commits(n);

    if (m->state == READ_LEASE_OFF) {
        enter(m, READ_LEASE_IDLE, now);
    }

    /* While a lease is wanted, it is enough to look for reads at each renewal and after each commit. */
    if (!wants_lease(m) || now >= m->renew_ms || has_applied) {
        follow_readers(n, now);
    }
    if (wants_lease(m)) {
        update_shown(n);
        follow_clock(n, now);
    }
    if (m->answer.request != 0 && m->answer.state == READ_LEASE_HELD) {
        use_grant(m, now);
    } else if (m->answer.request != 0) {
        use_refusal(m, now);
    }
    publish(n);
}

/* Until the last other member's removal is applied, that one may have commits which this one lacks. */
static bool is_alone(const struct node *n)
{
    if (n->raft.configuration.n != 1 || !node_knows(n, n->self.id)) {
        return false;
    }
    return n->read_lease_member->is_alone || !inside_has_change(&n->raft, n->raft.last_applied + 1);
}

/* The leader is told, so that no commit waits for this member's lease to expire. */
void read_lease_member_stop(struct node *n)
{
    bool was_on = n->read_lease_member->state != READ_LEASE_OFF;

    turn_off(n);
    if (was_on && n->running && n->peers != NULL) {
        report_to_leader(n, clock_boot_ms(), false);
    }
}

/* Brings this member's read lease up to date, and reports to the leader. */
void read_lease_member_poll(struct node *n)
{
    struct read_lease_member *m = n->read_lease_member;
    bool is_tick = m->seen_ticks != n->ticks;
    uint64_t now = clock_boot_ms();

    /* Ticks come far more often than this, so the process has been stalled. */
    if (now - m->polled_ms > RENEW_MS) {
        m->resumed_ms = now;
    }
    m->polled_ms = now;
    m->seen_ticks = n->ticks;

    /* The former leader will not answer, and the new one needs a report. */
    if (m->term != n->raft.current_term) {
        m->term = n->raft.current_term;
        forget_requests(m);
    }
    m->is_alone = is_alone(n);
    if (n->raft.configuration.n > 1 && n->state != NODE_FAILED) {
        keep_lease(n, now);
    } else {
        turn_off(n);
    }
    report_to_leader(n, now, is_tick);

    /* The leader gets no notices, and reads from its own records what the other holders show. */
    if (node_is_leader(n)) {
        m->visible = read_lease_leader_visible(n);
        m->visible_term = m->term;
    }
}

/* ---- writers ---- */

/* Notes that a writer waits for this index, and returns the highest one that all holders of read leases show. */
raft_index read_lease_visible(struct replica *r, raft_index awaited)
{
    struct node *n = r->node;
    struct read_lease_member *m = n->read_lease_member;
    raft_index visible = shown_by_others(n);

    if (awaited > m->awaited) {
        m->awaited = awaited;
    }
    if (visible < awaited) {
        m->awaited_ms = node_now(n);
    }
    return visible;
}

/* The job of read_lease_await_holders. The arguments are the database and the index. */
static void await_holders(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    struct replica *r = n->running && !n->stopping ? replica_find(n, call->arg[0]) : NULL;

    if (r != NULL && read_lease_visible(r, call->arg[1]) < call->arg[1] && clock_ms() < call->deadline_ms) {
        call_park(n, call);
    } else {
        call_answer(call, DUST_OK, NULL, 0, NULL);
    }
}

void read_lease_await_holders(struct replica *r)
{
    struct head_info head;

    store_agreed(r->db->store, &head);
    jobs_call(r->node, await_holders, r->id, head.index, READ_LEASE_OVER_MS, NULL, NULL);
}
