/* The cluster's side of a join: a member passes the request on to the leader, which adds the process that asks.
 *
 *   asked ──the address is free──▶ added as a spare ──▶ made a standby ──▶ answered
 *     └──a member has that address──▶ waiting ──that member stays silent──▶ it is removed; the next request finds the
 *                                                                           address free
 *
 * The second path is how a member that has lost its disk replaces its former self. The process has shown
 * that it listens at that address, because the greeting that precedes its request was answered there.
 *
 * The new member inherits the role of the one that was removed for it, whatever it asks for. A standby that was never
 * demoted may be a join that was cut short, and leaves no role. Nor does a member that is away (health/surplus.h).
 *
 * In a full cluster, a member that does not vote and is down is removed for the new one.
 *
 * Invariants
 *   - An id is handed out only to the process that it was made for. A process with an empty disk never gets the id, and
 *     so never the vote, of an earlier one.
 *   - The former member is removed by an ordinary membership change, which a majority has to commit.
 *
 * Failure cases
 *   - A request or a reply is lost, or the leader changes: the process asks again. A new leader that cannot tell
 *     whether the standby at that address is the one that asks replaces it.
 *   - The leader changes between the removal and the addition: the process joins like any other, and fills the place
 *     that is free in the cluster's shape (roles.h).
 *   - A request of a process that is long gone arrives late: it removes nobody, because the same process has to go on
 *     asking for an election timeout while the member is silent.
 *   - Too few voters are left to commit the removal, as in a cluster of two: the join fails at its deadline. */
#include "raft/membership/admit.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/core/rights_table.h"
#include "raft/core/rpc.h"
#include "raft/core/state.h"
#include "raft/identity/database_name.h"
#include "raft/identity/root.h"
#include "raft/membership/change.h"
#include "raft/membership/join.h"
#include "raft/membership/roles.h"
#include "raft/membership/versions.h"
#include "raft/replication/catalog.h"
#include "raft/util/codes.h"
#include "vfs/paths/patterns.h"
#include "vfs/util/text_match.h"

#define DEAD_TIMEOUTS 2    /* election timeouts of silence, after which a member may be replaced */
#define GONE_TIMEOUTS 5    /* … and after which a standby or a spare is removed from a full cluster */
#define HOPS_MAX 3         /* times that a request is passed on towards the leader */
#define RESERVED_MS 10000U /* for which a spare leaves the place of a voter to its heir */

struct admit {
    char joiner[ADDRESS_TEXT_MAX]; /* the process that is being added */
    uint64_t joiner_boot;
    bool joiner_is_standby; /* by its own options */
    struct {
        char address[ADDRESS_TEXT_MAX];
        uint64_t boot;
        raft_id id;
    } joined[MAX_MEMBERS]; /* recent joins, to repeat the reply if one of them asks again */
    unsigned n_joined;
    struct claim {
        uint64_t boot; /* of the process that wants the address */
        uint64_t since_ms;
    } claims[MAX_MEMBERS]; /* by position in the configuration */
    struct heir {
        uint64_t boot; /* of the process that a member was removed for */
        enum member_role role;
    } heirs[MAX_MEMBERS];
    unsigned n_heirs;
};

struct admit *admit_new(void)
{
    return calloc(1, sizeof(struct admit));
}

/* ---- the leader ---- */

static const struct heir *find_heir(const struct admit *j, uint64_t boot)
{
    for (unsigned i = 0; i < j->n_heirs && i < MAX_MEMBERS; i++) {
        if (j->heirs[i].boot == boot) {
            return &j->heirs[i];
        }
    }
    return NULL;
}

/* Finds the role that this member leaves to the process that replaces it. False: it has none to leave. */
static bool role_to_inherit(const struct node *n, const struct raft_server *s, enum member_role *role)
{
    *role = s->role == RAFT_VOTER ? MEMBER_VOTER : roles_is_spare(n, s) ? MEMBER_SPARE : MEMBER_STANDBY;
    return !roles_is_away(n, s) && (*role != MEMBER_STANDBY || change_was_demoted(n, s->id));
}

/* Gives the new member the role of the one that was removed for it. That is done before the process is told its id. */
static void hand_down_role(struct node *n, uint64_t boot, raft_id id)
{
    const struct heir *heir = find_heir(n->admit, boot);

    if (heir != NULL && heir->role == MEMBER_STANDBY) {
        change_note_demoted(n, id, true);
    } else if (heir != NULL && heir->role == MEMBER_SPARE) {
        roles_mark(n, id, SHAPE_SPARE);
    } else if (heir != NULL && n->admit->joiner_is_standby) {
        roles_mark(n, id, SHAPE_STAND_IN);
    }
}

static void reply_joined(struct node *n, struct requester *a, uint64_t boot, raft_id id)
{
    const struct heir *heir = find_heir(n->admit, boot);
    uint8_t rights[RIGHTS_RECORD_MAX];
    size_t rights_len = rights_table_offer(n, rights);
    struct join_reply reply = {.request = a->request,
        .member_id = id,
        .page_size = n->db->page_size,
        .commit_index = n->raft.commit_index,
        .cluster = n->self.cluster.b,
        .cluster_len = sizeof n->self.cluster.b,
        .inherited = heir != NULL ? 1U + heir->role : 0,
        .rights = rights,
        .rights_len = (uint32_t)rights_len};

    rpc_send(n, a->address, a->from, join_reply_encode(&reply));
}

/* Answers the process when its change of the configuration has ended. */
static void join_over(struct node *n, struct requester *a, int code, const char *text)
{
    struct admit *j = n->admit;

    if (code == DUST_OK) {
        /* Remember the join, so that the process gets the same id if the reply is lost. */
        unsigned i = j->n_joined++ % MAX_MEMBERS;

        memcpy(j->joined[i].address, j->joiner, sizeof j->joiner);
        j->joined[i].boot = j->joiner_boot;
        j->joined[i].id = change_subject(n);
        hand_down_role(n, j->joiner_boot, change_subject(n));
        reply_joined(n, a, j->joiner_boot, change_subject(n));
    } else {
        requester_answer(n, a, RPC_JOIN_REPLY, code, text);
    }
}

/* Takes the second step of a join: libraft adds a member as a spare, which gets no log, so it is made a standby. */
static void on_added(struct raft_change *req, int status)
{
    struct node *n = req->data;

    if (n->stopping) {
        return;
    }
    if (status == 0) {
        status = raft_assign(&n->raft, req, change_subject(n), RAFT_STANDBY, change_done);
        if (status == 0) {
            return;
        }
    }
    change_over(n, code_of_raft(status), raft_errmsg(&n->raft));
}

/* Was this member added for the process that asks, perhaps by another leader? A spare has not been told its id yet. */
static bool is_untold(const struct node *n, const struct raft_server *s, uint64_t boot)
{
    uint64_t known = starts_known(&n->starts, s->id);

    return known == 0 ? s->role == RAFT_SPARE : known == boot && s->role != RAFT_VOTER;
}

/* Begins to remove a silent member whose address the process `boot` has taken, and keeps its role for that process. */
static void evict(struct node *n, const struct raft_server *s, uint64_t boot, const char *address)
{
    struct admit *j = n->admit;
    struct heir heir = {.boot = boot};
    bool has_role = role_to_inherit(n, s, &heir.role);
    struct requester nobody = {0};
    raft_id id = s->id;

    change_lead(n, &nobody, CHANGE_EVICT, id);
    if (!change_running(n, CHANGE_REMOVE)) {
        return;
    }
    if (has_role) {
        j->heirs[j->n_heirs++ % MAX_MEMBERS] = heir;
    }

    /* Otherwise a spare would be promoted into the free place before the process has joined. */
    if (heir.role == MEMBER_VOTER) {
        roles_reserve_vote(n, RESERVED_MS);
    }
    report(&n->db->report, DUST_OK, "removing member %llu: a process without data has taken its place at %s",
        (unsigned long long)id, address);
}

/* Handles a process that has the address of the i-th member, and none of its data. The member is removed once it counts
 * as dead. The process is always told to ask again. */
static void replace(struct node *n, struct requester *a, uint64_t boot, unsigned i)
{
    struct claim *claim = &n->admit->claims[i];
    raft_id id = n->raft.configuration.servers[i].id;
    uint64_t now = node_now(n), dead_ms = (uint64_t)DEAD_TIMEOUTS * n->raft.election_timeout;
    bool dead = id != n->self.id && addresses_silence_ms(n, id) >= dead_ms && now - n->changed_ms >= dead_ms;
    char text[ERR_TEXT_MAX];

    /* The same process has to keep asking for an election timeout, so that one late request removes nobody. */
    if (claim->boot != boot) {
        *claim = (struct claim){.boot = boot, .since_ms = now};
    }
    if (dead && now - claim->since_ms >= n->raft.election_timeout && !change_busy(n)) {
        evict(n, &n->raft.configuration.servers[i], boot, a->address);
    }
    snprintf(text, sizeof text,
        dead ? "the address %s " ADDRESS_TAKEN_TEXT
               " %llu of this cluster, which cannot be replaced until a majority of "
               "the other voters is up"
             : "the address %s " ADDRESS_TAKEN_TEXT " %llu of this cluster, which was running a moment ago: stop that "
               "member, or use another address",
        a->address, (unsigned long long)id);
    requester_answer(n, a, RPC_JOIN_REPLY, DUST_AGAIN, text);
}

/* Adds the process as the standby `id`. `there` is its server in the configuration if an earlier attempt has added
 * that, and otherwise NULL. */
static void take_in(struct node *n, struct requester *a, const struct join_request *request, raft_id id,
    const struct raft_server *there)
{
    const struct raft_server *before = n->raft.configuration.servers;
    struct admit *j = n->admit;
    int rv = 0;

    if (!change_begin(n, a, CHANGE_JOIN, id, join_over)) {
        return;
    }
    memcpy(j->joiner, a->address, sizeof j->joiner);
    j->joiner_boot = request->incarnation;
    j->joiner_is_standby = request->standby;
    if (there == NULL) {
        rv = raft_add(&n->raft, change_raft_request(n), id, a->address, on_added);
    } else if (there->role == RAFT_STANDBY) {
        change_over(n, DUST_OK, NULL);
    } else {
        rv = raft_assign(&n->raft, change_raft_request(n), id, RAFT_STANDBY, change_done);
    }
    if (rv != 0) {
        change_not_begun(n, rv, before);
    }
}

/* Returns the id that this leader has given to the process, if that is still a member's. Otherwise it returns 0. */
static raft_id find_joined(struct node *n, uint64_t boot, const char *address)
{
    const struct admit *j = n->admit;

    for (unsigned i = 0; i < MAX_MEMBERS; i++) {
        raft_id id = j->joined[i].id;
        bool is_same_process = id != 0 && j->joined[i].boot == boot && strcmp(j->joined[i].address, address) == 0;

        if (is_same_process && inside_server(&n->raft, id) != NULL) {
            return id;
        }
    }
    return 0;
}

/* Handles a process at the address of the i-th member: it either is that member, or has to replace it. */
static void join_at_used_address(struct node *n, struct requester *a, const struct join_request *request, unsigned i)
{
    const struct raft_server *s = &n->raft.configuration.servers[i];
    uint64_t boot = request->incarnation;

    if (is_untold(n, s, boot)) {
        take_in(n, a, request, s->id, s);
        return;
    }
    if (starts_known(&n->starts, s->id) == boot) {
        return; /* it is a late request of that very member */
    }
    replace(n, a, boot, i);
}

static bool is_in_configuration(const struct node *n, const char *address)
{
    for (unsigned i = 0; i < n->raft.configuration.n; i++) {
        if (strcmp(n->raft.configuration.servers[i].address, address) == 0) {
            return true;
        }
    }
    return false;
}

/* Is `a` less likely to come back than `b`? A standby or a spare was set up on purpose, and so goes after a member that
 * is away. */
static bool is_further_gone(const struct node *n, const struct raft_server *a, const struct raft_server *b)
{
    if (roles_is_away(n, a) != roles_is_away(n, b)) {
        return roles_is_away(n, a);
    }
    return node_last_heard_ms(n, a) > node_last_heard_ms(n, b);
}

/* In a full cluster: begins to remove the member that has been gone longest, and answers the process. */
static void make_room(struct node *n, struct requester *a)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    int64_t gone_ms = (int64_t)GONE_TIMEOUTS * n->raft.election_timeout;
    const struct raft_server *chosen = NULL;
    struct requester nobody = {0};

    for (const struct raft_server *s = conf->servers; s < conf->servers + conf->n; s++) {
        if (s->role != RAFT_VOTER && !change_answers_now(n, s) && (chosen == NULL || is_further_gone(n, s, chosen))) {
            chosen = s;
        }
    }
    if (chosen == NULL) {
        requester_answer(n, a, RPC_JOIN_REPLY, DUST_TOOBIG, "this cluster has 32 members, which is the limit");
        return;
    }
    if (roles_are_settled(n) && (roles_is_away(n, chosen) || node_last_heard_ms(n, chosen) >= gone_ms) &&
        change_may_begin(n)) {
        report(&n->db->report, DUST_OK,
            "removing member %llu, which is down: the cluster is full, and %s wants to join",
            (unsigned long long)chosen->id, a->address);
        change_lead(n, &nobody, CHANGE_EVICT, chosen->id);
    }
    requester_answer(
        n, a, RPC_JOIN_REPLY, DUST_AGAIN, "this cluster has 32 members, and is about to remove one that is down");
}

/* Adds the process as a new member, unless the cluster cannot take one now. */
static void join_at_free_address(struct node *n, struct requester *a, const struct join_request *request)
{
    if (is_in_configuration(n, a->address)) {
        requester_answer(n, a, RPC_JOIN_REPLY, DUST_AGAIN,
            "a member has moved away from this address, and its new address is not committed yet");
        return;
    }
    if (n->raft.configuration.n >= MAX_MEMBERS) {
        make_room(n, a);
        return;
    }
    if (root_awaits_restored(n->db->path)) { /* a program there would take a missing database for a new one */
        requester_answer(n, a, RPC_JOIN_REPLY, DUST_AGAIN,
            "the cluster's first member has not added all of its restored databases yet. `dust serve` there does that");
        return;
    }

    /* A new member begins by installing a snapshot, so there has to be one. */
    if (inside_snapshot_index(&n->raft) == 0) {
        requester_answer(n, a, RPC_JOIN_REPLY, DUST_AGAIN, "the cluster is still starting");
        return;
    }

    /* The id is the index of the entry that adds the member, so no earlier member has had it. */
    take_in(n, a, request, raft_last_index(&n->raft) + 1, NULL);
}

/* Handles a request to join on the leader. The process repeats it until it has an answer. */
static void leader_join(struct node *n, struct requester *a, const struct join_request *request)
{
    uint64_t boot = request->incarnation;
    raft_id id = find_joined(n, boot, a->address);

    /* The process has been added, and the reply was lost. */
    if (id != 0) {
        reply_joined(n, a, boot, id);
        return;
    }
    if (change_running(n, CHANGE_JOIN) && n->admit->joiner_boot == boot) {
        return; /* the process has asked twice, and the answer is on its way */
    }
    for (unsigned i = 0; i < n->raft.configuration.n; i++) {
        const char *address = node_address(n, &n->raft.configuration.servers[i]);

        if (strcmp(address, a->address) == 0) {
            join_at_used_address(n, a, request, i);
            return;
        }
    }
    join_at_free_address(n, a, request);
}

/* The texts of join_request.names, each "" if it is missing. */
struct joiner_names {
    const char *file, *patterns, *below_root;
};

/* Splits the request's list of names, each of which ends with a NUL. A list that lacks the last NUL counts as empty. */
static struct joiner_names names_of(const struct join_request *request)
{
    const char *texts[3] = {"", "", ""}, *at = (const char *)request->names;
    size_t left = request->names_len != 0 && at[request->names_len - 1] == '\0' ? request->names_len : 0;

    for (unsigned i = 0; i < 3 && left != 0; i++) {
        texts[i] = at;
        left -= strlen(at) + 1;
        at += strlen(at) + 1;
    }
    return (struct joiner_names){texts[0], texts[1], texts[2]};
}

/* Do the patterns that chose the joining file also match the different name of the leader's? */
static bool is_chosen_beside(const struct joiner_names *names, const char *own)
{
    return strcmp(names->file, own) != 0 && patterns_match_name(names->patterns, own);
}

/* Has a pattern for several directories chosen the file of another one than the leader's, as with tenants? */
static bool is_other_tenant(const struct joiner_names *names, const char *own_path)
{
    const char *name = names->below_root;
    size_t name_len = strlen(name), own_len = strlen(own_path);

    if (strchr(name, '/') == NULL) {
        return false;
    }
    return own_len <= name_len || !ends_with(own_path, name) || own_path[own_len - name_len - 1] != '/';
}

/* Tells the process the name to join with instead, and returns whether it has. Members may give their first database
 * any name, but a file that is another database of the same program must not become a copy of it. */
static bool redirect(struct node *n, struct requester *a, const struct joiner_names *names)
{
    const char *own = patterns_file_name(n->db->path);
    struct root root;

    if (names->below_root[0] == '\0' || root_load(n->db->path, &root, NULL) != DUST_OK ||
        strcmp(names->below_root, root.first) == 0) {
        return false;
    }
    if (!is_chosen_beside(names, own) && strcmp(own, DIRECTORY_MEMBER) != 0 &&
        strcmp(names->file, DIRECTORY_MEMBER) != 0 && catalog_named(n, names->below_root) == NULL &&
        !is_other_tenant(names, n->db->path)) {
        return false;
    }
    requester_answer(n, a, RPC_JOIN_REPLY, DUST_MOVED, root.first);
    return true;
}

/* Turns away a file that is another database of the same program, and returns whether it has. */
static bool refuse_other_name(struct node *n, struct requester *a, const struct join_request *request)
{
    const struct joiner_names names = names_of(request);
    const char *name = names.file, *own = patterns_file_name(n->db->path);
    char text[ERR_TEXT_MAX];

    if (redirect(n, a, &names)) {
        return true;
    }
    if (!is_chosen_beside(&names, own)) {
        return false;
    }
    snprintf(text, sizeof text,
        "%.150s will not join the cluster: the cluster's database is named %.150s, DUST_DB matches both names, and two "
        "files that join one cluster become the same database. Set DUST_DB to the one file that is to be replicated",
        name, own);
    requester_answer(n, a, RPC_JOIN_REPLY, DUST_REFUSED, text);
    return true;
}

/* ---- whoever is asked ---- */

/* May a reply be sent to this address? With a local key, a numeric one has to be on loopback. A name that does not resolve
 * here yet is not added: the process asks again. */
static bool may_answer(struct node *n, const struct address *address)
{
    struct address resolved;

    return address->is_name ? peers_expand(n->peers, address->text, &resolved, 1) != 0
                            : !n->opt.keys.is_local || address_is_loopback(address);
}

/* Tells the process to ask again, and what to do if it is waiting to replace a member. */
static void answer_without_leader(struct node *n, struct requester *a)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    char text[ERR_TEXT_MAX] = "the contacted member does not know a leader at the moment";

    for (unsigned i = 0; i < conf->n; i++) {
        if (strcmp(node_address(n, &conf->servers[i]), a->address) == 0) {
            snprintf(text, sizeof text,
                "the address %s " ADDRESS_TAKEN_TEXT
                " %llu of this cluster, which has no leader to replace that member. "
                "Start the other voters. If the majority is gone for good, run `dust recover` on a survivor",
                a->address, (unsigned long long)conf->servers[i].id);
        }
    }
    requester_answer(n, a, RPC_JOIN_REPLY, DUST_AGAIN, text);
}

/* Handles a request to join. The leader checks the process and adds it, and any other member passes the request on. */
void admit_received(struct node *n, const struct note *note)
{
    struct join_request request = join_request_decode(note);
    struct requester a = {.from = 0, .request = request.request};
    struct address address;
    const char *leader;
    struct err e;

    if (request.address_len == 0 || request.address_len >= sizeof a.address || (join_active(n) && !n->forming)) {
        return;
    }
    memcpy(a.address, request.address, request.address_len);
    if (!n->running || address_parse(a.address, &address, NULL) != DUST_OK || address.port == 0 ||
        strcmp(address.text, a.address) != 0 || !may_answer(n, &address)) {
        return; /* nobody to answer: a member asks with an address that it listens on */
    }
    if (versions_check_joiner(a.address, request.release, &e) != DUST_OK) {
        report_warning(&n->db->report, "%s", e.text);
        requester_answer(n, &a, RPC_JOIN_REPLY, DUST_REFUSED, e.text);
        return;
    }
    if (node_is_leader(n)) {
        if (!refuse_other_name(n, &a, &request)) {
            leader_join(n, &a, &request);
        }
        return;
    }

    /* The leader replies to the process directly. The limit keeps members that disagree on the leader from passing the
     * request around for ever. */
    if (request.hops < HOPS_MAX && node_leader(n, &leader) != 0) {
        rpc_send(n, leader, node_leader(n, NULL), join_request_relay(note));
        return;
    }
    answer_without_leader(n, &a);
}
