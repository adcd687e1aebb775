/* The write lease, as the leader grants it. lease_member.c says what the lease is for and describes the messages.
 *
 *   recovering ──every reachable member has reported, or RECOVERY_MS have passed──▶ free
 *   free ──to the member that asked first, or to the leader itself if nobody asks──▶ granted ──it says so──▶ taken
 *   granted ──not taken up for an election timeout, and another member wants it──▶ revoked
 *   taken ──the time slice is over, and another member wants it──▶ revoked
 *   revoked, or shared ──the holder releases it──▶ released ──everything that the holder staged is proposed──▶ free
 *
 * A grant becomes shared as soon as another member wants the lease, and an idle holder then releases it at once. Time
 * slices only end the turn of a holder that stays busy. While several members write, a follower's grant is shared from
 * the start, so that an idle lease waits at the leader, one round trip from everybody. A follower that turns out to be
 * the only writer keeps the lease.
 *
 * The next grant does not wait for a commit. It leaves with the previous holder's last transaction, which the next
 * holder can often commit by itself (replication/early_commit.c).
 *
 * Between distant members, a grant is also awaited while another member wants the lease. Then even a busy holder releases
 * it as soon as each of its writers has had the lock. The leader takes a turn between two followers if it has many
 * writers, and they begin on top of the follower's transactions (replication/uncommitted.c).
 *
 * Invariant: a grant's number is never reused, not even in another term.
 *
 * Failure cases
 *   - The holder is silent for an election timeout: the lease is free again.
 *   - The holder of an added database's lease hears nothing, but goes on repeating its request: that counts as silence.
 *   - A large transaction is still arriving after the release. The next member waits as long as chunks come, so that
 *     its transaction does not take that one's place. The leader gives up after an election timeout without a chunk, or
 *     after ten if the holder is alive and says that it has something in flight.
 *   - The leader changes. The new one grants nothing until it knows what is in flight, and then starts with the member
 *     that has something, so that writers see a pause and not an error. If several have, it picks the one that held the
 *     lease last, whose transactions are based on the others'.
 *   - A member's disk is slow: while other members write, it gets the lease less often or never (applicants.c).
 *   - The leader's own event loop stalls: that time does not count as anybody's silence. */
#include "raft/lease/lease_leader.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "raft/core/group.h"
#include "raft/core/health_table.h"
#include "raft/core/rpc.h"
#include "raft/lease/cluster_status.h"
#include "raft/lease/lease_leader_impl.h"
#include "raft/lease/lease_member.h"
#include "raft/lease/read_lease_leader.h"
#include "raft/membership/versions.h"
#include "raft/replication/catalog.h"
#include "raft/replication/early_commit.h"
#include "raft/replication/proposer.h"
#include "raft/replication/submit.h"
#include "vfs/store/commit_time.h"

#define RECOVERY_MS 1000u      /* how long a new leader waits for the members' reports */
#define RECOVERY_MIN_MS 150u   /* the same, for a member that libraft has not heard from either */
#define IN_FLIGHT_TIMEOUTS 10u /* election timeouts to wait for a released holder that has something in flight */
#define PENALTY_TIMEOUTS 4u    /* election timeouts for which a member that could not take up a grant comes last */
#define IDLE_MS 10u            /* without a transaction, after which the holder counts as idle */
#define UNUSED_MS 200u         /* without a transaction, after which an added database's lease is asked back */
#define REMIND_MS 100u         /* between two repetitions of an added database's state */
#define GRANT_TERM_SHIFT 32    /* the term is the upper half of a grant's number */
#define STEPS_MAX 4u           /* of the lease in one poll; enough to pass through the leader itself */
#define STALL_MS ((uint64_t)4 * TICK_MS)

struct lease_leader *lease_leader_new(void)
{
    return calloc(1, sizeof(struct lease_leader));
}

/* Sends one member the state of the lease. `roster` is NULL unless this is a status heartbeat. */
static void send_state(struct replica *r, raft_id id, const char *address, const uint8_t *roster, size_t roster_len)
{
    struct node *n = r->node;
    struct lease_state state = {
        .holder = r->lease_holder,
        .grant = r->lease_leader->grant,
        .revoked = r->lease_leader->revoked,
        .shared = r->lease_leader->shared,
        .awaited = r->lease_leader->awaited,
        .last_proposed = *proposer_tail(r),
        .roster = roster,
        .roster_len = (uint32_t)roster_len,
    };
    uint8_t releases[VERSIONS_TABLE_SIZE];

    /* The status of the members travels only with the lease of the first database. */
    if (r->id == 0) {
        cluster_status_fill_state(n, id, &state, releases);
    } else {
        state.term = n->raft.current_term;
    }
    if (id == n->self.id) {
        lease_member_update(r, &state);
    } else {
        rpc_send(n, address, id, note_about(r->id, lease_state_encode(&state)));
    }
}

static void send_state_to(struct replica *r, raft_id id)
{
    const struct raft_server *s = inside_server(&r->node->raft, id);

    if (s != NULL) {
        send_state(r, id, node_address(r->node, s), NULL, 0);
    }
}

static void send_heartbeat(struct replica *r)
{
    struct node *n = r->node;
    uint8_t roster[ROSTER_BYTES_MAX];
    size_t len = r->id == 0 ? cluster_status_begin_heartbeat(n, roster) : 0;

    for (unsigned i = 0; i < n->raft.configuration.n; i++) {
        const struct raft_server *s = &n->raft.configuration.servers[i];

        if (s->role != RAFT_SPARE) {
            send_state(r, s->id, node_address(n, s), roster, len);
        }
    }
}

/* Record that this follower gets the lease. True: no other member has written lately. */
static bool is_sole_writer(const struct replica *r, raft_id id)
{
    struct lease_leader *l = r->lease_leader;

    /* The first writer of a term keeps the lease at once. An added database's lease has to return to the leader, so
     * that the database can sleep. */
    if (l->last_writer == 0 && r->id == 0) {
        l->repeats = SOLE_WRITER_GRANTS;
    } else if (l->last_writer != id) {
        l->repeats = 0;
    } else if (l->repeats < SOLE_WRITER_GRANTS) {
        l->repeats++;
    }
    l->last_writer = id;
    return l->repeats == SOLE_WRITER_GRANTS;
}

/* Ends the present grant, and notes who has had a turn. The leader has the lease without asking, so only its
 * transactions show that it is a writer. */
static void take_back(struct replica *r)
{
    struct node *n = r->node;
    struct lease_leader *l = r->lease_leader;
    struct applicant *holder = applicant_of(r, r->lease_holder);

    if (holder != NULL) {
        holder->turn_ms = node_now(n);
    }
    if (r->lease_holder == n->self.id && !vid_equal(&l->granted_tail, proposer_tail(r))) {
        l->last_writer = n->self.id;
    }
    r->lease_holder = 0;
}

/* Decides whether the holder should release the lease without waiting for its commits. Between distant members, a
 * holder's writers are away for a round trip in each commit. Another member can use that time, if it can begin as soon
 * as it has stored their transactions. `is_expected`: one is about to ask. */
static bool is_awaited(struct replica *r, bool is_expected)
{
    struct node *n = r->node;

    return (is_expected || applicants_contend(r)) &&
           early_commit_is_used(n, r->lease_holder != n->self.id ? r->lease_holder : applicants_next(r));
}

/* Gives the free lease to this member under a new grant number, and tells the member. */
static void grant_to(struct replica *r, raft_id id)
{
    struct lease_leader *l = r->lease_leader;
    struct applicant *a = applicant_of(r, id);

    /* The leader's many writers are waiting for their commits, and will want the lease again after that. */
    bool leader_returns = l->awaited && l->last_writer == r->node->self.id && submit_count(r) >= GROUP_FULL_MIN;

    assert(node_is_leader(r->node) && proposer_ready(r->node) && id != 0);
    assert(!r->db->turn.open); /* the leader's own writers have stopped too */
    assert(r->lease_holder == 0 && l->recovery_until_ms == 0);
    r->lease_holder = id;
    l->grant = ++r->node->last_grant;
    assert(l->grant > (uint64_t)r->node->raft.current_term << GRANT_TERM_SHIFT);
    l->granted_ms = node_now(r->node);
    l->granted_tail = *proposer_tail(r);
    l->revoked = l->taken = l->released = false;

    /* A follower may keep an idle lease only if it is the only writer. The leader keeps it until somebody asks. */
    l->shared = (id != r->node->self.id && !is_sole_writer(r, id)) || applicants_contend(r);
    if (a != NULL) {
        a->held = 0;
        a->wants = false; /* its next request goes to the end of the queue */
        a->in_flight = 0;
        a->heard_ms = l->granted_ms;
    }
    l->awaited = is_awaited(r, leader_returns);
    send_state_to(r, id);
}

/* During recovery: ask the members that have not reported yet, in case the first message was lost. */
static void ask_for_reports(struct replica *r)
{
    struct node *n = r->node;

    for (unsigned i = 0; i < n->raft.configuration.n; i++) {
        const struct raft_server *s = &n->raft.configuration.servers[i];
        const struct applicant *a = applicant_of(r, s->id);

        if (s->id != n->self.id && s->role != RAFT_SPARE && a != NULL && !a->reported) {
            send_state(r, s->id, node_address(n, s), NULL, 0);
        }
    }
}

/* Has every reachable member reported what it has in flight? */
static bool recovered(struct replica *r)
{
    struct node *n = r->node;
    uint64_t now = node_now(n), since = r->lease_leader->recovery_until_ms - RECOVERY_MS;

    if (now >= r->lease_leader->recovery_until_ms) {
        return true;
    }
    for (unsigned i = 0; i < n->raft.configuration.n; i++) {
        const struct raft_server *s = &n->raft.configuration.servers[i];
        struct applicant *a = applicant_of(r, s->id);

        if (s->id == n->self.id || s->role == RAFT_SPARE || (a != NULL && a->reported)) {
            continue;
        }

        /* A member that libraft does not hear either is probably down, so it gets only a short wait. */
        if (now - since < RECOVERY_MIN_MS || libraft_heard_recently(&n->raft, i)) {
            return false;
        }
    }
    return true;
}

/* Returns how long the holder may keep the lease while others wait. Moving the lease empties the pipeline for about two
 * commits. A few writers are better off with a short wait, and many with fewer moves. An idle holder never gets the
 * longer slice. */
static uint64_t slice_ms(const struct replica *r)
{
    for (unsigned i = 0; i < MAX_MEMBERS; i++) {
        const struct applicant *a = &r->lease_leader->applicants[i];

        if (applicant_alive(r->node, a) && a->id != r->lease_holder && a->wants && !a->many_writers) {
            return SLICE_MS;
        }
    }
    return node_now(r->node) - proposer_taken_ms(r) < IDLE_MS ? SLICE_CONTENDED_MS : SLICE_MS;
}

/* Decides whether the holder has had its time. The slice begins when the holder takes up the lease. Until then it waits
 * for its predecessor's last transaction, which can take longer than a slice; that wait is timed only once the
 * transaction is committed on the leader. */
static bool slice_is_over(struct replica *r)
{
    struct node *n = r->node;
    struct lease_leader *l = r->lease_leader;
    struct head_info head;

    if (!l->taken) {
        store_agreed(r->db->store, &head);
        if (!vid_equal(&head.id, proposer_tail(r))) {
            l->granted_ms = node_now(n);
        }
    }
    return node_now(n) - l->granted_ms >= (l->taken ? slice_ms(r) : n->raft.election_timeout);
}

/* Decides whether to take the lease back without a release. That is done if the holder is silent, or if it has a slow
 * disk and keeps others waiting after a revocation: it may hold the write lock for as long as it waits for that
 * disk. */
static bool holder_is_gone(struct replica *r)
{
    struct node *n = r->node;
    const struct applicant *a = applicant_of(r, r->lease_holder);

    return a == NULL || !applicant_alive(n, a) ||
           (r->lease_leader->revoked && health_table_has(n, a->id, HEALTH_SLOW) &&
               node_now(n) - r->lease_leader->quick_writer_ms < n->raft.election_timeout && applicants_waiting(r));
}

/* After a release: when the last of the transactions that the holder had staged made progress. */
static uint64_t last_progress_ms(const struct replica *r)
{
    return proposer_taken_ms(r) > r->lease_leader->revoked_ms ? proposer_taken_ms(r) : r->lease_leader->revoked_ms;
}

/* How long to wait for more progress. If the holder reports nothing in flight, the rest is lost. If it never took up
 * the lease, what it has in flight is proposed already, and it may be unable to apply that for a long time. */
static uint64_t progress_limit_ms(struct replica *r)
{
    const struct applicant *a = applicant_of(r, r->lease_holder);

    return (uint64_t)r->node->raft.election_timeout *
           (a != NULL && applicant_alive(r->node, a) && a->in_flight != 0 && r->lease_leader->taken ? IN_FLIGHT_TIMEOUTS
                                                                                                    : 1);
}

/* Tell the holder that its grant has changed. */
static void tell_holder(struct replica *r)
{
    raft_id next;

    assert(r->lease_holder != 0 && (r->lease_leader->revoked || r->lease_leader->shared));
    send_state_to(r, r->lease_holder);
    /* Any message flushes the entries that are held back for the next holder, which needs them now. */
    next = applicants_next(r);
    if (r->lease_leader->revoked && next != r->node->self.id) {
        send_state_to(r, next);
    }
}

/* Is an unused lease at a follower all that keeps this database awake? An added database can sleep only when its lease
 * is back at the leader. */
static bool keeps_awake(const struct replica *r)
{
    uint64_t now = node_now(r->node);

    return r->id != 0 && r->lease_holder != r->node->self.id && now - proposer_taken_ms(r) >= UNUSED_MS &&
           now - r->lease_leader->granted_ms >= UNUSED_MS;
}

/* Decides whether the leader should take a turn out of order. The lease passes through the leader on its way between
 * two followers, so a turn there costs no round trip. */
static bool leader_has_many_writers(struct replica *r)
{
    const struct applicant *own = applicant_of(r, r->node->self.id);
    unsigned waiting;
    bool locked;

    turn_state(&r->db->turn, &waiting, &locked);
    return waiting >= LEASE_MANY_WRITERS && own != NULL && own->wants && applicant_is_quick(r->node, own) &&
           node_now(r->node) >= own->penalty_ms;
}

/* Take the next step, if one is due. True: it may have made another one due, because the leader itself answers at once.
 */
static bool advance(struct replica *r)
{
    struct lease_leader *l = r->lease_leader;
    uint64_t now = node_now(r->node);
    bool is_passing = l->awaited && r->lease_holder != r->node->self.id;

    /* After a release, wait until the holder's last transaction is proposed: the next holder has to start from it. */
    if (r->lease_holder != 0) {
        bool drained = l->released && (vid_equal(&l->released_head, proposer_tail(r)) ||
                                          now - last_progress_ms(r) > progress_limit_ms(r));

        if (drained || holder_is_gone(r)) {
            take_back(r);
        }
    }
    if (r->lease_holder == 0) {
        raft_id next = is_passing && leader_has_many_writers(r) ? r->node->self.id : applicants_next(r);

        l->recovery_until_ms = 0;
        grant_to(r, next);
    } else if (!l->revoked && slice_is_over(r) && applicants_waiting(r)) {
        /* Stop even a busy holder. */
        l->revoked = true;
        l->revoked_ms = now;
        tell_holder(r);
    } else if (!l->revoked && !l->released && !l->awaited && is_awaited(r, false)) {
        /* Have the holder release the lease without waiting for its commits. */
        l->shared = l->awaited = true;
        tell_holder(r);
    } else if (!l->revoked && !l->shared && (applicants_contend(r) || keeps_awake(r))) {
        /* Have the holder release the lease as soon as it is idle. */
        l->shared = true;
        tell_holder(r);
    } else {
        return false;
    }
    return r->lease_holder == 0 || l->released;
}

/* Lets the followers that wait for a commit make it early. The holder needs its start version, a member in the queue
 * will need it, and one with transactions in flight waits for them. */
static void offer_early_commits(struct replica *r)
{
    struct node *n = r->node;

    if (n->raft.last_stored <= n->raft.commit_index) {
        return;
    }
    for (unsigned i = 0; i < MAX_MEMBERS; i++) {
        const struct applicant *a = &r->lease_leader->applicants[i];

        if (a->id != 0 && a->id != n->self.id && (a->id == r->lease_holder || a->wants || a->in_flight != 0)) {
            early_commit_offer(n, a->id);
        }
    }
}

void lease_leader_poll(struct replica *r)
{
    if (!node_is_leader(r->node) || !proposer_ready(r->node) ||
        (r->lease_leader->recovery_until_ms != 0 && !recovered(r))) {
        return;
    }
    for (unsigned steps = 0; steps < STEPS_MAX && advance(r); steps++) {
    }
    offer_early_commits(r);
}

/* Records what a request says about the member's writers. A member goes to the end of the queue when it begins to want
 * the lease. */
static void note_writers(struct replica *r, struct applicant *a, const struct lease_request *request)
{
    struct lease_leader *l = r->lease_leader;
    bool wants = request->waiting_writers != 0;
    bool is_writing = wants || a->in_flight != 0;

    if (wants && !a->wants) {
        l->last_position++;
        a->position = l->last_position;
    }
    a->wants = wants;
    a->waiting = (unsigned)request->waiting_writers;
    if (is_writing && applicant_is_quick(r->node, a)) {
        l->quick_writer_ms = node_now(r->node);
    }
    a->many_writers = request->waiting_writers + request->in_flight >= GROUP_FULL_MIN;
}

/* Records that the holder has released the lease, and that `head` is the last transaction that it staged. */
static void note_release(struct replica *r, struct applicant *holder, const struct vid *head)
{
    struct node *n = r->node;
    struct lease_leader *l = r->lease_leader;

    /* A member that never took up the lease repeats its release with every request. That is not progress. */
    if (!l->released) {
        l->revoked_ms = node_now(n);
    }
    l->released = true;
    l->released_head = *head;

    /* The holder's transactions may still be arriving, so advance() decides when the lease is free. */
    if (l->taken) {
        return;
    }

    /* The member could not take the grant up in time, so the others come first for a while. */
    if (l->revoked) {
        holder->penalty_ms = node_now(n) + (uint64_t)PENALTY_TIMEOUTS * n->raft.election_timeout;
    }
    if (holder->in_flight == 0) {
        take_back(r); /* nothing was written under this grant, and nothing older is in flight */
    }
}

/* Records a member's lease request: what its writers want, and whether it has taken up or released the present
 * grant. */
void lease_leader_update(struct replica *r, raft_id from, const struct lease_request *request)
{
    struct node *n = r->node;
    struct lease_leader *l = r->lease_leader;
    struct applicant *a = applicant_of(r, from);
    bool is_holder, has_held_grant, releases_grant;

    if (a == NULL) {
        return;
    }
    if (r->id == 0) {
        cluster_status_read_request(n, from, request);
    }
    a->reported = true;
    a->heard_ms = node_now(n);
    a->in_flight = (unsigned)request->in_flight;
    a->held = request->held_grant;
    a->last_held = request->last_held_grant;

    /* The holder may have released the grant already, so the last one that it held also shows that it took it up. */
    is_holder = from == r->lease_holder;
    has_held_grant = a->held == l->grant || a->last_held == l->grant;
    if (is_holder && has_held_grant && !l->taken) {
        l->taken = true;
        l->granted_ms = node_now(n);
    }
    note_writers(r, a, request);
    releases_grant = request->released_grant != 0 && request->released_grant == l->grant;
    if (is_holder && releases_grant) {
        note_release(r, a, &request->head);
    }
}

/* Has it stopped answering the status heartbeat, which goes with the lease of the first database? */
static bool misses_heartbeats(struct node *n, raft_id id)
{
    const struct applicant *a = applicant_of(n->replicas, id);

    return a != NULL && a->reported && !applicant_alive(n, a);
}

/* Handles another member's lease request on the leader, and moves the lease on if that has become due. */
void lease_leader_received(struct node *n, const struct wire_head *from, const struct note *note)
{
    struct lease_request request = lease_request_decode(note);
    struct catalog_row *row = catalog_find(n, note->database);
    struct replica *r = note->database == 0 ? n->replicas : row != NULL ? row->replica : NULL;

    /* A member that hears nothing would repeat its requests, and so keep an added database's lease for ever. */
    if (!node_is_leader(n) || request.term != n->raft.current_term ||
        (note->database != 0 && misses_heartbeats(n, from->from))) {
        return;
    }

    /* Only requests for the first database carry the member's release and its newest commit time. */
    if (note->database == 0) {
        versions_merge(n, request.releases, request.releases_len);
        versions_reported(n, from->from, from->boot, request.release);
        if (!versions_admit(n, from)) {
            return;
        }
        commit_time_note(n->db->store, request.newest_time_us);
    } else if (row != NULL && (request.waiting_writers != 0 || request.in_flight != 0 || request.held_grant != 0)) {
        catalog_want(n, row); /* once it is awake, it asks every member */
    }
    if (r != NULL) {
        lease_leader_update(r, from->from, &request);
        lease_leader_poll(r);
    }
}

/* Begins lease recovery: forgets all earlier requests, and asks every member what it has in flight. */
void lease_leader_ready(struct replica *r)
{
    struct node *n = r->node;
    struct lease_leader *l = r->lease_leader;

    r->lease_holder = 0;
    l->revoked = l->released = l->shared = l->awaited = false;
    l->last_writer = 0;
    l->recovery_until_ms = n->ready_ms + RECOVERY_MS; /* long over, as a rule, for a database that wakes up */
    memset(l->applicants, 0, sizeof l->applicants);

    /* The term is the upper half of a grant's number, so no earlier leader has used these numbers. */
    if (n->last_grant < ((uint64_t)n->raft.current_term << GRANT_TERM_SHIFT)) {
        n->last_grant = (uint64_t)n->raft.current_term << GRANT_TERM_SHIFT;
    }
    l->grant = n->last_grant;

    /* Each member answers with what it has in flight, which recovery waits for. */
    send_heartbeat(r);
    lease_member_report(r);
    lease_leader_poll(r);
}

void lease_leader_reset(struct replica *r)
{
    r->lease_holder = 0;
}

raft_id lease_leader_awaited(struct replica *r)
{
    struct lease_leader *l = r->lease_leader;
    struct applicant *a;

    if (r->lease_holder == 0 || r->lease_holder == r->node->self.id) {
        return 0;
    }
    a = applicant_of(r, r->lease_holder);
    return a != NULL && a->held != l->grant ? r->lease_holder : 0;
}

/* While this event loop was stalled it could not hear anybody, so that time does not count as their silence. */
static void forgive_silence(struct replica *r)
{
    struct lease_leader *l = r->lease_leader;
    uint64_t now = node_now(r->node), late = l->ticked_ms != 0 ? now - l->ticked_ms : 0;

    l->ticked_ms = now;
    for (unsigned i = 0; late > STALL_MS && i < MAX_MEMBERS; i++) {
        l->applicants[i].heard_ms = l->applicants[i].heard_ms + late < now ? l->applicants[i].heard_ms + late : now;
    }
}

/* Updates this database's share of the cluster's waiting writers, which the throttle reads. */
static void count_waiting_writers(struct replica *r)
{
    struct node *n = r->node;
    struct lease_leader *l = r->lease_leader;

    n->waiting_writers -= l->waiting_writers;
    l->waiting_writers = 0;
    for (unsigned i = 0; i < MAX_MEMBERS; i++) {
        l->waiting_writers += applicant_alive(n, &l->applicants[i]) ? l->applicants[i].waiting : 0;
    }
    n->waiting_writers += l->waiting_writers;
}

/* Does this follower hold or want the lease, or have transactions in flight? */
static bool is_involved(const struct replica *r, const struct applicant *a)
{
    return a->id != 0 && a->id != r->node->self.id &&
           (a->id == r->lease_holder ||
               (applicant_alive(r->node, a) && (a->wants || a->in_flight != 0 || a->held != 0)));
}

/* Repeats an added database's lease state, which has no heartbeat, to the members that are involved in it. */
static void remind(struct replica *r)
{
    struct lease_leader *l = r->lease_leader;

    l->reminded_ms = node_now(r->node);
    for (unsigned i = 0; i < MAX_MEMBERS; i++) {
        if (is_involved(r, &l->applicants[i])) {
            send_state_to(r, l->applicants[i].id);
        }
    }
    if (r->lease_holder == r->node->self.id && l->revoked && !l->released) {
        send_state_to(r, r->node->self.id); /* the leader's own release can be lost too */
    }
}

bool lease_leader_is_idle(const struct replica *r)
{
    if (!node_is_leader(r->node) || !proposer_ready(r->node)) {
        return true;
    }
    for (unsigned i = 0; i < MAX_MEMBERS; i++) {
        if (is_involved(r, &r->lease_leader->applicants[i])) {
            return false;
        }
    }
    return vid_equal(proposer_tail(r), &r->row->listing.head);
}

void lease_leader_close(struct replica *r)
{
    r->node->waiting_writers -= r->lease_leader->waiting_writers;
    r->lease_leader->waiting_writers = 0;
}

/* On the leader, repeats the lease state to the members that need it, and takes the steps that time has made due. */
void lease_leader_tick(struct replica *r)
{
    struct node *n = r->node;
    struct lease_leader *l = r->lease_leader;

    forgive_silence(r);
    if (node_is_leader(n)) {
        if (proposer_ready(n)) {
            lease_member_report(r); /* keep the leader's own record up to date */
        }
        count_waiting_writers(r);
        if (r == n->replicas && cluster_status_heartbeat_due(n)) {
            send_heartbeat(r);
        } else if (proposer_ready(n) && l->recovery_until_ms != 0) {
            ask_for_reports(r);
        } else if (r->id != 0 && proposer_ready(n) && node_now(n) - l->reminded_ms >= REMIND_MS) {
            remind(r);
        }
        lease_leader_poll(r);
    }
}
