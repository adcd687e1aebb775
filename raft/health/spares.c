#include "raft/health/spares.h"

#include <stdlib.h>
#include <string.h>

#include "raft/core/health_table.h"
#include "raft/core/member_records.h"
#include "raft/health/surplus.h"
#include "raft/membership/change.h"
#include "raft/membership/roles.h"
#include "vfs/util/numbers.h"

#define LOOK_TICKS 5U

struct absence {
    raft_id id;
    uint64_t ms;
};

struct spares {
    struct absence absences[MAX_MEMBERS];
    uint64_t voters;    /* of the shape, when the absences were last counted */
    raft_id substitute; /* on the leader: for the voter that the shape says is retiring */
};

struct spares *spares_new(void)
{
    return calloc(1, sizeof(struct spares));
}

bool spares_claims_role(const struct node *n)
{
    const struct raft_server *self = inside_server(&n->raft, n->self.id);

    if (self == NULL || n->self.role == MEMBER_STANDBY || n->self.promotion != 0) {
        return false;
    }
    return self->role == RAFT_VOTER ? n->self.role == MEMBER_SPARE : !change_was_demoted(n, self->id);
}

bool spares_is_spare(const struct node *n, const struct raft_server *server)
{
    return server->id == n->self.id ? server->role == RAFT_STANDBY && spares_claims_role(n) : roles_is_spare(n, server);
}

static bool is_voter(const struct node *n, raft_id id)
{
    const struct raft_server *s = inside_server(&n->raft, id);

    return s != NULL && s->role == RAFT_VOTER;
}

/* ---- on every member ---- */

/* Adds up for how long each member has been down. Returns whether all voters are known to be up. A new leader that has
 * never heard a member counts from its election, which must not be taken for a sign of life. */
static bool count_absences(struct node *n)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    int64_t timeout = n->raft.election_timeout;
    bool is_settled = roles_are_settled(n), are_all_up = is_settled;

    if (roles_shape(n)->voters < n->spares->voters && roles_shape(n)->retiring == 0) {
        memset(n->spares->absences, 0, sizeof n->spares->absences); /* an operator's demotion is not undone at once */
    }
    n->spares->voters = roles_shape(n)->voters;
    for (const struct raft_server *s = conf->servers; s < conf->servers + conf->n; s++) {
        struct absence *a = ADD_RECORD(n, n->spares->absences, s->id);
        int64_t silence = surplus_silence_ms(n, s);

        if (a != NULL && silence >= timeout) {
            /* An absence is noticed only after an election timeout of silence, so it begins with that time. */
            a->ms = (a->ms != 0 ? a->ms : (uint64_t)timeout) + (uint64_t)LOOK_TICKS * TICK_MS;
        } else if (a != NULL && silence >= 0 && is_settled) {
            a->ms = 0;
        }
        are_all_up = are_all_up && (s->role != RAFT_VOTER || (silence >= 0 && silence < timeout));
    }
    return are_all_up;
}

/* Warns if the member's new role contradicts its option `role`. A role may have changed while the member was down, so
 * its start could not warn (ext/member/in_effect.c). */
static void warn_if_overruled(struct node *n, enum member_role role)
{
    if (n->opt.must_vote && n->self.role == MEMBER_VOTER) {
        report_warning(&n->db->report,
            "the option `role` has no effect, because the member has been made a %s. If the cluster needs another "
            "voter, run `dust promote %llu`",
            role == MEMBER_SPARE ? "spare" : "standby", (unsigned long long)n->self.id);
    } else if (n->db->options.is_spare && role == MEMBER_STANDBY) {
        report_warning(&n->db->report,
            "the option `role` has no effect, because the member has been made a standby. To change that, run `dust "
            "demote %llu --role spare`",
            (unsigned long long)n->self.id);
    }
}

/* Records this member's role. The `member` file follows the configuration, so that it says what this member is to be if
 * it is made a standby. */
static void note_own_role(struct node *n, bool are_all_up)
{
    struct member self = n->self;

    if (n->raft.configuration_uncommitted_index != 0 || !atomic_load(&n->db->caught_up) || self.promotion != 0) {
        return;
    }

    /* A promoted spare stays a spare on record while a voter is down, so that a new leader can finish the
     * replacement. */
    if (is_voter(n, self.id) && are_all_up) {
        self.role = MEMBER_VOTER;
    } else if (!is_voter(n, self.id) && change_was_demoted(n, self.id)) {
        self.role = MEMBER_STANDBY;
    } else if (shape_mark_of(roles_shape(n), self.id) == SHAPE_AWAY) {
        return; /* it is about to vote again */
    } else if (!is_voter(n, self.id) && (n->db->options.is_spare || roles_lists(n, self.id))) {
        self.role = MEMBER_SPARE;
    }
    if (self.role == n->self.role || member_save(n->db->dir, &self, NULL) != DUST_OK) {
        return;
    }
    warn_if_overruled(n, self.role);
    n->self = self;
}

/* ---- on the leader ---- */

/* A member that is stopping does not count. */
static bool is_up(const struct node *n, const struct raft_server *s)
{
    return s != NULL && surplus_silence_ms(n, s) < (int64_t)n->raft.election_timeout &&
           !health_table_has(n, s->id, HEALTH_STOPPING);
}

/* Chooses the spare that has most of the log, among those that are up and whose disk is not slow. NULL: there is
 * none. */
static const struct raft_server *best_spare(const struct node *n)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    const struct raft_server *best = NULL;
    raft_index best_match = 0;
    struct health_line line;

    for (unsigned i = 0; i < conf->n; i++) {
        const struct raft_server *s = &conf->servers[i];

        if (spares_is_spare(n, s) && is_up(n, s) && health_table_fresh(n, s->id, &line) &&
            (line.flags & HEALTH_SLOW) == 0 && inside_match(&n->raft, i) > best_match) {
            best = s;
            best_match = inside_match(&n->raft, i);
        }
    }
    return best;
}

/* A spare that an operator has promoted, and whose voter has not been retired. */
static const struct raft_server *unfinished_spare(const struct node *n)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    const struct raft_server *found = NULL;

    for (const struct raft_server *s = conf->servers; s < conf->servers + conf->n; s++) {
        found = s->role == RAFT_VOTER && is_up(n, s) && health_table_has(n, s->id, HEALTH_SPARE) ? s : found;
    }
    return change_count_voters(n) % 2 == 0 ? found : NULL;
}

/* Returns how long a voter has to be down before this spare replaces it. The option may be given on the spare or on the
 * voters. */
static uint64_t replace_after_ms(const struct node *n, raft_id spare)
{
    struct health_line line;

    return health_table_last(n, spare, &line) && line.replace_after_ms != REPLACE_AFTER_DEFAULT_MS
               ? line.replace_after_ms
               : n->db->options.replace_after_ms;
}

static void promote(struct node *n, raft_id spare)
{
    struct requester nobody = {0};

    change_lead(n, &nobody, CHANGE_ENLIST, spare);
    if (change_running(n, CHANGE_PROMOTE) && shape_mark_of(roles_shape(n), spare) != SHAPE_AWAY) {
        roles_mark(n, spare, SHAPE_STAND_IN);
    }
}

static void fill_vacancy(struct node *n, raft_id spare)
{
    promote(n, spare);
    if (change_running(n, CHANGE_PROMOTE)) {
        report(&n->db->report, DUST_OK, "a voter has been removed, so the spare %llu takes its place",
            (unsigned long long)spare);
    }
}

/* Notes in the shape that the voter which has been down longest is to be replaced, if its time is up and there is a
 * spare. */
static void begin_if_due(struct node *n)
{
    struct spares *p = n->spares;
    const struct absence *longest = NULL;
    const struct raft_server *spare;

    for (const struct absence *a = p->absences; a < p->absences + MAX_MEMBERS; a++) {
        longest = a->ms != 0 && is_voter(n, a->id) && (longest == NULL || a->ms > longest->ms) ? a : longest;
    }
    spare = longest != NULL ? unfinished_spare(n) : NULL;
    spare = longest != NULL && spare == NULL ? best_spare(n) : spare;
    if (spare != NULL && replace_after_ms(n, spare->id) != 0 && longest->ms >= replace_after_ms(n, spare->id)) {
        p->substitute = spare->id;

        /* A spare that votes already is one voter more than the cluster is meant to have. */
        roles_set_retiring(n, longest->id,
            spare->role == RAFT_VOTER ? least(change_count_voters(n) - 1, roles_shape(n)->voters)
                                      : roles_shape(n)->voters);
        report_warning(&n->db->report,
            "member %llu has been down for %llu s, so the spare %llu takes its place as a voter",
            (unsigned long long)longest->id, (unsigned long long)(longest->ms / 1000), (unsigned long long)spare->id);
    }
}

/* Moves a replacement on: promotes the spare, then retires the voter, and then clears the shape's record of it. */
static void take_next_step(struct node *n)
{
    const struct raft_server *spare = inside_server(&n->raft, n->spares->substitute);
    const struct shape *shape = roles_shape(n);
    raft_id voter = shape->retiring;
    struct requester nobody = {0};

    if (is_voter(n, voter) && change_count_voters(n) > shape->voters) {
        change_lead(n, &nobody, CHANGE_RETIRE, voter);
    } else if (is_voter(n, voter) && !is_up(n, inside_server(&n->raft, voter)) && is_up(n, spare) &&
               spares_is_spare(n, spare)) {
        promote(n, spare->id);
    } else {
        /* The replacement is complete, or is given up because the voter is back or the spare is not there. */
        n->spares->substitute = 0;
        roles_set_retiring(n, 0, shape->voters);
    }
}

bool spares_continue(struct node *n)
{
    if (roles_shape(n)->retiring != 0) {
        take_next_step(n);
        return true;
    }
    return surplus_shed(n) || surplus_restore(n);
}

bool spares_relieve(struct node *n, raft_id voter)
{
    const struct raft_server *spare = best_spare(n);
    raft_id id = spare != NULL ? spare->id : 0;

    /* A spare that is up and has not reported yet will do so in a moment. */
    if (spare == NULL) {
        return true;
    }
    if (roles_is_away(n, spare)) {
        promote(n, id);
        return true;
    }
    if (replace_after_ms(n, id) == 0) {
        return false;
    }
    roles_count(n);
    n->spares->substitute = id;
    roles_set_retiring(n, voter, roles_shape(n)->voters);
    report(&n->db->report, DUST_OK, "member %llu is stopping, so the spare %llu takes its place as a voter",
        (unsigned long long)voter, (unsigned long long)id);
    take_next_step(n);
    return true;
}

/* Counts for how long each member has been down. On the leader, it then has a spare take the place of a removed or
 * overdue voter. */
void spares_tick(struct node *n)
{
    const struct raft_server *spare;

    if (n->ticks % LOOK_TICKS != 0 || n->forming) {
        return;
    }
    note_own_role(n, count_absences(n));
    if (!node_is_leader(n)) {
        n->spares->substitute = 0;
        return;
    }

    if (!change_may_begin(n)) {
        return;
    }

    /* A spare stands in only after this leader has had time to hear from every member that is up. */
    if (!roles_are_settled(n)) {
        if (roles_shape(n)->retiring == 0) {
            spares_continue(n);
        }
        return;
    }
    roles_count(n);
    spare = roles_lack_voter(n) ? best_spare(n) : NULL;
    if (spare != NULL) {
        fill_vacancy(n, spare->id);
    } else if (!spares_continue(n)) {
        begin_if_due(n);
    }
}
