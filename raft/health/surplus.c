#include "raft/health/surplus.h"

#include "raft/core/health_table.h"
#include "raft/lease/cluster_status.h"
#include "raft/membership/change.h"
#include "raft/membership/roles.h"
#include "raft/membership/versions.h"

#define DOWN_TIMEOUTS 2 /* election timeouts */

int64_t surplus_silence_ms(const struct node *n, const struct raft_server *server)
{
    const struct roster *roster = cluster_status_roster(n);
    const struct roster_line *line = roster_find(roster, server->id);

    if (node_is_leader(n)) {
        return server->id == n->self.id ? 0 : node_last_heard_ms(n, server);
    }
    return line != NULL && node_now(n) - roster->at_ms < n->raft.election_timeout ? line->heard_ms : -1;
}

/* Has this server said that it is stopping, or does it count as down? */
static bool is_leaving(const struct node *n, const struct raft_server *server)
{
    int64_t down_ms = (int64_t)DOWN_TIMEOUTS * n->raft.election_timeout;

    if (health_table_has(n, server->id, HEALTH_STOPPING)) {
        return true;
    }

    /* The connection of a process that was killed closes at once. The wait allows for a reconnect. */
    if (node_is_leader(n) && server->id != n->self.id && !peers_connected(n->peers, node_address(n, server)) &&
        surplus_silence_ms(n, server) >= n->raft.election_timeout / 2) {
        return true;
    }

    /* Followers hear little of each other, so what a new leader remembers says nothing. */
    return surplus_silence_ms(n, server) >= down_ms && (!node_is_leader(n) || roles_are_settled(n));
}

/* ---- on the leader ---- */

/* Should `a` be demoted before `b`? Voters that do not answer go first, and then those that are stopping. The leader
 * goes last, because it has to hand over first. */
static bool goes_before(const struct node *n, const struct raft_server *a, const struct raft_server *b)
{
    if (b == NULL) {
        return true;
    }
    if (change_answers_now(n, a) != change_answers_now(n, b)) {
        return !change_answers_now(n, a);
    }
    if (is_leaving(n, a) != is_leaving(n, b)) {
        return is_leaving(n, a);
    }
    return b->id == n->self.id;
}

bool surplus_shed(struct node *n)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    const struct raft_server *chosen = NULL;
    struct requester nobody = {0};
    bool has_leaving = false;
    raft_id id;

    for (const struct raft_server *s = conf->servers; s < conf->servers + conf->n; s++) {
        has_leaving = has_leaving || (s->role == RAFT_VOTER && is_leaving(n, s));
        if (s->role == RAFT_VOTER && goes_before(n, s, chosen)) {
            chosen = s;
        }
    }
    if (chosen == NULL || !has_leaving || change_count_voters(n) <= roles_kept_voters(n)) {
        return false;
    }
    id = chosen->id;
    change_lead(n, &nobody, CHANGE_SHED, id);
    if (change_running(n, CHANGE_DEMOTE)) {
        report(&n->db->report, DUST_OK,
            "member %llu is a spare until it returns, because there are enough other voters", (unsigned long long)id);
    }
    return true;
}

static bool is_back(const struct node *n, unsigned position)
{
    const struct raft_server *s = &n->raft.configuration.servers[position];
    struct health_line line;

    /* libraft changes nothing else while a promotion waits for the log, so the member has to have that already. */
    return change_answers_now(n, s) && health_table_fresh(n, s->id, &line) && (line.flags & HEALTH_STOPPING) == 0 &&
           change_is_nearly_current(n, inside_match(&n->raft, position));
}

bool surplus_restore(struct node *n)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    struct requester nobody = {0};

    /* An operator has gone below three voters. A second one would stop the cluster when it goes again. */
    bool is_scaled_down = roles_shape(n)->voters < ROLES_LEAST_KEPT;

    for (unsigned i = 0; i < conf->n; i++) {
        const struct raft_server *s = &conf->servers[i];

        if (shape_mark_of(roles_shape(n), s->id) != SHAPE_AWAY) {
            continue;
        }
        if (s->role == RAFT_VOTER) {
            roles_mark(n, s->id, SHAPE_UNLISTED);
        } else if (is_back(n, i) && !is_scaled_down) {
            change_enlist(n, &nobody, s->id);
            return true;
        }
    }
    return false;
}

/* ---- on a member that joins ---- */

static bool is_heard_since(const struct node *n, const struct raft_server *voter, uint64_t since_ms)
{
    int64_t silence_ms = surplus_silence_ms(n, voter);
    uint64_t told_ms = node_is_leader(n) ? node_now(n) : cluster_status_roster(n)->at_ms;

    return silence_ms >= 0 && since_ms + (uint64_t)silence_ms <= told_ms && !is_leaving(n, voter);
}

bool surplus_is_undecided(const struct node *n, uint64_t since_ms)
{
    const struct raft_configuration *conf = &n->raft.configuration;

    if (!n->running || change_count_voters(n) <= roles_kept_voters(n)) {
        return false;
    }
    if (!versions_member_has(n, node_leader(n, NULL), "0.9.0")) {
        return false; /* a leader of 0.8.0 demotes nobody */
    }
    for (const struct raft_server *s = conf->servers; s < conf->servers + conf->n; s++) {
        if (s->role == RAFT_VOTER && s->id != n->self.id && !is_heard_since(n, s, since_ms)) {
            return true;
        }
    }
    return false;
}
