/* Changes of the cluster, as the leader makes them: remove, promote, demote, transfer of leadership; and adding a
 * member (join.c). One at a time, as libraft has it: a second is told DUST_AGAIN, and asked again by whoever wants it
 * until its time is up (forward.c).
 *
 *   idle ──change_begin──▶ busy ──libraft calls back──▶ change_over: the asker is answered, idle
 *                            └──the member stops, or its log is begun again──▶ change_fail: idle
 *
 * A leader never removes or demotes itself (guard.h): it transfers its leadership first, answers DUST_AGAIN, and the
 * asker repeats its question to the new leader.
 *
 * A new list of voters counts from the moment it is in the leader's log. If no majority of it is up, nobody can agree on it,
 * nor go back: those that have it need the votes of who is down, and do not vote for those that lack it. So such a change is
 * not begun. */
#include "raft/membership/change.h"

#include <stdio.h>
#include <stdlib.h>

#include "raft/core/health_table.h"
#include "raft/core/rpc.h"
#include "raft/core/state.h"
#include "raft/membership/clone_check.h"
#include "raft/membership/roles.h"
#include "raft/replication/applier.h"
#include "raft/replication/fsm.h"
#include "raft/replication/proposer.h"
#include "raft/replication/throttle.h"
#include "raft/util/codes.h"
#include "vfs/util/clock.h"

#define CATCH_UP_MS 600000u
#define SILENT_TIMEOUTS 3 /* election timeouts */
#define LOOK_TICKS 50u
#define MAKE_WAY_MS 2000u /* for which no spare takes the place that was made for another member */
#define NEARLY_ALL 256 /* entries that a member may lack that could lead: writers wait until it has them */

struct change {
    bool busy;
    int what; /* enum node_change, or CHANGE_JOIN */
    raft_id subject;
    struct requester asker;
    change_over_fn over;
    struct raft_change req;
    struct raft_transfer transfer;
};

struct change *change_new(void)
{
    return calloc(1, sizeof(struct change));
}

bool change_busy(const struct node *n)
{
    return n->change->busy;
}

bool change_running(const struct node *n, int what)
{
    return n->change->busy && n->change->what == what;
}

raft_id change_subject(const struct node *n)
{
    return n->change->subject;
}

struct raft_change *change_raft_request(struct node *n)
{
    return &n->change->req;
}

void change_over(struct node *n, int code, const char *text)
{
    struct change *c = n->change;

    if (!c->busy) {
        return; /* answered already: this member is stopping */
    }
    c->busy = false;
    if (c->over != NULL) {
        c->over(n, &c->asker, code, text);
    } else {
        requester_answer(n, &c->asker, RPC_CHANGE_REPLY, code, text);
    }
}

void change_not_begun(struct node *n, int status, const struct raft_server *before)
{
    if (n->raft.configuration.servers != before) {
        raft_configuration_init(&n->raft.configuration);
        fsm_set_out_of_memory(n, "out of memory: a membership change could not be appended to the log");
    }
    change_over(n, code_of_raft(status), raft_errmsg(&n->raft));
}

void change_done(struct raft_change *req, int status)
{
    struct node *n = req->data;

    if (n->stopping) {
        return;
    }
    change_over(n, code_of_raft(status), status != 0 ? raft_strerror(status) : NULL);
}

static void on_transfer(struct raft_transfer *req)
{
    struct node *n = req->data;

    if (n->stopping) {
        return;
    }
    if (n->change->what == CHANGE_REMOVE) {
        change_over(n, DUST_AGAIN,
            "leadership must be transferred to another member first; try again"); /* whether it was or not */
    } else if (node_leader(n, NULL) == n->change->subject || (n->change->subject == 0 && !node_is_leader(n))) {
        change_over(n, DUST_OK, NULL);
    } else {
        change_over(
            n, DUST_BUSY, "the member did not become leader within the election timeout; it may be down or lagging");
    }
}

/* A leader expects everybody to speak. */
static bool is_silent(const struct node *n, const struct raft_server *s)
{
    return node_last_heard_ms(n, s) > (int64_t)SILENT_TIMEOUTS * n->raft.election_timeout;
}

/* libraft lets a member that is to be a voter catch up for as long as it takes, and changes nothing else meanwhile. */
static bool is_catching_up(const struct node *n, raft_id id)
{
    const struct raft_server *s = inside_server(&n->raft, id);

    return n->change->busy && n->change->what == CHANGE_PROMOTE && n->change->subject == id && s != NULL &&
           s->role != RAFT_VOTER;
}

/* It does so no more at its next tick. */
static void give_up_promotion(struct node *n)
{
    raft_set_max_catch_up_round_duration(&n->raft, 0);
}

/* Who was removed while it did not hear of it is told when it speaks (dispatch.c). A voter that hears no leader asks for votes;
 * who has none to give would wait for ever. So it asks who leads, of which nobody but a leader takes notice. */
static void ask_whether_removed(struct node *n)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    const struct raft_server *self = inside_server(&n->raft, n->self.id);
    raft_index last = inside_last_index(&n->raft);
    struct read_index_request request = {.last_index = last, .last_term = inside_term(&n->raft, last)};

    if ((self != NULL && self->role == RAFT_VOTER) || node_is_led(n)) {
        return;
    }
    for (unsigned i = 0; i < conf->n; i++) {
        if (&conf->servers[i] != self) {
            rpc_send(n, node_address(n, &conf->servers[i]), conf->servers[i].id, read_index_request_encode(&request));
        }
    }
}

/* Who hands over before it ends does not wait longer than it said; who promotes asks again. */
void change_tick(struct node *n)
{
    struct change *c = n->change;
    bool late = c->busy && c->asker.call != NULL && clock_ms() >= c->asker.call->deadline_ms;

    if (n->running && !n->stopping && n->ticks % LOOK_TICKS == 0) {
        ask_whether_removed(n);
    }
    if (is_catching_up(n, c->subject)) {
        throttle_catch_up(n, c->subject);
    }
    if (is_catching_up(n, c->subject) && is_silent(n, inside_server(&n->raft, c->subject))) {
        give_up_promotion(n);
    }
    if (late && c->what == CHANGE_TRANSFER && c->subject == 0) {
        requester_answer(n, &c->asker, RPC_CHANGE_REPLY, DUST_BUSY, "no other member has become leader yet");
    } else if (late && c->what != CHANGE_JOIN && c->what != CHANGE_CLOSE) {
        requester_answer(n, &c->asker, RPC_CHANGE_REPLY, DUST_AGAIN,
            c->what == CHANGE_PROMOTE ? "the member is still catching up" : "the membership change is in progress");
    }
}

unsigned change_count_voters(const struct node *n)
{
    unsigned count = 0;

    for (unsigned i = 0; i < n->raft.configuration.n; i++) {
        count += n->raft.configuration.servers[i].role == RAFT_VOTER;
    }
    return count;
}

/* As strict as a leader is that looks whether it still has a majority: who is refused for a moment's silence asks
 * again. */
bool change_answers_now(const struct node *n, const struct raft_server *s)
{
    return s->id == n->self.id || (peers_connected(n->peers, node_address(n, s)) &&
                                      node_last_heard_ms(n, s) < (int64_t)n->raft.election_timeout);
}

bool change_is_nearly_current(const struct node *n, raft_index match)
{
    return match != 0 && match + NEARLY_ALL >= n->raft.commit_index;
}

/* `unwanted`: the health flags that rule a member out. */
static raft_id next_up(const struct node *n, raft_id after, int role, uint32_t unwanted, const char **address)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    const struct raft_server *best = NULL;
    raft_index best_match = 0;
    unsigned first = 0;

    while (first < conf->n && conf->servers[first].id != after) {
        first++;
    }
    for (unsigned k = 1; k <= conf->n; k++) {
        unsigned i = (first + k) % conf->n;
        const struct raft_server *s = &conf->servers[i];
        bool fits = s->id != n->self.id && s->role == role && !health_table_has(n, s->id, unwanted);
        raft_index match = fits && change_answers_now(n, s) ? inside_match(&n->raft, i) : 0;
        bool needs_snapshot = inside_term(&n->raft, match) == 0; /* AppendEntries needs the previous entry's term */

        if (match > best_match && !needs_snapshot) {
            best = s;
            best_match = match;
        }
        if (best == s && change_is_nearly_current(n, match)) {
            break;
        }
    }
    *address = best != NULL ? node_address(n, best) : NULL;
    return best != NULL ? best->id : 0;
}

raft_id change_next_up(const struct node *n, raft_id after, int role, const char **address)
{
    raft_id id = next_up(n, after, role, HEALTH_SLOW | HEALTH_STOPPING, address);

    id = id != 0 ? id : next_up(n, after, role, HEALTH_STOPPING, address);
    return id != 0 ? id : next_up(n, after, role, 0, address);
}

static bool may_answer_soon(const struct node *n, const struct raft_server *s)
{
    return s->id == n->self.id || !is_silent(n, s);
}

/* Would a majority of the voters be up with this member as one, or without it? */
static bool keeps_majority(
    const struct node *n, raft_id id, bool voter, bool (*is_up)(const struct node *n, const struct raft_server *s))
{
    unsigned count = 0, up = 0;

    for (unsigned i = 0; i < n->raft.configuration.n; i++) {
        const struct raft_server *s = &n->raft.configuration.servers[i];

        if (s->id == id ? voter : s->role == RAFT_VOTER) {
            count++;
            up += is_up(n, s);
        }
    }
    return up > count / 2;
}

bool change_may_begin(const struct node *n)
{
    return !n->change->busy && n->raft.configuration_uncommitted_index == 0 && proposer_ready(n);
}

bool change_begin(struct node *n, struct requester *a, int what, raft_id subject, change_over_fn over)
{
    struct change *c = n->change;

    if (!change_may_begin(n)) {
        requester_answer(n, a, what == CHANGE_JOIN ? RPC_JOIN_REPLY : RPC_CHANGE_REPLY, DUST_AGAIN,
            "another membership change is in progress");
        return false;
    }
    c->busy = true;
    c->what = what;
    c->subject = subject;
    c->asker = *a;
    c->over = over;
    c->req.data = n;
    c->transfer.data = n;
    raft_set_max_catch_up_round_duration(&n->raft, CATCH_UP_MS);
    return true;
}

/* ---- who was demoted ----
 *
 * A member whose join was cut short asks to be promoted when it is back (join.c). If it was demoted since, that is what
 * holds. It may have been a standby already, and down: no log tells it. So the leader notes it in its file `member`, and
 * says it with its beacons, and all note it, for any of them may lead when that member is back. */

static unsigned find_demoted(const struct member *m, raft_id id)
{
    unsigned i = 0;

    while (i < m->n_demoted && m->demoted[i] != id) {
        i++;
    }
    return i;
}

bool change_was_demoted(const struct node *n, raft_id id)
{
    return find_demoted(&n->self, id) < n->self.n_demoted && !roles_lists(n, id);
}

void change_note_demoted(struct node *n, raft_id id, bool demoted)
{
    struct member *m = &n->self;
    unsigned i = find_demoted(m, id);
    struct err e;

    if ((i < m->n_demoted) == demoted) {
        return;
    }
    if (demoted) {
        for (i = 0; i < m->n_demoted && node_knows(n, m->demoted[i]); i++) {
        }
        i %= MEMBER_SEEN_MAX;
        m->demoted[i] = id;
        m->n_demoted += i == m->n_demoted;
    } else {
        m->demoted[i] = m->demoted[--m->n_demoted];
    }
    node_request_heartbeat(n);
    if (member_save(n->db->dir, m, &e) != DUST_OK) {
        report_err(&n->db->report, &e);
    }
}

/* A leader may not have heard of it: only that a member is a voter, or a spare by the shape, shows that it is over. */
void change_roster(struct node *n, const struct roster *r)
{
    for (unsigned i = 0; i < r->n; i++) {
        const struct raft_server *s = inside_server(&n->raft, r->line[i].id);

        if (s != NULL && roles_lists(n, s->id)) {
            change_note_demoted(n, s->id, false);
        } else if (s != NULL && (r->line[i].demoted != 0 || s->role == RAFT_VOTER)) {
            change_note_demoted(n, s->id, r->line[i].demoted != 0);
        }
    }
}

/* ---- as the leader ---- */

/* What a kind of change does to the configuration. */
static int effect_of(int kind)
{
    switch (kind) {
    case CHANGE_SPARE:
    case CHANGE_RETIRE:
    case CHANGE_SHED:
        return CHANGE_DEMOTE;
    case CHANGE_ENLIST:
        return CHANGE_PROMOTE;
    case CHANGE_EVICT:
        return CHANGE_REMOVE;
    default:
        return kind;
    }
}

/* Remember what the member is meant to be. A change that is refused must leave no such trace. */
static void note_intent(struct node *n, int kind, const struct raft_server *s)
{
    if (kind == CHANGE_RETIRE) {
        roles_mark(n, s->id, SHAPE_SPARE);
    } else if (kind == CHANGE_SHED) {
        roles_send_away(n, s->id);
    } else if (kind == CHANGE_ENLIST) {
        roles_enlist(n, s);
    } else if (kind == CHANGE_EVICT) {
        roles_count(n);
    } else if (kind == CHANGE_REMOVE) {
        roles_follow(n, kind, s);
    } else if (kind == CHANGE_PROMOTE || kind == CHANGE_DEMOTE || kind == CHANGE_SPARE) {
        roles_follow(n, kind, s);
        change_note_demoted(n, s->id, kind == CHANGE_DEMOTE);
    }
}

void change_lead(struct node *n, struct requester *a, int kind, raft_id id)
{
    int what = effect_of(kind);
    struct change *c = n->change;
    const struct raft_server *s = inside_server(&n->raft, id), *before = n->raft.configuration.servers;
    const char *address;
    raft_id next = change_next_up(n, n->self.id, RAFT_VOTER, &address);
    char text[128];
    int rv = 0;

    if (what == CHANGE_TRANSFER && id == 0) { /* to anybody */
        if (change_count_voters(n) < 2) {
            requester_answer(n, a, RPC_CHANGE_REPLY, DUST_OK, NULL);
        } else if (next == 0) {
            requester_answer(n, a, RPC_CHANGE_REPLY, DUST_BUSY, "no other voter is up");
        } else if (change_begin(n, a, what, 0, NULL)) {
            rv = raft_transfer(&n->raft, &c->transfer, next, on_transfer);
            if (rv != 0) {
                change_over(n, code_of_raft(rv), raft_errmsg(&n->raft));
            }
        }
        return;
    }
    if (what == CHANGE_CLOSE) {
        if (n->raft.configuration.n > 1) {
            requester_answer(n, a, RPC_CHANGE_REPLY, DUST_EXISTS, "another member has joined in the meantime");
        } else if (change_begin(n, a, what, id, NULL)) {
            requester_answer(n, &c->asker, RPC_CHANGE_REPLY, DUST_OK, NULL); /* and is busy until it ends */
        }
        return;
    }
    if (s == NULL && (n->raft.configuration_uncommitted_index != 0 || !proposer_ready(n))) {
        requester_answer(
            n, a, RPC_CHANGE_REPLY, DUST_AGAIN, "another membership change is in progress"); /* its removal? */
        return;
    }
    if (s == NULL) {
        snprintf(text, sizeof text, "there is no member %llu in this cluster", (unsigned long long)id);
        requester_answer(n, a, RPC_CHANGE_REPLY, DUST_NOTFOUND, text);
        return;
    }
    if ((what == CHANGE_PROMOTE && s->role == RAFT_VOTER) || (what == CHANGE_DEMOTE && s->role == RAFT_STANDBY)) {
        note_intent(n, kind, s);
    }
    if ((what == CHANGE_REMOVE || what == CHANGE_DEMOTE) && is_catching_up(n, id)) {
        give_up_promotion(n);
        requester_answer(n, a, RPC_CHANGE_REPLY, DUST_AGAIN, "the member was being promoted to voter; try again");
        return;
    }
    if ((what == CHANGE_PROMOTE && s->role == RAFT_VOTER) || (what == CHANGE_DEMOTE && s->role == RAFT_STANDBY) ||
        (what == CHANGE_TRANSFER && id == n->self.id)) {
        requester_answer(n, a, RPC_CHANGE_REPLY, DUST_OK, NULL);
        return;
    }
    if ((what == CHANGE_REMOVE || what == CHANGE_DEMOTE) && s->role == RAFT_VOTER && change_count_voters(n) == 1) {
        requester_answer(n, a, RPC_CHANGE_REPLY, DUST_REFUSED,
            "the member is the cluster's only voter, and nothing can be committed without it: promote another member "
            "first");
        return;
    }
    if (what == CHANGE_TRANSFER && s->role != RAFT_VOTER) {
        requester_answer(
            n, a, RPC_CHANGE_REPLY, DUST_REFUSED, "only a voter can become leader: promote the member first");
        return;
    }
    if (what == CHANGE_PROMOTE && is_silent(n, s)) {
        requester_answer(
            n, a, RPC_CHANGE_REPLY, DUST_BUSY, "the member is down: start it before promoting it to voter");
        return;
    }
    if (what != CHANGE_TRANSFER && !keeps_majority(n, id, what == CHANGE_PROMOTE, change_answers_now)) {
        /* If it were asked for again and again, it could take effect long after its caller has given up. */
        bool is_final = what != CHANGE_PROMOTE && !keeps_majority(n, id, false, may_answer_soon);

        requester_answer(n, a, RPC_CHANGE_REPLY, is_final ? DUST_BUSY : DUST_AGAIN,
            "the change would leave the cluster without a running majority of voters: first start or remove the voters "
            "that are down");
        return;
    }
    if (what != CHANGE_TRANSFER && id == n->self.id && next == 0) {
        requester_answer(n, a, RPC_CHANGE_REPLY, DUST_AGAIN, "no other voter is up to take over as leader");
        return;
    }
    if (!change_begin(n, a, what, id, NULL)) {
        return;
    }
    if (id != n->self.id) {
        note_intent(n, kind, s);
    }
    switch (what) {
    case CHANGE_REMOVE:
    case CHANGE_DEMOTE:
        if (id == n->self.id) {
            c->what = CHANGE_REMOVE;
            rv = raft_transfer(&n->raft, &c->transfer, next, on_transfer);
        } else if (what == CHANGE_REMOVE) {
            rv = raft_remove(&n->raft, &c->req, id, change_done);
        } else {
            rv = raft_assign(&n->raft, &c->req, id, RAFT_STANDBY, change_done);
        }
        break;
    case CHANGE_PROMOTE:
        rv = raft_assign(&n->raft, &c->req, id, RAFT_VOTER, change_done);
        break;
    case CHANGE_TRANSFER:
        rv = raft_transfer(&n->raft, &c->transfer, id, on_transfer);
        break;
    default:
        rv = RAFT_INVALID;
    }
    if (rv != 0) {
        change_not_begun(n, rv, before);
    }
}

static bool is_staying(const struct node *n, const struct raft_server *s)
{
    return change_answers_now(n, s) && !health_table_has(n, s->id, HEALTH_STOPPING);
}

/* With two of three voters up, promoting a fourth could commit only with its own vote. If it stopped just then, nothing could
 * be committed any more. So the voter that is down goes first, and the other two commit both steps. */
static bool make_way(struct node *n)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    const struct raft_server *absent = NULL;
    struct requester nobody = {0};
    unsigned voters = change_count_voters(n), staying = 0;

    for (const struct raft_server *s = conf->servers; s < conf->servers + conf->n; s++) {
        if (s->role == RAFT_VOTER && is_staying(n, s)) {
            staying++;
        } else if (s->role == RAFT_VOTER && !change_answers_now(n, s)) {
            absent = s;
        } else if (s->role == RAFT_VOTER && absent == NULL && s->id != n->self.id) {
            absent = s;
        }
    }
    if (absent == NULL || voters < roles_kept_voters(n) || staying > (voters + 1) / 2 || roles_shape(n)->retiring != 0) {
        return false;
    }
    change_lead(n, &nobody, CHANGE_SHED, absent->id);
    if (change_running(n, CHANGE_DEMOTE)) {
        roles_reserve_vote(n, MAKE_WAY_MS);
    }
    return true;
}

void change_enlist(struct node *n, struct requester *a, raft_id id)
{
    const struct raft_server *s = inside_server(&n->raft, id);

    if (s != NULL && s->role != RAFT_VOTER && change_may_begin(n) && make_way(n)) {
        requester_answer(n, a, RPC_CHANGE_REPLY, DUST_AGAIN, "a voter that is down is being demoted first");
        return;
    }
    change_lead(n, a, CHANGE_ENLIST, id);
    if (change_running(n, CHANGE_PROMOTE) && change_subject(n) == id) {
        roles_reserve_vote(n, 0);
    }
}

/* A new member asks for the vote that it joined for. */
static void promote_joiner(struct node *n, struct requester *a, const struct change_request *request)
{
    raft_id id = request->member_id;
    const struct raft_server *s = inside_server(&n->raft, id);
    bool is_open = s != NULL && s->role != RAFT_VOTER;

    if (health_table_has(n, id, HEALTH_STOPPING)) {
        return;
    }
    if (is_open && request->may_be_spare && !change_was_demoted(n, id) && roles_lack_spare(n, id)) {
        if (!roles_are_settled(n) || change_busy(n)) {
            requester_answer(n, a, RPC_CHANGE_REPLY, DUST_AGAIN, "the leader is still checking which members are up");
            return;
        }
        roles_mark(n, id, SHAPE_SPARE);
    }
    if (change_was_demoted(n, id) || (is_open && shape_mark_of(roles_shape(n), id) == SHAPE_SPARE)) {
        requester_answer(n, a, RPC_CHANGE_REPLY, DUST_REFUSED,
            "the member was demoted or is a spare, so it is not promoted automatically");
        return;
    }
    change_enlist(n, a, id);
    if (change_running(n, CHANGE_PROMOTE) && change_subject(n) == id) {
        roles_follow_joiner(n, id, !request->may_be_spare, request->expected);
    }
}

void change_received(struct node *n, const struct wire_head *from, const struct note *note)
{
    struct requester a = requester_of(from, note);
    struct change_request request = change_request_decode(note);

    if (node_is_leader(n) && request.what == CHANGE_PROMOTE && request.by_join) {
        promote_joiner(n, &a, &request);
    } else if (node_is_leader(n)) {
        change_lead(n, &a, (int)request.what, request.member_id);
    } else {
        requester_answer(n, &a, RPC_CHANGE_REPLY, DUST_AGAIN,
            "the member that received the request is no longer the leader; try again");
    }
}

/* Say which entry we have that the leader may have, too. False: all that may be agreed on is in effect here. */
static bool ask_what_is_agreed(struct node *n, const struct wire_head *leader, const struct removal_notice *notice)
{
    raft_index rest = fsm_rest(n), has = rest < notice->index ? rest : notice->index;
    struct read_index_request ask = {0};

    while (has > n->raft.last_applied && notice->term != 0 && inside_term(&n->raft, has) > notice->term) {
        has--;
    }
    if (has <= n->raft.last_applied) {
        return false;
    }
    ask.last_index = has;
    ask.last_term = inside_term(&n->raft, has);
    rpc_send(n, leader->address, leader->from, read_index_request_encode(&ask));
    return true;
}

/* Who was down when it was removed has entries of which it has not heard that they were agreed on, its own among them;
 * and others behind them, perhaps, that were not. It counts as removed only when the former are in effect. If the leader's log
 * does not reach back to them any more, what was known here counts, if that is all. */
void change_removed(struct node *n, const struct wire_head *from, const struct note *note)
{
    struct removal_notice notice = removal_notice_decode(note);
    bool more = notice.verdict == REMOVED_COMMITTED && notice.index > n->promise.agreed;
    raft_index agreed = more ? notice.index : n->promise.agreed;
    struct err e;

    if (n->raft.last_stored < inside_last_index(&n->raft)) {
        return; /* what it is to keep is not on its disk yet. It is told again when it says that it is */
    }
    if ((from->from != node_leader(n, NULL) && node_is_led(n)) ||
        (notice.verdict == REMOVED_ASK && ask_what_is_agreed(n, from, &notice))) {
        return;
    }
    replicas_strayed(n); /* its data is no longer updated, so only a `stale` read may have it */
    if (notice.verdict == REMOVED_UNKNOWN && fsm_rest(n) > agreed) {
        err_set(&e, DUST_REFUSED,
            "this member was removed from its cluster while it was down, too long ago to tell which of its last log "
            "entries were committed. Close the database and use dust_recover(src, dest, 'force') to copy the data into "
            "a plain database; or delete this database and its state directory %s, and join again",
            n->db->dir);
        n->events->fail(n, &e);
        return;
    }
    fsm_apply_rest(n, agreed);
    if (fsm_stuck(n) != NULL || n->state == NODE_FAILED) {
        return; /* it has reported the failure, or it restarts and is told of its removal again */
    }
    if (!applier_paused(n->replicas) && !fsm_has_replayed(n)) {
        return; /* its databases still need the log; it will be told of its removal again */
    }
    if (applier_paused(n->replicas)) {
        err_set(&e, DUST_CORRUPT,
            "this member was removed from its cluster, and its last log entries need a corrupt page that it can no "
            "longer fetch. Close the database and use dust_recover(src, dest, 'force') to copy the data into a plain "
            "database; or delete this database and its state directory %s, and join again",
            n->db->dir);
        n->events->fail(n, &e);
        return;
    }
    err_set(&e, DUST_REFUSED,
        "this member was removed from its cluster and no longer takes part. To read its old data, use "
        "consistency=stale or --stale. Run SELECT dust_leave() to turn the file into a plain database; or delete this "
        "database and its state directory %s (with --data, move the data directory aside), and join again",
        n->db->dir);
    atomic_store(&n->removed, true);
    replicas_strayed(n); /* a read may have been confirmed meanwhile */
    n->events->fail(n, &e);
}

void change_forgotten(struct node *n, raft_index had)
{
    struct err e;

    err_set(&e, DUST_REFUSED,
        "the state directory of member %llu was restored from an old backup: the leader knows that it had "
        "stored its log up to entry %llu, but at startup the log ended at entry %llu. Run dust_remove(%llu) on another "
        "member, delete this database and its state directory %s, and join again",
        (unsigned long long)n->self.id, (unsigned long long)had, (unsigned long long)n->loaded_index,
        (unsigned long long)n->self.id, n->db->dir);
    replicas_strayed(n); /* it may have caught up just before it was told */
    clone_check_refuse_self(n, &e);
}

void change_fail(struct node *n, int code, const char *text)
{
    struct change *c = n->change;

    if (c->busy && c->asker.call != NULL) {
        call_answer(c->asker.call, code, text, 0, NULL);
        c->asker.call = NULL;
    }
    c->busy = false;
}
