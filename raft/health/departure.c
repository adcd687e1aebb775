#include "raft/health/departure.h"

#include "raft/core/forward.h"
#include "raft/core/health_table.h"
#include "raft/health/reports.h"
#include "raft/health/spares.h"
#include "raft/membership/change.h"
#include "raft/membership/roles.h"
#include "raft/membership/versions.h"

/* ---- on the leader ---- */

/* Counts the members that are up and not stopping: the voters, or the spares. */
static unsigned count_staying(const struct node *n, bool voters)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    unsigned count = 0;

    for (const struct raft_server *s = conf->servers; s < conf->servers + conf->n; s++) {
        bool fits = voters ? s->role == RAFT_VOTER : spares_is_spare(n, s);

        count += fits && change_answers_now(n, s) && !health_table_has(n, s->id, HEALTH_STOPPING);
    }
    return count;
}

/* Takes the next step for a member that is stopping. Returns whether none is left. */
static bool prepare(struct node *n, raft_id id)
{
    const struct raft_server *s = inside_server(&n->raft, id);
    unsigned staying = count_staying(n, true);
    unsigned spares = count_staying(n, false);

    if (s == NULL || staying + spares == 0) {
        return true;
    }
    if (!change_may_begin(n) || !health_table_has(n, id, HEALTH_STOPPING)) {
        return false;
    }
    if (s->role != RAFT_VOTER) {
        return true;
    }
    if (spares_continue(n)) {
        return false;
    }
    return staying > change_count_voters(n) / 2 || spares == 0 || !spares_relieve(n, id);
}

static void lead(struct node *n, struct requester *who, raft_id id)
{
    reports_send_now(n);
    if (prepare(n, id)) {
        requester_answer(n, who, RPC_CHANGE_REPLY, DUST_OK, NULL);
    } else {
        requester_answer(n, who, RPC_CHANGE_REPLY, DUST_AGAIN, "the leader is still changing the members' roles");
    }
}

void departure_received(struct node *n, const struct wire_head *from, const struct note *note)
{
    struct requester who = requester_of(from, note);

    if (node_is_leader(n)) {
        lead(n, &who, from->from);
    } else {
        requester_answer(n, &who, RPC_CHANGE_REPLY, DUST_AGAIN, "the member is no longer the leader");
    }
}

/* ---- on the member that stops ---- */

/* Is an election worth waiting for? It is if this member is connected to enough voters. */
static bool reaches_majority(const struct node *n)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    unsigned count = 0;

    for (const struct raft_server *s = conf->servers; s < conf->servers + conf->n; s++) {
        count += s->role == RAFT_VOTER && (s->id == n->self.id || peers_connected(n->peers, node_address(n, s)));
    }
    return count > change_count_voters(n) / 2;
}

/* Could the leader do anything about this member's stop? Not in a cluster of up to three members, whose stop
 * therefore waits for nobody. */
static bool has_to_ask(const struct node *n)
{
    const struct raft_server *self = inside_server(&n->raft, n->self.id);
    const char *address;
    raft_id leader = node_leader(n, &address);

    if (self == NULL || self->role != RAFT_VOTER || n->raft.configuration.n <= ROLES_LEAST_KEPT) {
        return false;
    }
    if (node_is_leader(n)) {
        return true;
    }
    if (leader == 0 || !peers_connected(n->peers, address)) {
        return reaches_majority(n);
    }
    return versions_member_has(n, leader, "0.9.0") || !versions_member_is_known(n, leader);
}

void departure_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    struct requester who = {.call = call};
    struct change_request request = {.what = CHANGE_DEPART, .member_id = n->self.id};

    n->departing = true;
    if (!n->running || n->stopping || n->forming) {
        call_answer(call, DUST_OK, NULL, 0, NULL);
        return;
    }
    reports_send_now(n);
    if (!has_to_ask(n)) {
        call_answer(call, DUST_OK, NULL, 0, NULL);
    } else if (node_is_leader(n)) {
        lead(n, &who, n->self.id);
    } else {
        forward_to_leader(n, call, change_request_encode(&request));
    }
}
