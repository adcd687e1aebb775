#include "raft/membership/roles.h"

#include <stdlib.h>
#include <string.h>

#include "raft/core/health_table.h"
#include "raft/core/rpc.h"
#include "raft/membership/change.h"
#include "vfs/util/numbers.h"

#define PERIOD_MS 1000U
#define SETTLED_TIMEOUTS 2U /* election timeouts */

struct roles {
    struct shape shape;
    bool is_loaded;
    uint64_t due_ms;
    raft_id told_leader; /* that led when the shape was last sent */
    uint64_t reserved_until_ms;
};

struct census {
    unsigned voters, voters_up, spares, spares_up;
};

struct roles *roles_new(void)
{
    return calloc(1, sizeof(struct roles));
}

const struct shape *roles_shape(const struct node *n)
{
    return &n->roles->shape;
}

bool roles_lists(const struct node *n, raft_id id)
{
    return shape_mark_of(roles_shape(n), id) != SHAPE_UNLISTED;
}

bool roles_is_spare(const struct node *n, const struct raft_server *server)
{
    return server->role == RAFT_STANDBY && !change_was_demoted(n, server->id) &&
           (roles_lists(n, server->id) || health_table_has(n, server->id, HEALTH_SPARE));
}

bool roles_is_away(const struct node *n, const struct raft_server *server)
{
    return server->role != RAFT_VOTER && shape_mark_of(roles_shape(n), server->id) == SHAPE_AWAY;
}

/* An even number of voters survives no more failures than one fewer. */
static uint64_t odd_part(uint64_t voters)
{
    return voters % 2 == 0 && voters != 0 ? voters - 1 : voters;
}

unsigned roles_kept_voters(const struct node *n)
{
    uint64_t meant = roles_shape(n)->voters != 0 ? roles_shape(n)->voters : odd_part(change_count_voters(n));

    return (unsigned)most(ROLES_LEAST_KEPT, least(meant, MAX_MEMBERS));
}

bool roles_are_settled(const struct node *n)
{
    return node_now(n) - n->changed_ms >= (uint64_t)n->raft.election_timeout * SETTLED_TIMEOUTS;
}

/* ---- keeping and sending it ---- */

static void load_once(struct node *n)
{
    if (!n->roles->is_loaded) {
        shape_load(n->db->dir, &n->self.cluster, &n->roles->shape);
        n->roles->is_loaded = true;
    }
}

/* Sends the shape to the members: the leader to all, and any other member to the leader. */
static void send_shape(struct node *n)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    uint8_t bytes[SHAPE_BYTES_MAX];
    struct note note = {.kind = RPC_SHAPE, .data = bytes};
    raft_id leader = node_leader(n, NULL);

    note.data_len = (uint32_t)shape_encode(roles_shape(n), &n->self.cluster, bytes);
    for (const struct raft_server *s = conf->servers; s < conf->servers + conf->n; s++) {
        if (s->id != n->self.id && (node_is_leader(n) || s->id == leader)) {
            rpc_send(n, node_address(n, s), s->id, note);
        }
    }
    n->roles->due_ms = node_now(n) + PERIOD_MS;
    n->roles->told_leader = leader;
}

/* Makes this the member's shape, and saves it. The leader also sends it to all. */
static void keep(struct node *n, const struct shape *shape)
{
    struct err e;

    n->roles->shape = *shape;
    if (node_is_leader(n)) {
        send_shape(n);
    }
    if (shape_save(n->db->dir, &n->self.cluster, shape, &e) != DUST_OK) {
        report_warning(&n->db->report, "the members' roles cannot be kept on this disk: %s", e.text);
    }
}

/* `edited` is a copy of the shape, and becomes its next version if it differs. */
static void publish(struct node *n, struct shape *edited)
{
    if (memcmp(edited, roles_shape(n), sizeof *edited) != 0) {
        edited->term = n->raft.current_term > edited->term ? n->raft.current_term : edited->term;
        edited->edit++;
        keep(n, edited);
    }
}

void roles_received(struct node *n, const struct note *note)
{
    const struct shape *own = roles_shape(n);
    struct shape theirs;

    if (!n->running || !shape_decode(note->data, note->data_len, &n->self.cluster, &theirs)) {
        return;
    }
    load_once(n);
    if (theirs.term > own->term || (theirs.term == own->term && theirs.edit > own->edit)) {
        keep(n, &theirs);
    }
}

/* Sends the shape once a second, and at once to a new leader. */
void roles_tick(struct node *n)
{
    struct roles *r = n->roles;
    raft_id leader = node_leader(n, NULL);

    load_once(n);
    if (r->shape.term == 0 || leader == 0) {
        return;
    }
    if (node_now(n) >= r->due_ms || r->told_leader != leader) {
        send_shape(n);
    }
}

/* ---- on the leader ---- */

/* Counts the voters and the spares, and those of them that are up, without the member `except` and those that are away. */
static struct census take_census(const struct node *n, raft_id except)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    struct census c = {0};

    for (const struct raft_server *s = conf->servers; s < conf->servers + conf->n; s++) {
        if (s->id != except && s->role == RAFT_VOTER) {
            c.voters++;
            c.voters_up += change_answers_now(n, s);
        } else if (s->id != except && roles_is_spare(n, s) && !roles_is_away(n, s)) {
            c.spares++;
            c.spares_up += change_answers_now(n, s);
        }
    }
    return c;
}

/* Raises the shape's numbers to those of the configuration. Members that are down may be gone for good and have
 * successors already, so they do not raise the number of spares. */
static void count_into(const struct node *n, struct shape *shape)
{
    struct census c = take_census(n, 0);
    uint64_t up = c.voters_up + c.spares_up;
    uint64_t voters;

    if (shape->voters == 0 && c.spares == 0 && c.voters <= ROLES_LEAST_KEPT) {
        return;
    }

    /* Voters that are older than the shape are those of an upgraded cluster, which may rely on them. */
    if (shape->voters == 0) {
        shape->voters = odd_part(c.voters);
    }

    /* While a voter is being retired, its successor is one too many and must not count. */
    if (shape->retiring == 0) {
        shape->voters = most(shape->voters, least(c.voters, ROLES_LEAST_KEPT));
    }
    voters = shape->retiring == 0 ? most(shape->voters, c.voters) : shape->voters;
    shape->spares = most(shape->spares, c.spares != 0 && up > voters ? up - voters : c.spares != 0);
}

void roles_count(struct node *n)
{
    struct shape shape = *roles_shape(n);

    count_into(n, &shape);
    publish(n, &shape);
}

/* Sets a member's mark in the shape. SHAPE_UNLISTED frees its place. */
static void set_mark(const struct node *n, struct shape *shape, raft_id id, enum shape_mark mark)
{
    unsigned place = SHAPE_MEMBERS_MAX;

    /* Use the member's own place if it has one, and otherwise the first that belongs to no member. */
    for (unsigned i = 0; i < SHAPE_MEMBERS_MAX; i++) {
        if (shape->members[i].id == id) {
            place = i;
            break;
        }
        if (place == SHAPE_MEMBERS_MAX && mark != SHAPE_UNLISTED && !node_knows(n, shape->members[i].id)) {
            place = i;
        }
    }
    if (place < SHAPE_MEMBERS_MAX) {
        shape->members[place].id = mark != SHAPE_UNLISTED ? id : 0;
        shape->members[place].mark = mark;
    }
}

void roles_mark(struct node *n, raft_id id, enum shape_mark mark)
{
    struct shape shape = *roles_shape(n);

    set_mark(n, &shape, id, mark);
    publish(n, &shape);
}

void roles_set_retiring(struct node *n, raft_id id, uint64_t voters)
{
    struct shape shape = *roles_shape(n);

    shape.retiring = id;
    shape.voters = voters;
    publish(n, &shape);
}

void roles_enlist(struct node *n, const struct raft_server *server)
{
    struct shape shape = *roles_shape(n);

    /* The shape has to be there before a fourth voter is, or that voter would count as one from before an upgrade. */
    if (shape.voters == 0 && take_census(n, server->id).voters == ROLES_LEAST_KEPT) {
        shape.voters = ROLES_LEAST_KEPT;
    }
    count_into(n, &shape);
    publish(n, &shape);

    /* The new voter may be the leader in a moment. */
    if (shape.term != 0) {
        send_shape(n);
    }
}

void roles_send_away(struct node *n, raft_id id)
{
    struct shape shape = *roles_shape(n);

    shape.voters = roles_kept_voters(n);
    count_into(n, &shape);
    set_mark(n, &shape, id, SHAPE_AWAY);
    publish(n, &shape);
}

void roles_follow_joiner(struct node *n, raft_id id, bool must_vote, uint64_t expected)
{
    struct shape shape = *roles_shape(n);
    struct census rest = take_census(n, id);
    uint64_t meant = least(expected, rest.voters + 1);

    /* Only running voters count, so that the predecessors of an instance with role=voter do not add up. */
    if (must_vote) {
        meant = most(meant, odd_part(rest.voters_up + 1));
    }
    if (meant > ROLES_LEAST_KEPT) {
        shape.voters = most(shape.voters, meant);
    }
    publish(n, &shape);
}

/* Updates the number of voters for a removal. An odd number of voters is a smaller cluster. An even number lacks one,
 * as do two whose third was demoted first. */
static void follow_removal(struct shape *shape, const struct raft_server *server, struct census rest)
{
    uint64_t odd = rest.voters | 1U;

    if (server->role == RAFT_VOTER || (rest.voters == 2 && rest.spares != 0)) {
        if (shape->voters != 0 || rest.voters % 2 == 0) {
            shape->voters = least(odd, most(shape->voters | 1U, ROLES_LEAST_KEPT));
        }
    }
    if (server->role == RAFT_VOTER && shape->retiring != 0 && shape->retiring != server->id) {
        shape->retiring = 0; /* the spare that was promoted for it stays, in the place of this one */
    }
}

/* Edits the shape to match an operator's removal, promotion or demotion, so that no spare undoes what was meant. */
void roles_follow(struct node *n, int what, const struct raft_server *server)
{
    struct shape shape = *roles_shape(n);
    struct census rest = take_census(n, server->id);
    bool is_voter = server->role == RAFT_VOTER;

    count_into(n, &shape);
    if (what == CHANGE_REMOVE) {
        follow_removal(&shape, server, rest);
        publish(n, &shape);
        return;
    }

    /* A spare that is demoted, or promoted while no voter is missing, is not to be replaced. */
    if (roles_is_spare(n, server) && !roles_is_away(n, server) && shape.spares != 0 &&
        (what == CHANGE_DEMOTE || (what == CHANGE_PROMOTE && rest.voters_up >= shape.voters))) {
        shape.spares--;
    }
    if (what == CHANGE_PROMOTE && (!is_voter || shape.retiring == server->id)) {
        shape.retiring = 0;
    }

    if (what == CHANGE_PROMOTE && (shape.voters != 0 || rest.voters >= ROLES_LEAST_KEPT)) {
        shape.voters = most(shape.voters, rest.voters + 1);
    }

    /* The operator has taken a vote away on purpose, so no spare is to fill that place. */
    if (what != CHANGE_PROMOTE && shape.voters > rest.voters && (is_voter || what == CHANGE_SPARE)) {
        shape.voters = rest.voters;
    }
    set_mark(n, &shape, server->id, what == CHANGE_SPARE ? SHAPE_SPARE : SHAPE_UNLISTED);
    publish(n, &shape);
}

bool roles_lack_spare(const struct node *n, raft_id joiner)
{
    const struct shape *shape = roles_shape(n);
    struct census c = take_census(n, joiner);

    return shape->spares != 0 && shape->voters % 2 == 1 && c.voters >= shape->voters &&
           c.voters_up + c.spares_up < shape->voters + shape->spares;
}

void roles_reserve_vote(struct node *n, uint32_t ms)
{
    n->roles->reserved_until_ms = node_now(n) + ms;
}

bool roles_lack_voter(const struct node *n)
{
    return take_census(n, 0).voters < roles_shape(n)->voters && node_now(n) >= n->roles->reserved_until_ms;
}
