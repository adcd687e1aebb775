#include "raft/databases/member_wait.h"

#include <stdlib.h>

#include "raft/core/forward.h"
#include "raft/core/rpc.h"
#include "raft/core/state.h"
#include "raft/replication/applier.h"
#include "raft/replication/fsm.h"
#include "raft/replication/replicate.h"
#include "vfs/store/mirror.h"
#include "vfs/util/clock.h"

#define WAITS_MAX 64u
#define RESEND_MS 60u
#define LATE_MS 30000u
#define MEMBER_TIMEOUTS 2u /* election timeouts, for a member's answer */
#define WRITER_TIMEOUTS 4u /* for the whole wait */

/* On the leader. */
struct wait {
    struct requester writer;
    uint64_t database;
    raft_index index;
    uint64_t until_ms, sent_ms;
    unsigned n_answered;
    raft_id answered[MAX_MEMBERS];
};

struct late_member {
    raft_id id;
    uint64_t incarnation, until_ms;
    raft_index index; /* that it did not show in time */
};

/* On any member. */
struct question {
    raft_id asker;
    uint64_t database;
    raft_index index;
    uint64_t seq; /* the head when the index was first seen to be applied; 0: not yet */
    uint64_t until_ms;
};

struct member_wait {
    unsigned n_waits, n_questions;
    struct wait waits[WAITS_MAX];
    struct question questions[WAITS_MAX];
    struct late_member late[MAX_MEMBERS];
};

struct member_wait *member_wait_new(void)
{
    return calloc(1, sizeof(struct member_wait));
}

/* ---- on the leader ---- */

static bool has_answered(const struct wait *w, raft_id id)
{
    for (unsigned i = 0; i < w->n_answered; i++) {
        if (w->answered[i] == id) {
            return true;
        }
    }
    return false;
}

/* Records that a member shows an index: for every wait up to there, and so that it no longer counts as late. */
static void note_answer(struct node *n, raft_id from, uint64_t database, const struct shown *m)
{
    struct member_wait *s = n->member_wait;

    for (struct wait *w = s->waits; w < s->waits + s->n_waits; w++) {
        if (w->database == database && w->index <= m->index && !has_answered(w, from) && w->n_answered < MAX_MEMBERS) {
            w->answered[w->n_answered++] = from;
        }
    }
    for (struct late_member *late = s->late; late < s->late + MAX_MEMBERS; late++) {
        if (late->id == from && late->index <= m->index) {
            late->id = 0;
        }
    }
}

static bool is_late(struct node *n, raft_id id)
{
    for (const struct late_member *m = n->member_wait->late; m < n->member_wait->late + MAX_MEMBERS; m++) {
        if (m->id == id && m->incarnation == starts_known(&n->starts, id) && node_now(n) < m->until_ms) {
            return true;
        }
    }
    return false;
}

/* Stops waiting for this member for LATE_MS. It takes the record that expires first. */
static void mark_late(struct node *n, raft_id id, raft_index index)
{
    struct late_member *oldest = n->member_wait->late;

    for (struct late_member *m = oldest; m < n->member_wait->late + MAX_MEMBERS; m++) {
        if (m->until_ms < oldest->until_ms) {
            oldest = m;
        }
    }
    *oldest = (struct late_member){id, starts_known(&n->starts, id), node_now(n) + LATE_MS, index};
}

/* Does the wait still need this member's answer? Only a member that is up is waited for. */
static bool is_awaited(struct node *n, const struct wait *w, const struct raft_server *member)
{
    const char *address = node_address(n, member);

    if (has_answered(w, member->id) || is_late(n, member->id)) {
        return false;
    }
    return member->id == n->self.id ||
           (peers_connected(n->peers, address) && node_last_heard_ms(n, member) < (int64_t)n->raft.election_timeout);
}

static void add_question(struct node *n, raft_id asker, uint64_t database, const struct shown *m);

/* Asks a member to say when it shows the wait's index. */
static void ask(struct node *n, const struct wait *w, const struct raft_server *member)
{
    struct shown question = {.index = w->index};

    if (member->id == n->self.id) {
        add_question(n, member->id, w->database, &question);
        return;
    }

    /* Entries and the commit index must not be held back for that member now. */
    replicate_wanted(n, member->id, w->index);
    rpc_send(n, node_address(n, member), member->id, note_about(w->database, shown_encode(&question)));
}

/* Asks the members that have not answered, or marks them as late at the deadline. Returns whether the wait goes on. */
static bool advance_wait(struct node *n, struct wait *w)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    bool is_due = w->sent_ms == 0 || node_now(n) - w->sent_ms >= RESEND_MS, goes_on = false;

    for (const struct raft_server *member = conf->servers; member < conf->servers + conf->n; member++) {
        if (!is_awaited(n, w, member)) {
            continue;
        }
        if (node_now(n) >= w->until_ms) {
            mark_late(n, member->id, w->index);
            continue;
        }
        if (is_due) {
            ask(n, w, member);
        }
        goes_on = true;
    }
    if (is_due) {
        w->sent_ms = node_now(n);
    }
    return goes_on;
}

static void add_wait(struct node *n, struct requester writer, uint64_t database, raft_index index)
{
    struct member_wait *s = n->member_wait;

    if (!node_is_leader(n) || s->n_waits == WAITS_MAX) {
        requester_answer(n, &writer, RPC_CHANGE_REPLY, DUST_AGAIN, NULL);
        return;
    }
    s->waits[s->n_waits++] = (struct wait){.writer = writer,
        .database = database,
        .index = index,
        .until_ms = node_now(n) + (uint64_t)MEMBER_TIMEOUTS * n->raft.election_timeout};
}

/* Advances every wait, and answers the writers of those that have ended. */
static void advance_waits(struct node *n)
{
    struct member_wait *s = n->member_wait;

    for (unsigned i = s->n_waits; i-- > 0;) {
        struct wait *w = &s->waits[i];

        if (!node_is_leader(n) || !advance_wait(n, w)) {
            requester_answer(n, &w->writer, RPC_CHANGE_REPLY, node_is_leader(n) ? DUST_OK : DUST_AGAIN, NULL);
            *w = s->waits[--s->n_waits];
        } else if (w->writer.call != NULL && clock_ms() >= w->writer.call->deadline_ms) {
            requester_answer(
                n, &w->writer, RPC_CHANGE_REPLY, DUST_AGAIN, NULL); /* the wait goes on to mark late members */
        }
    }
}

/* ---- on any member ---- */

/* Keeps a question until it can be answered. A repetition, or one too many, is dropped. */
static void add_question(struct node *n, raft_id asker, uint64_t database, const struct shown *m)
{
    struct member_wait *s = n->member_wait;

    for (const struct question *q = s->questions; q < s->questions + s->n_questions; q++) {
        if (q->asker == asker && q->database == database && q->index == m->index) {
            return;
        }
    }
    if (s->n_questions < WAITS_MAX) {
        s->questions[s->n_questions++] = (struct question){
            .asker = asker, .database = database, .index = m->index, .until_ms = node_now(n) + LATE_MS};
    }
}

/* Does this member show the question's index? A sleeping database applies the log when it wakes, and a paused one may
 * stay paused, so neither is waited for. */
static bool is_shown(struct node *n, struct question *q)
{
    struct replica *r = replica_find(n, q->database);
    struct head_info head;

    if (r == NULL || applier_paused(r)) {
        return fsm_applied(n) >= q->index;
    }
    if (store_applied(r->db->store) < q->index) {
        return false;
    }

    /* The views have to reach the head of this moment only, or later commits could make the wait endless. */
    if (q->seq == 0) {
        store_agreed(r->db->store, &head);
        q->seq = head.seq;
    }
    if (mirrors_have(r->db->store, q->seq)) {
        return true;
    }
    if (q->until_ms - node_now(n) + RESEND_MS > LATE_MS) {
        jobs_look_again(n); /* a view wakes nobody. After the first moments, the ticks are enough */
    }
    return false;
}

static void answer(struct node *n, const struct question *q)
{
    struct shown shown = {.index = q->index, .is_answer = true};
    const struct raft_server *asker = inside_server(&n->raft, q->asker);

    if (q->asker == n->self.id) {
        note_answer(n, q->asker, q->database, &shown);
    } else if (asker != NULL) {
        rpc_send(n, node_address(n, asker), asker->id, note_about(q->database, shown_encode(&shown)));
    }
}

/* Answers the questions whose index is shown, and drops those that have expired. Returns whether one was answered. */
static bool answer_all(struct node *n)
{
    struct member_wait *s = n->member_wait;
    bool has_any = false;

    for (unsigned i = s->n_questions; i-- > 0;) {
        struct question *q = &s->questions[i];

        if (node_now(n) < q->until_ms) {
            if (!is_shown(n, q)) {
                continue;
            }
            answer(n, q);
            has_any = true;
        }
        *q = s->questions[--s->n_questions];
    }
    return has_any;
}

void member_wait_poll(struct node *n)
{
    advance_waits(n);

    /* The leader's answer to its own question may have ended a wait. */
    if (answer_all(n)) {
        advance_waits(n);
    }
}

void member_wait_received(struct node *n, const struct wire_head *from, const struct note *note)
{
    struct shown m = shown_decode(note);

    if (!n->running) {
        return;
    }
    if (note->kind == RPC_SCHEMA_WAIT) {
        add_wait(n, requester_of(from, note), note->database, m.index);
    } else if (m.is_answer) {
        note_answer(n, from->from, note->database, &m);
    } else {
        add_question(n, from->from, note->database, &m);
    }
}

void member_wait_fail(struct node *n)
{
    struct member_wait *s = n->member_wait;

    for (unsigned i = 0; i < s->n_waits; i++) {
        requester_answer(n, &s->waits[i].writer, RPC_CHANGE_REPLY, DUST_AGAIN, NULL);
    }
    s->n_waits = s->n_questions = 0;
}

/* ---- the writer ---- */

/* Starts the wait here or at the leader. The call's arguments are the database's id and the index. */
static void request(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;

    if (call_refuse_if_offline(n, call)) {
        return;
    }
    if (node_is_leader(n)) {
        add_wait(n, (struct requester){.call = call}, call->arg[0], call->arg[1]);
    } else {
        forward_to_leader(n, call, note_about(call->arg[0], schema_wait_encode(call->arg[1])));
    }
}

void member_wait_for_members(struct replica *r, uint32_t timeout_ms)
{
    uint32_t most_ms = WRITER_TIMEOUTS * r->node->opt.election_ms;

    forward_call(
        r->node, request, r->id, store_applied(r->db->store), NULL, timeout_ms < most_ms ? timeout_ms : most_ms, NULL);
}
