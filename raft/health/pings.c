#include "raft/health/pings.h"

#include "raft/core/health_table.h"
#include "raft/core/rpc.h"

#define PERIOD_MS 1000U
#define SILENT_MS 2500 /* two pings are missing */

/* Are both this member and that one followers, and is that one up and known to send pings? */
static bool is_fellow_follower(struct node *n, raft_id id)
{
    struct health_line line;

    if (node_is_leader(n) || !node_is_led(n) || id == n->self.id || id == node_leader(n, NULL)) {
        return false;
    }
    return health_table_fresh(n, id, &line) && line.pings != 0;
}

void pings_send(struct node *n, struct pings *p)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    struct note ping = health_encode(NULL, 0, NULL);

    if (node_now(n) < p->due_ms) {
        return;
    }
    p->due_ms = node_now(n) + PERIOD_MS;
    ping.term = n->raft.current_term;
    for (const struct raft_server *s = conf->servers; s < conf->servers + conf->n; s++) {
        if (is_fellow_follower(n, s->id)) {
            rpc_send(n, node_address(n, s), s->id, ping);
        }
    }
}

/* Names in this member's health line a follower that it does not hear, and says for how long one has been missing. */
void pings_summarize(struct node *n, struct pings *p, struct health_line *line)
{
    const struct raft_configuration *conf = &n->raft.configuration;

    line->pings = true;
    for (const struct raft_server *s = conf->servers; s < conf->servers + conf->n; s++) {
        int64_t heard_ms = peers_last_heard_ms(n->peers, node_address(n, s));
        bool is_unheard = is_fellow_follower(n, s->id) && (heard_ms < 0 || heard_ms > SILENT_MS);

        /* The line has room for one, and elections depend only on the voters. */
        if (is_unheard && (line->unheard == 0 || s->role == RAFT_VOTER)) {
            line->unheard = s->id;
        }
    }
    if (line->unheard == 0) {
        p->unheard_since_ms = 0;
        return;
    }
    if (p->unheard_since_ms == 0) {
        p->unheard_since_ms = node_now(n);
    }
    line->unheard_ms = (uint32_t)(node_now(n) - p->unheard_since_ms);
}
