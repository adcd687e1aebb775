/* The write lease, as the leader grants it. lease_member.c says what the lease is for and describes the messages.
 *
 *   recovering ──every reachable member has reported, or RECOVERY_MS have passed──▶ free
 *   free ──to the member that asked first, or to the leader itself if nobody asks──▶ granted ──it says so──▶ taken
 *   granted ──not taken up for an election timeout, and another member wants it──▶ revoked
 *   taken ──the time slice is over, and another member wants it──▶ revoked
 *   revoked ──the holder releases it──▶ released ──everything that the holder staged is proposed──▶ free
 *
 * Invariant: a grant's number is never reused, not even in another term.
 *
 * Failure cases
 *   - The holder is silent for an election timeout: the lease is free again.
 *   - A large transaction is still arriving after the release. The next member waits as long as chunks come, so that
 * its transaction does not take that one's place. The leader gives up after an election timeout without a chunk, or
 * after ten if the holder is alive and says that it has something in flight.
 *   - The leader changes. The new one grants nothing until it knows what is in flight, and then starts with the member
 *     that has something, so that writers see a pause and not an error. If several have, it picks the one that held the
 *     lease last, whose transactions are based on the others'.
 *   - The leader's own event loop stalls: that time does not count as anybody's silence. */
#include "raft/lease/lease_leader.h"

#include <stdlib.h>
#include <string.h>

#include "raft/core/group.h"
#include "raft/core/rpc.h"
#include "raft/lease/lease_leader_impl.h"
#include "raft/lease/lease_member.h"
#include "raft/membership/change.h"
#include "raft/membership/divergence.h"
#include "raft/membership/features.h"
#include "raft/replication/submit.h"
#include "vfs/util/clock.h"

#define HEARTBEAT_MS 100u
#define RECOVERY_MS 1000u      /* how long a new leader waits for the members' reports */
#define RECOVERY_MIN_MS 150u   /* the same, for a member that libraft has not heard from either */
#define IN_FLIGHT_TIMEOUTS 10u /* election timeouts to wait for a released holder that has something in flight */
#define PENALTY_TIMEOUTS 4u    /* election timeouts for which a member that could not take up a grant comes last */
#define IDLE_MS 10u            /* without a transaction, after which the holder counts as idle */
#define STALL_MS ((uint64_t)4 * TICK_MS)

struct lease_leader *lease_leader_new(void)
{
    return calloc(1, sizeof(struct lease_leader));
}

static uint64_t echo_of(const struct node *n, raft_id id)
{
    for (unsigned i = 0; i < MAX_MEMBERS; i++) {
        if (n->lease_leader->applicants[i].id == id) {
            return n->lease_leader->applicants[i].echo_ms;
        }
    }
    return 0;
}

/* Measured on the leader's own clock, which the members echo. The time at which their messages arrived proves nothing:
 * they may have waited in a socket. */
uint64_t lease_leader_majority_age_ms(const struct node *n)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    uint64_t now = clock_boot_ms(), when[MAX_MEMBERS]; /* latest first; 0: not known */
    unsigned voters = 0;

    for (unsigned i = 0; i < conf->n && voters < MAX_MEMBERS; i++) {
        if (conf->servers[i].role == RAFT_VOTER) {
            uint64_t echo = conf->servers[i].id == n->self.id ? now : echo_of(n, conf->servers[i].id);
            unsigned at = voters++;

            for (; at > 0 && when[at - 1] < echo; at--) {
                when[at] = when[at - 1];
            }
            when[at] = echo;
        }
    }
    return voters != 0 && when[voters / 2] <= now ? now - when[voters / 2] : now;
}

/* The member's record, new if it has none yet. NULL: the table is full. */
static struct applicant *applicant_of(struct node *n, raft_id id)
{
    struct applicant *unused = NULL;

    for (unsigned i = 0; i < MAX_MEMBERS; i++) {
        struct applicant *a = &n->lease_leader->applicants[i];

        if (a->id == id) {
            return a;
        }
        if (unused == NULL && !node_knows(n, a->id)) {
            unused = a;
        }
    }
    if (unused != NULL) {
        *unused = (struct applicant){.id = id};
    }
    return unused;
}

static void send_state(struct node *n, raft_id id, const char *address, const uint8_t *roster, size_t roster_len)
{
    const struct applicant *a = applicant_of(n, id);
    struct lease_state state = {
        .term = n->raft.current_term,
        .holder = n->lease_holder,
        .grant = n->lease_leader->grant,
        .leader_ready = submit_ready(n) && !n->forming,
        .revoked = n->lease_leader->revoked,
        .any_page_size = features_update(n),
        .last_proposed = *submit_last_proposed(n),
        .commit_index = n->raft.commit_index,
        .member_clock_ms = a != NULL ? a->clock_ms : 0,
        .roster = roster,
        .roster_len = (uint32_t)roster_len,
    };
    struct history_point confirmed = divergence_confirmed(n);
    uint8_t releases[FEATURES_TABLE_SIZE];

    if (roster_len != 0) {
        state.releases = releases;
        state.releases_len = features_table(n, releases);
    }
    state.applied_index = confirmed.index;
    state.applied_version = confirmed.version;
    state.disputed = n->disputed;
    state.leader_clock_ms = clock_boot_ms();
    state.majority_age_ms = lease_leader_majority_age_ms(n);
    if (id == n->self.id) {
        lease_member_update(n, &state);
    } else {
        rpc_send(n, address, id, lease_state_encode(&state));
    }
}

static void send_state_to(struct node *n, raft_id id)
{
    const struct raft_server *s = inside_server(&n->raft, id);

    if (s != NULL) {
        send_state(n, id, node_address(n, s), NULL, 0);
    }
}

static size_t write_roster(struct node *n, uint8_t *out)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    struct roster_line line[ROSTER_MAX];
    unsigned count = 0;

    for (unsigned i = 0; i < conf->n && count < ROSTER_MAX; i++) {
        bool self = conf->servers[i].id == n->self.id;

        line[count++] = (struct roster_line){
            .id = conf->servers[i].id,
            .match_index = self ? n->raft.last_stored : inside_match(&n->raft, i),
            .heard_ms = self ? 0 : node_last_heard_ms(n, node_address(n, &conf->servers[i])),
            .boot = self ? n->boot : starts_known(&n->starts, conf->servers[i].id),
            .demoted = change_was_demoted(n, conf->servers[i].id),
            .had = starts_had_before(&n->starts, conf->servers[i].id),
        };
    }
    roster_encode(line, count, out);
    return (size_t)count * ROSTER_LINE_SIZE;
}

static void send_heartbeat(struct node *n)
{
    uint8_t roster[ROSTER_MAX * ROSTER_LINE_SIZE];
    size_t len = write_roster(n, roster);

    n->lease_leader->heartbeat_ms = node_now(n);
    n->heartbeat_due = false;
    for (unsigned i = 0; i < n->raft.configuration.n; i++) {
        const struct raft_server *s = &n->raft.configuration.servers[i];

        if (s->role != RAFT_SPARE) {
            send_state(n, s->id, node_address(n, s), roster, len);
        }
    }
}

static void grant_to(struct node *n, raft_id id)
{
    struct lease_leader *l = n->lease_leader;
    struct applicant *a = applicant_of(n, id);

    n->lease_holder = id;
    l->grant++;
    l->granted_ms = node_now(n);
    l->revoked = l->taken = l->released = false;
    if (a != NULL) {
        a->held = 0;
        a->wants = false; /* its next request goes to the end of the queue */
        a->in_flight = 0;
        a->heard_ms = l->granted_ms;
    }
    send_state_to(n, id);
}

/* During recovery: ask the members that have not reported yet, in case the first message was lost. */
static void ask_for_reports(struct node *n)
{
    for (unsigned i = 0; i < n->raft.configuration.n; i++) {
        const struct raft_server *s = &n->raft.configuration.servers[i];
        const struct applicant *a = applicant_of(n, s->id);

        if (s->id != n->self.id && s->role != RAFT_SPARE && a != NULL && !a->reported) {
            send_state(n, s->id, node_address(n, s), NULL, 0);
        }
    }
}

/* Has every reachable member reported what it has in flight? */
static bool recovered(struct node *n)
{
    uint64_t now = node_now(n), since = n->lease_leader->recovery_until_ms - RECOVERY_MS;

    if (now >= n->lease_leader->recovery_until_ms) {
        return true;
    }
    for (unsigned i = 0; i < n->raft.configuration.n; i++) {
        const struct raft_server *s = &n->raft.configuration.servers[i];
        struct applicant *a = applicant_of(n, s->id);

        if (s->id == n->self.id || s->role == RAFT_SPARE || (a != NULL && a->reported)) {
            continue;
        }
        if (now - since < RECOVERY_MIN_MS || libraft_heard_recently(&n->raft, i)) {
            return false;
        }
    }
    return true;
}

/* Only a member that can still be heard is worth a grant. */
static bool alive(const struct node *n, const struct applicant *a)
{
    return a->id != 0 && (a->id == n->self.id || node_now(n) - a->heard_ms <= n->raft.election_timeout);
}

/* Is a ahead of b in the queue? */
static bool is_before(const struct applicant *a, const struct applicant *b, uint64_t now)
{
    bool a_penalized = now < a->penalty_ms, b_penalized = now < b->penalty_ms;

    return a_penalized != b_penalized ? b_penalized : a->position < b->position;
}

/* Of the members with transactions in flight, the one that held the lease last. NULL: there are none. */
static const struct applicant *last_with_transactions(const struct node *n)
{
    const struct applicant *last = NULL;

    for (unsigned i = 0; i < MAX_MEMBERS; i++) {
        const struct applicant *a = &n->lease_leader->applicants[i];

        if (alive(n, a) && a->in_flight != 0 && (last == NULL || a->last_held > last->last_held)) {
            last = a;
        }
    }
    return last;
}

/* After recovery, a member with transactions in flight. Otherwise the first in the queue, or else the leader itself. */
static raft_id next_holder(struct node *n)
{
    const struct applicant *first = n->lease_leader->recovery_until_ms != 0 ? last_with_transactions(n) : NULL;

    if (first != NULL) {
        return first->id;
    }
    for (unsigned i = 0; i < MAX_MEMBERS; i++) {
        const struct applicant *a = &n->lease_leader->applicants[i];

        if (alive(n, a) && a->wants && (first == NULL || is_before(a, first, node_now(n)))) {
            first = a;
        }
    }
    return first != NULL ? first->id : n->self.id;
}

static bool somebody_else_wants(struct node *n)
{
    const struct applicant *holder = applicant_of(n, n->lease_holder);
    bool idle = holder == NULL || !holder->wants;

    for (unsigned i = 0; i < MAX_MEMBERS; i++) {
        const struct applicant *a = &n->lease_leader->applicants[i];

        if (alive(n, a) && a->id != n->lease_holder && a->wants && (idle || node_now(n) >= a->penalty_ms)) {
            return true;
        }
    }
    return false;
}

/* Moving the lease empties the pipeline for about two commits. A few writers are better off with a short wait, and many
 * with fewer moves. An idle holder never gets the longer slice. */
static uint64_t slice_ms(const struct node *n)
{
    for (unsigned i = 0; i < MAX_MEMBERS; i++) {
        const struct applicant *a = &n->lease_leader->applicants[i];

        if (alive(n, a) && a->id != n->lease_holder && a->wants && !a->many_writers) {
            return SLICE_MS;
        }
    }
    return node_now(n) - submit_last_taken_ms(n) < IDLE_MS ? SLICE_CONTENDED_MS : SLICE_MS;
}

/* The slice begins when the holder takes up the lease. Until then it waits for its predecessor's last transaction,
 * which can take longer than a slice; that wait is timed only once the transaction is committed on the leader. */
static bool slice_is_over(struct node *n)
{
    struct lease_leader *l = n->lease_leader;
    struct head_info head;

    if (!l->taken) {
        store_agreed(n->db->store, &head);
        if (!vid_equal(&head.id, submit_last_proposed(n))) {
            l->granted_ms = node_now(n);
        }
    }
    return node_now(n) - l->granted_ms >= (l->taken ? slice_ms(n) : n->raft.election_timeout);
}

static bool holder_is_gone(struct node *n)
{
    const struct applicant *a = applicant_of(n, n->lease_holder);

    return a == NULL || !alive(n, a);
}

/* After a release: when the last of the transactions that the holder had staged made progress. */
static uint64_t last_progress_ms(const struct node *n)
{
    return submit_last_taken_ms(n) > n->lease_leader->revoked_ms ? submit_last_taken_ms(n)
                                                                 : n->lease_leader->revoked_ms;
}

/* How long to wait for more progress. If the holder reports nothing in flight, the rest is lost. If it never took up
 * the lease, what it has in flight is proposed already, and it may be unable to apply that for a long time. */
static uint64_t progress_limit_ms(struct node *n)
{
    const struct applicant *a = applicant_of(n, n->lease_holder);

    return (uint64_t)n->raft.election_timeout *
           (a != NULL && alive(n, a) && a->in_flight != 0 && n->lease_leader->taken ? IN_FLIGHT_TIMEOUTS : 1);
}

void lease_leader_poll(struct node *n)
{
    struct lease_leader *l = n->lease_leader;
    uint64_t now = node_now(n);

    if (!node_is_leader(n) || !submit_ready(n)) {
        return;
    }
    if (l->recovery_until_ms != 0 && !recovered(n)) {
        return;
    }
    if (n->lease_holder != 0) {
        bool drained = l->released && (vid_equal(&l->released_head, submit_last_proposed(n)) ||
                                          now - last_progress_ms(n) > progress_limit_ms(n));

        if (drained || holder_is_gone(n)) {
            n->lease_holder = 0;
        }
    }
    if (n->lease_holder == 0) {
        raft_id next = next_holder(n);

        l->recovery_until_ms = 0;
        grant_to(n, next);
    } else if (!l->revoked && slice_is_over(n) && somebody_else_wants(n)) {
        l->revoked = true;
        l->revoked_ms = now;
        send_state_to(n, n->lease_holder);
        /* Any message flushes the entries that are held back for the next holder, which needs them now. */
        if (next_holder(n) != n->self.id) {
            send_state_to(n, next_holder(n));
        }
    }
}

void lease_leader_update(struct node *n, raft_id from, const struct lease_request *request)
{
    struct lease_leader *l = n->lease_leader;
    struct applicant *a = applicant_of(n, from);

    if (a == NULL) {
        return;
    }
    divergence_reported(n, from, &(struct history_point){request->applied_index, request->applied_version});
    a->reported = true;
    a->heard_ms = node_now(n);
    a->clock_ms = request->member_clock_ms;
    a->echo_ms = request->leader_clock_ms;
    a->in_flight = (unsigned)request->in_flight;
    a->held = request->held_grant;
    a->last_held = request->last_held_grant;
    if (from == n->lease_holder && a->held == l->grant && !l->taken) {
        l->taken = true;
        l->granted_ms = node_now(n);
    }
    if (request->waiting_writers != 0 && !a->wants) {
        a->position = ++l->last_position;
    }
    a->wants = request->waiting_writers != 0;
    a->waiting = (unsigned)request->waiting_writers;
    a->many_writers = request->waiting_writers + request->in_flight >= GROUP_FULL_MIN;
    if (request->released_grant != 0 && request->released_grant == l->grant && from == n->lease_holder) {
        /* A member that never took up the lease repeats its release with every request. That is not progress. */
        if (!l->released) {
            l->revoked_ms = node_now(n);
        }
        l->released = true;
        l->released_head = request->head;
        if (!l->taken) {
            a->penalty_ms = node_now(n) + (uint64_t)PENALTY_TIMEOUTS * n->raft.election_timeout;
        }
        if (!l->taken && a->in_flight == 0) {
            n->lease_holder = 0; /* nothing was written under this grant, and nothing older is in flight */
        }
    }
}

void lease_leader_received(struct node *n, const struct wire_head *from, const struct note *note)
{
    struct lease_request request = lease_request_decode(note);

    if (node_is_leader(n) && request.term == n->raft.current_term) {
        features_merge(n, request.releases, request.releases_len);
        features_reported(n, from->from, from->boot, request.release);
        features_update(n);
        lease_leader_update(n, from->from, &request);
        lease_leader_poll(n);
    }
}

void lease_leader_ready(struct node *n)
{
    struct lease_leader *l = n->lease_leader;

    n->lease_holder = 0;
    l->revoked = l->released = false;
    l->recovery_until_ms = node_now(n) + RECOVERY_MS;
    memset(l->applicants, 0, sizeof l->applicants);
    if (l->grant < ((uint64_t)n->raft.current_term << 32)) {
        l->grant = (uint64_t)n->raft.current_term << 32;
    }
    send_heartbeat(n);
    lease_member_report(n);
    lease_leader_poll(n);
}

void lease_leader_reset(struct node *n)
{
    n->lease_holder = 0;
}

raft_id lease_leader_awaited(struct node *n)
{
    struct lease_leader *l = n->lease_leader;
    struct applicant *a;

    if (n->lease_holder == 0 || n->lease_holder == n->self.id) {
        return 0;
    }
    a = applicant_of(n, n->lease_holder);
    return a != NULL && a->held != l->grant ? n->lease_holder : 0;
}

/* While this event loop was stalled it could not hear anybody, so that time does not count as their silence. */
static void forgive_silence(struct node *n)
{
    struct lease_leader *l = n->lease_leader;
    uint64_t now = node_now(n), late = l->ticked_ms != 0 ? now - l->ticked_ms : 0;

    l->ticked_ms = now;
    for (unsigned i = 0; late > STALL_MS && i < MAX_MEMBERS; i++) {
        l->applicants[i].heard_ms = l->applicants[i].heard_ms + late < now ? l->applicants[i].heard_ms + late : now;
    }
}

static void count_waiting_writers(struct node *n)
{
    n->waiting_writers = 0;
    for (unsigned i = 0; i < MAX_MEMBERS; i++) {
        const struct applicant *a = &n->lease_leader->applicants[i];

        n->waiting_writers += alive(n, a) ? a->waiting : 0;
    }
}

void lease_leader_tick(struct node *n)
{
    struct lease_leader *l = n->lease_leader;

    forgive_silence(n);
    if (node_is_leader(n)) {
        if (submit_ready(n)) {
            lease_member_report(n); /* keep the leader's own record up to date */
        }
        count_waiting_writers(n);
        if (n->heartbeat_due || node_now(n) - l->heartbeat_ms >= HEARTBEAT_MS) {
            send_heartbeat(n);
        } else if (submit_ready(n) && l->recovery_until_ms != 0) {
            ask_for_reports(n);
        }
        lease_leader_poll(n);
    }
}
