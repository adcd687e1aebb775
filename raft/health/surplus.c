#include "raft/health/surplus.h"

#include "raft/core/health_table.h"
#include "raft/membership/change.h"
#include "raft/membership/roles.h"

/* Is `a` the better one to demote? One that does not answer is, then one that is stopping. The leader comes last, because
 * it has to hand over first. */
static bool goes_before(const struct node *n, const struct raft_server *a, const struct raft_server *b)
{
    if (b == NULL) {
        return true;
    }
    if (change_answers_now(n, a) != change_answers_now(n, b)) {
        return !change_answers_now(n, a);
    }
    if (roles_is_leaving(n, a) != roles_is_leaving(n, b)) {
        return roles_is_leaving(n, a);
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
        has_leaving = has_leaving || (s->role == RAFT_VOTER && roles_is_leaving(n, s));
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

    for (unsigned i = 0; i < conf->n; i++) {
        const struct raft_server *s = &conf->servers[i];

        if (shape_mark_of(roles_shape(n), s->id) != SHAPE_AWAY) {
            continue;
        }
        if (s->role == RAFT_VOTER) {
            roles_mark(n, s->id, SHAPE_UNLISTED);
        } else if (is_back(n, i)) {
            change_lead(n, &nobody, CHANGE_ENLIST, s->id);
            return true;
        }
    }
    return false;
}
