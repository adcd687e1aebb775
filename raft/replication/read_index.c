/* Linearizable reads by ReadIndex (Ongaro's dissertation, section 6.4), and the bound on staleness for `fresh` reads.
 *
 * A reader may go ahead once this member has applied an index that the leader knew to be its commit index at some
 * moment after the read began. The leader has to prove that it was still the leader then, so it asks the voters whether
 * they are still in its term. If a majority is, no later leader can have committed anything. Nothing is written to the
 * log, and no clock is trusted.
 *
 * Readers that arrive while a round is running share the next round. Two kinds do not wait for the running round to
 * end, so that rounds can overlap: a transaction that holds the write lock (unchanged.c), and on the leader a member's
 * request that names its term. The answer to a round also serves the rounds before it.
 *
 *   reader ──▶ waiting ──a round starts──▶ in the round ──▶ answered with the index
 *                 ▲                             │
 *                 └──this member gained or lost the leadership
 *
 *   A round on the leader:    note the commit index, send RPC_CONFIRM_LEADER, wait for a majority of
 *                             RPC_LEADER_CONFIRMED.
 *   A round on a follower:    send RPC_READ_INDEX to the leader, wait for RPC_READ_INDEX_REPLY. The term in the request
 *                             is the follower's confirmation, so with up to three voters the leader asks nobody.
 *
 * Invariants
 *   - Every reader in a round arrived before the round's first message left.
 *   - A round number is never reused, not even by another incarnation: each starts from a random number.
 *   - A leader starts no round before it has committed an entry of its own term. Until then it may not know the commit
 *     index.
 *   - The index of a round includes what followers may have committed before the leader knows (early_commit.c). The
 *     round ends only when the leader has committed that much.
 *   - A leader's round belongs to one term. In any other term it is abandoned.
 *
 * Failure cases
 *   - A message is lost: the round's messages are sent again after RESEND_MS.
 *   - The leader is not ready or has been deposed: it replies DUST_AGAIN or not at all, and it or its successor is
 *     asked again.
 *   - There is no leader: each reader waits until its own deadline.
 *   - A member restarts: its readers are gone, and replies to its old rounds match no new one.
 *   - A leader is stalled and then continues. A confirmation that it finds in its socket either belongs to no round any
 *     more, or to one whose readers all arrived before the confirmation was sent. */
#include "raft/replication/read_index.h"

#include <assert.h>
#include <sodium.h>
#include <stdlib.h>

#include "raft/core/rpc.h"
#include "raft/replication/applier.h"
#include "raft/replication/catalog_wait.h"
#include "raft/replication/early_commit.h"
#include "raft/replication/fsm.h"
#include "raft/replication/read_index_impl.h"
#include "raft/replication/replicate.h"
#include "vfs/util/array.h"
#include "vfs/util/bug.h"
#include "vfs/util/clock.h"
#include "vfs/util/wait_scope.h"

#define RESEND_MS 60u
#define VERIFY_POLL_NS 5000000      /* between two checks of whether the database is still being verified */
#define UNDECRYPTED_RECENT_MS 5000u /* for this long, such a message is given as the reason for having no leader */

struct read_index *read_index_new(void)
{
    return calloc(1, sizeof(struct read_index));
}

void read_index_init(struct node *n)
{
    randombytes_buf(&n->read_index->round, sizeof n->read_index->round);
}

void read_index_deinit(struct node *n)
{
    free(n->read_index->waiting.items);
    free(n->read_index->in_round.items);
}

/* ---- readers ---- */

/* Appends a copy of the reader. False: out of memory. */
static bool add(struct readers *list, const struct reader *reader)
{
    if (!ARRAY_MAKE_ROOM(list->items, list->n, list->capacity, 16)) {
        return false;
    }
    list->items[list->n++] = *reader;
    return true;
}

/* Queues another member's request, or returns false without memory. The answer to a member's new request also serves
 * its earlier ones, so it replaces one that is waiting. */
static bool add_member(struct read_index *r, const struct reader *reader)
{
    for (unsigned i = 0; i < r->in_round.n; i++) {
        const struct requester *other = &r->in_round.items[i].who;

        if (other->call == NULL && other->from == reader->who.from && other->request == reader->who.request) {
            return true; /* a resend: the running round answers it */
        }
    }
    for (unsigned i = 0; i < r->waiting.n; i++) {
        struct reader *other = &r->waiting.items[i];

        if (other->who.call == NULL && other->who.from == reader->who.from && other->is_lease == reader->is_lease) {
            *other = *reader;
            return true;
        }
    }
    return add(&r->waiting, reader);
}

static void answer(struct node *n, const struct reader *reader, int code, raft_index index)
{
    const struct requester *who = &reader->who;
    struct read_index_reply reply = {.request = who->request, .code = code, .index = index};

    if (who->call != NULL) {
        call_answer(who->call, code, NULL, index, NULL);
    } else if (!reader->is_lease) {
        rpc_send(n, who->address, who->from, read_index_reply_encode(&reply));
    } else if (code == DUST_OK) {
        n->events->lease_confirmed(n, who->from, who->request, index);
    }
}

/* Tell the other members in the list to ask again, and keep this member's calls. */
static void turn_members_away(struct node *n, struct readers *list)
{
    unsigned kept = 0;

    for (unsigned i = 0; i < list->n; i++) {
        if (list->items[i].who.call == NULL) {
            answer(n, &list->items[i], DUST_AGAIN, 0);
        } else {
            list->items[kept++] = list->items[i];
        }
    }
    list->n = kept;
}

/* Moves all readers to the other list. A reader for which there is no memory is told so. */
static void move_all(struct node *n, struct readers *from, struct readers *to)
{
    for (unsigned i = 0; i < from->n; i++) {
        if (!add(to, &from->items[i])) {
            answer(n, &from->items[i], from->items[i].who.call != NULL ? DUST_NOMEM : DUST_AGAIN, 0);
        }
    }
    from->n = 0;
}

/* ---- rounds ---- */

static bool leads_round(const struct read_index *r)
{
    return r->term != 0;
}

/* Is `round` the reader's own, or a later one that has begun? The numbers may wrap around. */
static bool serves(const struct read_index *r, uint64_t round, const struct reader *reader)
{
    return round - reader->round <= r->round - reader->round;
}

/* Has this voter shown, since the reader arrived, that it is still in the leader's term? */
static bool has_confirmed(const struct read_index *r, raft_id id, const struct reader *reader)
{
    /* A request that names the term is its sender's confirmation. */
    if (reader->who.call == NULL && reader->who.from == id && reader->term == r->term) {
        return true;
    }
    for (unsigned i = 0; i < r->n_confirmed; i++) {
        if (r->confirmed[i].id == id) {
            return serves(r, r->confirmed[i].round, reader);
        }
    }
    return false;
}

static bool has_majority(const struct node *n, const struct reader *reader)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    unsigned voters = 0, confirmed = 0;

    for (unsigned i = 0; i < conf->n; i++) {
        if (conf->servers[i].role == RAFT_VOTER) {
            voters++;
            confirmed += conf->servers[i].id == n->self.id || has_confirmed(n->read_index, conf->servers[i].id, reader);
        }
    }
    return confirmed > voters / 2;
}

/* On the leader: answers the readers whose round a majority has confirmed, and whose index is committed. */
static void finish_confirmed(struct node *n)
{
    struct readers *list = &n->read_index->in_round;
    unsigned kept = 0;

    if (!guard_settled(&n->guard) || n->raft.current_term != n->read_index->term) {
        return;
    }
    for (unsigned i = 0; i < list->n; i++) {
        const struct reader *reader = &list->items[i];

        if (n->raft.commit_index >= reader->index && has_majority(n, reader)) {
            /* That member will wait for the index, so its entries must not be held back. */
            if (reader->who.call == NULL && !reader->is_lease) {
                replicate_wanted(n, reader->who.from, reader->index);
            }
            answer(n, reader, DUST_OK, reader->index);
        } else if (kept++ != i) {
            list->items[kept - 1] = *reader;
        }
    }
    list->n = kept;
}

/* Sends the newest round's question: a follower asks the leader for the index, and the leader asks the other voters to
 * confirm its term. */
static void send_round(struct node *n)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    struct read_index *r = n->read_index;
    struct confirmation question = {.term = r->term, .round = r->round};

    r->sent_ms = node_now(n);
    if (!leads_round(r)) {
        struct read_index_request request = {.request = r->round, .term = n->raft.current_term};
        const char *address;
        raft_id leader = node_leader(n, &address);

        if (leader != 0 && leader != n->self.id) {
            rpc_send(n, address, leader, read_index_request_encode(&request));
        }
        return;
    }
    for (unsigned i = 0; i < conf->n; i++) {
        if (conf->servers[i].role == RAFT_VOTER && conf->servers[i].id != n->self.id) {
            rpc_send(n, node_address(n, &conf->servers[i]), conf->servers[i].id,
                confirmation_encode(RPC_CONFIRM_LEADER, &question));
        }
    }
}

/* Does this reader get a round of its own, without waiting for the running one to end? */
static bool is_urgent(struct node *n, const struct reader *reader)
{
    return reader->who.call != NULL ? reader->grant != 0 && node_leader(n, NULL) != 0 : reader->term != 0;
}

/* Decides whether to start a round: a reader is waiting, and it is urgent or no other reader's round is running. */
static bool is_round_due(struct node *n)
{
    const struct read_index *r = n->read_index;
    unsigned leases = 0; /* no reader waits for their rounds to end */

    while (leases < r->in_round.n && r->in_round.items[leases].is_lease) {
        leases++;
    }
    for (unsigned i = 0; i < r->waiting.n; i++) {
        if (r->in_round.n == leases || is_urgent(n, &r->waiting.items[i])) {
            return true;
        }
    }
    return false;
}

/* Passes on the write locks that the readers of the round that has just begun are holding (unchanged.c). */
static void pass_write_locks(struct node *n)
{
    const struct readers *list = &n->read_index->in_round;

    FOR_EACH_REPLICA (replica, n) {
        uint64_t grant = 0;

        for (unsigned i = list->n; i > 0 && list->items[i - 1].round == n->read_index->round; i--) {
            const struct reader *reader = &list->items[i - 1];

            grant = reader->database == replica->id && reader->grant > grant ? reader->grant : grant;
        }
        if (grant != 0) {
            turn_pass_grant(&replica->db->turn, grant);
        }
    }
}

/* Moves the waiting readers into a new round. The leader notes the index that they will get. */
static void start_round(struct node *n, bool leads)
{
    struct read_index *r = n->read_index;
    raft_index index = leads ? early_commit_bound(n) : 0;
    bool has_to_ask = !leads;

    assert(!leads || guard_settled(&n->guard)); /* it has committed in its term */
    assert(r->in_round.n == 0 || r->term == (leads ? n->raft.current_term : 0));
    r->round++;

    /* Rounds that overlap share their term and their confirmations. */
    if (r->in_round.n == 0) {
        r->n_confirmed = 0;
        r->term = leads ? n->raft.current_term : 0;
    }
    for (struct reader *reader = r->waiting.items; reader < r->waiting.items + r->waiting.n; reader++) {
        assert(leads || reader->who.call != NULL); /* only a leader answers other members */
        reader->round = r->round;
        reader->index = index;
        has_to_ask = has_to_ask || !has_majority(n, reader);
    }
    move_all(n, &r->waiting, &r->in_round);
    if (has_to_ask) {
        send_round(n);
    }

    /* The leader notes the index before it sees any later transaction, so the next writer may begin. */
    if (node_leader(n, NULL) != 0) {
        pass_write_locks(n);
    }
}

/* Abandons a round that has become worthless, starts one if readers are waiting, and answers those that are
 * confirmed. */
void read_index_poll(struct node *n)
{
    struct read_index *r = n->read_index;
    bool leads = node_is_leader(n);

    /* A round is worthless once this member's role, or the term that it leads, has changed. */
    if (r->in_round.n != 0 && (leads != leads_round(r) || (leads && r->term != n->raft.current_term))) {
        turn_members_away(n, &r->in_round);
        move_all(n, &r->in_round, &r->waiting); /* this member's readers wait for the next round */
    }
    if (!leads) {
        turn_members_away(n, &r->waiting);
    }

    /* A leader can vouch for its commit index only after it has committed in its term, and with a history that the
     * majority shares. */
    if (is_round_due(n) &&
        (leads ? guard_settled(&n->guard) && !n->disputed && !n->unconfirmed : node_leader(n, NULL) != 0)) {
        start_round(n, leads);
    }
    if (leads && r->in_round.n != 0) {
        finish_confirmed(n); /* it may need nobody's confirmation, or have waited for the commit index */
    }
}

void read_index_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    struct reader reader = {.who.call = call, .grant = call->arg[0], .database = call->arg[1]};

    if (!call_refuse_if_offline(n, call) && !add(&n->read_index->waiting, &reader)) {
        call_answer(call, DUST_NOMEM, NULL, 0, NULL);
    }
}

void read_index_confirm_lease(struct node *n, raft_id id, uint64_t request)
{
    struct reader reader = {.who = {.from = id, .request = request}, .is_lease = true, .term = n->raft.current_term};

    (void)add_member(n->read_index, &reader);
}

/* ---- messages ---- */

static void on_request(struct node *n, struct requester who, struct read_index_request request)
{
    struct reader reader = {.who = who, .term = request.term};

    if (!node_is_leader(n) || !add_member(n->read_index, &reader)) {
        answer(n, &reader, DUST_AGAIN, 0);
    }
}

/* On a follower: answers the readers of the round that the leader has replied to, and of earlier rounds. */
static void on_reply(struct node *n, struct read_index_reply reply)
{
    struct read_index *r = n->read_index;
    unsigned kept = 0;

    /* After a refusal the readers stay, and read_index_tick asks again. */
    if (leads_round(r) || reply.code != DUST_OK) {
        return;
    }
    for (unsigned i = 0; i < r->in_round.n; i++) {
        if (serves(r, reply.request, &r->in_round.items[i])) {
            answer(n, &r->in_round.items[i], DUST_OK, reply.index);
        } else {
            r->in_round.items[kept++] = r->in_round.items[i];
        }
    }
    r->in_round.n = kept;
}

static void on_confirm(struct node *n, const struct wire_head *from, struct confirmation question)
{
    if (question.term == n->raft.current_term && !node_is_leader(n)) {
        rpc_send(n, from->address, from->from, confirmation_encode(RPC_LEADER_CONFIRMED, &question));
    }
}

/* Records a voter's confirmation. Each voter's latest round is kept. The oldest reader is first in the list. */
static void on_confirmed(struct node *n, raft_id from, struct confirmation yes)
{
    struct read_index *r = n->read_index;
    unsigned i = 0;

    if (r->in_round.n == 0 || !leads_round(r) || yes.term != r->term || !serves(r, yes.round, r->in_round.items)) {
        return;
    }
    while (i < r->n_confirmed && r->confirmed[i].id != from) {
        i++;
    }

    /* Ignore it unless it is newer than the voter's last. Ages are compared, because the numbers may wrap around. */
    if (i == MAX_MEMBERS || (i < r->n_confirmed && r->round - r->confirmed[i].round <= r->round - yes.round)) {
        return;
    }
    r->n_confirmed += i == r->n_confirmed;
    r->confirmed[i].id = from;
    r->confirmed[i].round = yes.round;
    finish_confirmed(n);
}

/* Passes each of the four messages of the ReadIndex protocol to its handler. */
void read_index_received(struct node *n, const struct wire_head *from, const struct note *note)
{
    if (!n->running || guard_dead(&n->guard)) {
        return;
    }
    switch (note->kind) {
    case RPC_READ_INDEX:
        on_request(n, requester_of(from, note), read_index_request_decode(note));
        break;
    case RPC_READ_INDEX_REPLY:
        on_reply(n, read_index_reply_decode(note));
        break;
    case RPC_CONFIRM_LEADER:
        on_confirm(n, from, confirmation_decode(note));
        break;
    case RPC_LEADER_CONFIRMED:
        on_confirmed(n, from->from, confirmation_decode(note));
        break;
    default:
        break;
    }
}

/* ---- deadlines and failure ---- */

/* Fails a call that has reached its deadline, with the most likely reason. */
static void answer_late(struct node *n, struct call *call)
{
    struct err e;

    if (node_leader(n, NULL) != 0) {
        err_set(&e, DUST_NOLEADER,
            "no majority confirmed in time that this member's data is up to date. Check that a majority of the voters "
            "is running and reachable");
    } else if (n->undecrypted_ms != 0 && node_now(n) - n->undecrypted_ms < UNDECRYPTED_RECENT_MS) {
        err_set(&e, DUST_NOLEADER, "no leader is known, and messages from other members cannot be read: %s",
            n->undecrypted.text);
    } else {
        err_set(&e, DUST_NOLEADER, NO_LEADER_TEXT);
    }
    call_answer(call, e.code, e.text, 0, NULL);
}

static void drop_late(struct node *n, struct readers *list)
{
    uint64_t now = clock_ms();
    unsigned kept = 0;

    for (unsigned i = 0; i < list->n; i++) {
        struct call *call = list->items[i].who.call;

        if (call != NULL && now >= call->deadline_ms) {
            answer_late(n, call);
        } else {
            list->items[kept++] = list->items[i];
        }
    }
    list->n = kept;
}

void read_index_tick(struct node *n)
{
    struct read_index *r = n->read_index;

    drop_late(n, &r->waiting);
    drop_late(n, &r->in_round);
    if (r->in_round.n != 0 && node_now(n) - r->sent_ms >= RESEND_MS) {
        send_round(n);
    }
}

static void fail_calls(struct readers *list, int code, const char *text)
{
    for (unsigned i = 0; i < list->n; i++) {
        if (list->items[i].who.call != NULL) {
            call_answer(list->items[i].who.call, code, text, 0, NULL);
        }
    }
    list->n = 0;
}

void read_index_fail(struct node *n, int code, const char *text)
{
    fail_calls(&n->read_index->waiting, code, text);
    fail_calls(&n->read_index->in_round, code, text);
}

/* ---- freshness ---- */

/* Notes a commit index that the leader has reported. Once the reported index is applied, this member is as fresh as the
 * last moment at which the leader was sure of its leadership. The time of the report's arrival proves nothing: it may
 * have waited in a socket. */
void read_index_leader_heard(struct node *n, raft_index commit, uint64_t echo_ms, uint64_t age_ms)
{
    struct read_index *r = n->read_index;
    uint64_t sure_ms = echo_ms > age_ms ? echo_ms - age_ms : 0;

    /* The log may never reach an index that an earlier leader reported before it was committed. */
    if ((r->reported_ms == 0 || r->reported_term != n->raft.current_term) && sure_ms != 0 &&
        echo_ms <= clock_boot_ms()) {
        r->reported_term = n->raft.current_term;
        r->reported_ms = sure_ms;
        r->reported_commit = commit;
    }
    read_index_applied(n);
}

/* libraft's last_applied alone is not enough: it also advances while the state machine skips entries. */
static bool has_applied(const struct node *n, raft_index index)
{

    return n->raft.last_applied >= index && n->state != NODE_FAILED && fsm_stuck(n) == NULL && !n->disputed &&
           !(n->unconfirmed && node_is_leader(n));
}

/* Marks this member as fresh and caught up, once it has applied the commit index that the leader has reported. */
void read_index_applied(struct node *n)
{
    struct read_index *r = n->read_index;

    if (r->reported_ms == 0 || !has_applied(n, r->reported_commit) || !atomic_load(&r->is_compared)) {
        return;
    }

    /* A reader that sees the new time must also see which databases lag behind it, so these come first. */
    FOR_EACH_REPLICA (replica, n) {
        atomic_store(&replica->is_stale, applier_lags(replica) || atomic_load(&replica->db->verifying));
    }

    /* Only a report from after this member's start shows that it has what was committed while it was down. */
    n->is_caught_up = n->is_caught_up || r->reported_ms >= n->started_ms;
    if (r->reported_ms > atomic_load(&r->fresh_ms)) {
        atomic_store(&r->fresh_ms, r->reported_ms);
    }
    FOR_EACH_REPLICA (replica, n) {
        if (r->reported_ms >= n->started_ms && !atomic_load(&replica->is_stale) &&
            !atomic_load(&replica->db->caught_up)) {
            database_caught_up(replica->db);
            store_wake(replica->db->store, false);
        }
    }
    r->reported_ms = 0;
}

void read_index_compared(struct node *n)
{
    atomic_store(&n->read_index->is_compared, true);
    read_index_applied(n);
}

/* ---- SQL threads ---- */

/* Asks the leader for its commit index, and waits until the database has reached that and may be read. */
int read_index_catch_up_passing(struct replica *r, uint64_t grant, uint64_t *index, uint32_t timeout_ms, struct err *e)
{
    uint64_t until = clock_ms() + timeout_ms, now;
    int rv = forward_call(r->node, read_index_run, grant, r->id, index, timeout_ms, e);

    if (rv == DUST_AGAIN) {
        return err_set(e, DUST_NOLEADER, "no leader could confirm the read within %u ms. Try again", timeout_ms);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    now = clock_ms();
    rv = store_wait_applied(r->db->store, *index, now < until ? (uint32_t)(until - now) : 1);
    if (rv == DUST_OK && r->id != 0) {
        /* An added database can be ahead of the catalog, which may yet drop or rename it. */
        rv = catalog_wait_for(r->node, *index, until);
    }
    if (rv != DUST_OK) {
        return err_set(e, DUST_BUSY,
            "this member has not caught up with the cluster within %u ms. Try again, or use another member",
            timeout_ms);
    }

    /* Neither the history nor pages without trusted checksums are read until they have been compared with others'. */
    while (atomic_load(&r->db->verifying) || !atomic_load(&r->node->read_index->is_compared)) {
        if (wait_is_over(until)) {
            return err_set(e, DUST_BUSY, "this member %s. Try again, or use another member",
                atomic_load(&r->db->verifying)
                    ? "has lost its page checksums, and is comparing its database with another member's"
                    : "has not yet compared its history with the majority's");
        }
        nanosleep(&(struct timespec){.tv_nsec = VERIFY_POLL_NS}, NULL);
    }
    database_caught_up(r->db);
    if (atomic_load(&r->node->removed)) {
        database_strayed(r->db); /* the removal has overtaken this read, which must not let later ones pass */
    }
    return DUST_OK;
}

int read_index_catch_up(struct replica *r, uint32_t timeout_ms, struct err *e)
{
    uint64_t index;

    return read_index_catch_up_passing(r, 0, &index, timeout_ms, e);
}

/* Decides whether a read may begin at its consistency level, and catches up with the leader first if it has to. */
int read_index_confirm(void *ctx, int request, uint32_t freshness_ms, uint32_t timeout_ms, struct err *e)
{
    struct replica *r = ctx;
    uint64_t begun_us;
    int rv;

    if (BUG(READ)) {
        return DUST_OK;
    }

    /* A `fresh` read asks nobody. It goes by the time at which this member was last known to be current. */
    if (request == CONFIRM_FRESH) {
        uint64_t fresh = atomic_load(&r->node->read_index->fresh_ms), now = clock_boot_ms();

        if (fresh == 0 || (now > fresh && now - fresh > freshness_ms)) {
            return err_set(e, DUST_NOLEADER,
                "this member's data may be older than %u ms, because it has not heard from the leader. Try again, or "
                "increase PRAGMA dust_freshness",
                freshness_ms);
        }
        if (atomic_load(&r->db->caught_up) && !atomic_load(&r->is_stale)) {
            return DUST_OK;
        }
    }
    begun_us = clock_us();
    rv = read_index_catch_up(r, timeout_ms, e);
    times_add(&r->db->metrics.times[TIMING_CONFIRM], clock_us() - begun_us);

    /* A local read needs no leader if the member has caught up meanwhile in another way. */
    return rv != DUST_OK && request == CONFIRM_CAUGHT_UP && atomic_load(&r->db->caught_up) ? DUST_OK : rv;
}
