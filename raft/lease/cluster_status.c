/* The two messages of the write lease (lease_member.c) also carry what concerns the members, and no database: their
 * clocks, releases and log positions, and the check for divergence. This file fills in and reads that part.
 *
 * The leader sends its lease state to all members every HEARTBEAT_MS, with the roster. That is the status heartbeat.
 *
 * Invariant: clocks are compared only with their own echo, so the members' clocks need not agree.
 *
 * Failure cases
 *   - A message is lost: the next heartbeat, and the answer to it, repeat its content.
 *   - The leader changes: the echoes of the former term are forgotten. */
#include "raft/lease/cluster_status.h"

#include <stdlib.h>
#include <string.h>

#include "raft/core/member_records.h"
#include "raft/core/state.h"
#include "raft/membership/change.h"
#include "raft/membership/clone_check.h"
#include "raft/replication/early_commit.h"
#include "raft/replication/proposer.h"
#include "raft/replication/read_index.h"
#include "vfs/store/commit_time.h"
#include "vfs/util/clock.h"

#define HEARTBEAT_MS 100u
#define IN_TOUCH_MIN_MS (6 * HEARTBEAT_MS) /* an echo of an echo is up to three heartbeats old */

struct member_clock {
    raft_id id;
    uint64_t clock_ms; /* its own clock, to be echoed back */
    uint64_t echo_ms;  /* it was in this term after the leader's clock showed this; 0: not known */
};

struct cluster_status {
    /* On the leader. */
    uint64_t heartbeat_ms; /* when the last status heartbeat left */
    struct member_clock clocks[MAX_MEMBERS];

    /* On any member. */
    raft_term term;           /* of the leader that was heard */
    uint64_t leader_clock_ms; /* from its last lease state; 0: none in this term */
    uint64_t in_touch_ms;     /* when the leader changed, or last had heard this member and a majority */
    struct roster roster;
};

struct cluster_status *cluster_status_new(void)
{
    return calloc(1, sizeof(struct cluster_status));
}

/* ---- on the leader ---- */

static uint64_t echo_of(const struct node *n, raft_id id)
{
    const struct member_clock *c = MEMBER_RECORD(n->cluster_status->clocks, id);

    return c != NULL ? c->echo_ms : 0;
}

/* Returns how long ago a majority of the voters was last known to be in this leader's term. That is measured on the
 * leader's own clock, which the members echo. The time at which their messages arrived proves nothing: they may have
 * waited in a socket. */
uint64_t cluster_status_majority_age_ms(const struct node *n)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    uint64_t now = clock_boot_ms(), when[MAX_MEMBERS]; /* latest first; 0: not known */
    unsigned voters = 0;

    /* Sort the voters' echoes by insertion. A majority has echoed the middle one, or a later time. */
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

void cluster_status_leader_ready(struct node *n)
{
    memset(n->cluster_status->clocks, 0, sizeof n->cluster_status->clocks);
}

bool cluster_status_heartbeat_due(const struct node *n)
{
    return n->heartbeat_due || node_now(n) - n->cluster_status->heartbeat_ms >= HEARTBEAT_MS;
}

/* Encodes the roster for a status heartbeat, with what the leader knows of each member, and notes that the heartbeat is
 * no longer due. */
size_t cluster_status_begin_heartbeat(struct node *n, uint8_t out[ROSTER_BYTES_MAX])
{
    const struct raft_configuration *conf = &n->raft.configuration;
    struct roster_line line[ROSTER_MAX];
    unsigned count = 0;

    for (unsigned i = 0; i < conf->n && count < ROSTER_MAX; i++) {
        bool self = conf->servers[i].id == n->self.id;

        line[count++] = (struct roster_line){
            .id = conf->servers[i].id,
            .match_index = self ? n->raft.last_stored : inside_match(&n->raft, i),
            .heard_ms = self ? 0 : node_last_heard_ms(n, &conf->servers[i]),
            .boot = self ? n->boot : starts_known(&n->starts, conf->servers[i].id),
            .demoted = change_was_demoted(n, conf->servers[i].id),
            .had = starts_had_before(&n->starts, conf->servers[i].id),
        };
    }
    roster_encode(line, count, out);
    n->cluster_status->heartbeat_ms = node_now(n);
    n->heartbeat_due = false;
    return (size_t)count * ROSTER_LINE_SIZE;
}

/* Fills in the part of a lease state that is about the cluster and not the lease: the log position, the clocks and the
 * confirmed history. */
void cluster_status_fill_state(
    struct node *n, raft_id to, struct lease_state *state, uint8_t releases[VERSIONS_TABLE_SIZE])
{
    const struct member_clock *c = MEMBER_RECORD(n->cluster_status->clocks, to);
    struct history_point confirmed;

    state->term = n->raft.current_term;
    state->leader_ready = proposer_ready(n) && !n->forming;
    state->commit_index = n->raft.commit_index;
    state->early_index = early_commit_bound(n) > n->raft.commit_index ? early_commit_bound(n) : 0;

    /* The echo lets the member tell the age of this state by its own clock. */
    state->member_clock_ms = c != NULL ? c->clock_ms : 0;
    confirmed = divergence_confirmed(n);

    /* Only a status heartbeat has a roster, and only that carries the table of releases. */
    if (state->roster_len != 0) {
        state->releases = releases;
        state->releases_len = versions_table(n, releases);
    }
    state->applied_index = confirmed.index;
    state->applied_version = confirmed.version;
    state->disputed = n->disputed;
    state->newest_time_us = commit_time_newest(n->db->store);
    state->leader_clock_ms = clock_boot_ms();
    state->majority_age_ms = cluster_status_majority_age_ms(n);
}

void cluster_status_read_request(struct node *n, raft_id from, const struct lease_request *request)
{
    struct member_clock *c = ADD_RECORD(n, n->cluster_status->clocks, from);

    if (c == NULL) {
        return;
    }
    divergence_reported(n, from, &(struct history_point){request->applied_index, request->applied_version});
    c->clock_ms = request->member_clock_ms;
    if (from != n->self.id && request->leader_clock_ms > c->echo_ms) { /* a lease state is answered at once */
        early_commit_round_trip(n, from, clock_boot_ms() - request->leader_clock_ms);
    }
    c->echo_ms = request->leader_clock_ms;
}

/* ---- on any member ---- */

/* Makes the part of a lease request that is about this member: its history, its release, its clock and the echo of the
 * leader's. */
struct lease_request cluster_status_request(
    struct node *n, struct history_point own, uint8_t releases[VERSIONS_TABLE_SIZE])
{
    struct lease_request request = {
        .term = n->raft.current_term,
        .applied_index = own.index,
        .applied_version = own.version,
        .member_clock_ms = clock_boot_ms(),
        .leader_clock_ms = n->cluster_status->leader_clock_ms,
        .newest_time_us = commit_time_newest(n->db->store),
        .release = release_own(),
    };

    /* A new leader may not know the release of a member that is down, so a follower that knows more sends its table. */
    if (node_leader(n, NULL) != n->self.id && versions_leader_knows_less(n)) {
        request.releases = releases;
        request.releases_len = versions_table(n, releases);
    }
    return request;
}

/* Acts on the roster and the confirmed history in a lease state. False: this member is an old backup, and has
 * failed. */
static bool check_members(struct node *n, const struct lease_state *state)
{
    struct roster *roster = &n->cluster_status->roster;
    const struct roster_line *self;

    if (roster_decode(roster, state->roster, state->roster_len, node_now(n))) {
        if (!node_is_leader(n)) {
            clone_check_roster(n, roster);
            change_roster(n, roster);
        }

        /* Remember how much each member has stored. Only committed entries count, because others may be truncated. */
        for (unsigned i = 0; i < roster->n; i++) {
            const struct roster_line *l = &roster->line[i];

            starts_has(&n->starts, l->id, l->boot,
                l->match_index < state->commit_index ? l->match_index : state->commit_index);
        }
    }
    divergence_check(n, &(struct history_point){state->applied_index, state->applied_version});
    if (state->disputed) {
        replicas_strayed(n); /* reads have to ask the leader, which answers when the dispute is over */
    }

    /* A member that started with less of the log than it once had was restored from a backup. */
    self = roster_find(roster, n->self.id);
    if (state->roster_len != 0 && self != NULL && !node_is_leader(n) && self->had > n->loaded_index) {
        change_forgotten(n, self->had);
        return false;
    }
    return true;
}

/* Takes in the part of a lease state that is about the cluster: whether the leader is ready and in touch, how far it
 * has committed, and the roster. */
bool cluster_status_read_state(struct node *n, const struct lease_state *state)
{
    n->leader_ready = state->leader_ready;
    n->cluster_status->leader_clock_ms = state->leader_clock_ms;

    /* The leader has heard this member at the echoed time, and a majority at most majority_age_ms before that. */
    if (state->member_clock_ms > n->cluster_status->in_touch_ms + state->majority_age_ms &&
        state->member_clock_ms <= clock_boot_ms()) {
        n->cluster_status->in_touch_ms = state->member_clock_ms - state->majority_age_ms;
    }
    if (state->leader_ready && !state->disputed) { /* until then it does not know what was committed before its term */
        uint64_t index = state->early_index > state->commit_index ? state->early_index : state->commit_index;

        divergence_offered(
            n, &(struct history_point){state->applied_index, state->applied_version}, state->commit_index);
        read_index_leader_heard(n, index, state->member_clock_ms, state->majority_age_ms);
    }
    return check_members(n, state);
}

bool cluster_status_is_cut_off(const struct node *n)
{
    uint64_t limit_ms = n->raft.election_timeout > IN_TOUCH_MIN_MS ? n->raft.election_timeout : IN_TOUCH_MIN_MS;

    if (node_leader(n, NULL) == 0) {
        return true;
    }
    return clock_boot_ms() - n->cluster_status->in_touch_ms > limit_ms &&
           (!node_is_leader(n) || cluster_status_majority_age_ms(n) > limit_ms);
}

bool cluster_status_leader_changed(struct node *n)
{
    struct cluster_status *s = n->cluster_status;

    if (s->term == n->raft.current_term && node_is_leader(n)) {
        return false;
    }
    n->leader_ready = false;
    s->leader_clock_ms = 0;
    s->in_touch_ms = clock_boot_ms();
    s->term = n->raft.current_term;
    divergence_reset(n);
    return true;
}

const struct roster *cluster_status_roster(const struct node *n)
{
    return &n->cluster_status->roster;
}
