/* Transactions on their way into the log.
 *
 * At the member where it was written, a transaction is in the list of those in flight, in the order of staging, from
 * the moment it is sealed until it is applied (agreed) or voided. Its parts go to the leader in order; a message may be
 * lost, a leader may change: then everything in flight is sent again, which is safe because an entry takes effect only
 * on its parent (ARCHITECTURE.md, "The parent check") and the leader knows what it has proposed already.
 *
 * The leader refuses one that does not fit (proposer.c), and its origin sends again from the oldest in flight; whether
 * it is void its origin learns from its own log, never from the leader.
 *
 *   in flight:  staged ──sent──▶ proposed ──majority──▶ applied: commit_done(OK)
 *                 ▲  └──refused / new leader / nothing heard──┘ │
 *                 └──────────────────────────────────────────────┘   head moved to something else: commit_done(VOID)
 *
 * A success is reported only when the holders of read leases show it (lease/read_lease_member.c).
 *
 * Transactions come here in groups (group.h). A group goes to the leader in one message and into its log in one append, and
 * its writers are answered together.
 *
 * Large ones: at most PARTS_AHEAD parts beyond those applied are on their way, so that heartbeats and other
 * messages find room. Parts that are applied are not sent again in the same term, and the longer nothing is applied,
 * the less often the others are: a leader or a disk that is slow is not made slower. A new leader needs
 * them all again: those that were applied before go PARTS_AHEAD a tick, until part 0 is applied and the window holds. */
#include "raft/replication/submit.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "raft/core/rpc.h"
#include "raft/core/state.h"
#include "raft/net/messages.h"
#include "raft/replication/applier.h"
#include "raft/replication/outcome_ring.h"
#include "raft/replication/proposer.h"
#include "raft/replication/submit_impl.h"
#include "vfs/store/read_lease.h"
#include "vfs/util/bug.h"
#include "vfs/util/clock.h"
#include "vfs/paths/sync_names.h"

#define RESEND_MS 300u
#define RESEND_MAX_MS 5000u
#define SLOW_BYTES ((size_t)256 << 10)

struct submit *submit_new(void)
{
    struct submit *s = calloc(1, sizeof *s);

    if (s != NULL) {
        s->resend_ms = RESEND_MS;
    }
    return s;
}

/* ---- sending ---- */

static void send_part(struct replica *r, const struct inflight *f, const char *leader, raft_id id)
{
    struct node *n = r->node;
    const struct entry_part *part = &f->sealed->parts[f->sent];
    struct note note = note_about(r->id, submit_encode(part->data, (uint32_t)part->len));

    if (f->next != NULL && f->sealed->n_parts == 1) { /* it leaves with that one */
        rpc_send_soon(n, leader, id, note);
    } else {
        rpc_send(n, leader, id, note);
    }
}

static void note_fenced(struct submit *s, const struct vid *id, raft_index index)
{
    if (index != 0 && !vid_equal(&s->fenced, id)) {
        s->fenced = *id;
        s->fenced_index = index;
    }
}

/* Offer one's own part to oneself, the leader. */
static bool offer_part(struct replica *r, const struct inflight *f)
{
    const struct entry_part *part = &f->sealed->parts[f->sent];

    if (proposer_offer(r->node, r->id, part->data, part->len)) {
        return true;
    }
    note_fenced(r->submit, &f->id, proposer_fenced_index(r, &f->id));
    return false;
}

/* Send what has not been sent, as far as the window allows. */
void submit_pump(struct replica *r)
{
    struct node *n = r->node;
    struct submit *s = r->submit;
    bool own = node_is_leader(n);
    const char *address;
    raft_id leader = node_leader(n, &address);

    if (n->stopping || !n->running || (own ? !proposer_ready(n) : leader == 0 || !n->leader_ready)) {
        return;
    }
    for (struct inflight *f = s->first; f != NULL; f = f->next) {
        while (f->sent < f->sealed->n_parts && f->sent < f->applied + PARTS_AHEAD) {
            if (f->sent < f->applied && s->repeated++ >= PARTS_AHEAD) {
                return; /* the next tick goes on */
            }
            if (own) {
                if (!offer_part(r, f)) {
                    f->sent = proposer_is_receiving(r, &f->id) ? f->sent : 0; /* what came between has thrown it out */
                    return;
                }
            } else {
                send_part(r, f, address, leader);
            }
            f->sent++;
            s->sent_at_ms = node_now(n);
        }
        if (f->sent < f->sealed->n_parts) {
            return;
        }
    }
}

static void send_again(struct replica *r, struct inflight *from, bool all)
{
    for (struct inflight *f = from; f != NULL; f = f->next) {
#if DUST_BUG == BUG_RESEND
        if (f->sent != 0) {
            sealed_renumber(f->sealed, f->seq ^ (uint64_t)node_now(r->node) << 20);
            for (struct version *v = store_oldest_speculative(r->db->store); v != NULL; v = v->next) {
                if (v->seq == f->seq) {
                    v->id = f->sealed->id;
                }
            }
            f->id = f->sealed->id;
        }
#endif
        f->sent = all ? 0 : f->sent < f->applied ? f->sent : f->applied;
    }
    submit_pump(r);
}

void submit_again(struct replica *r)
{
    r->submit->resend_ms = RESEND_MS;
    send_again(r, r->submit->first, true);
}

/* What stands on the leader's tail has not come there, though what is behind it has. */
static void send_lost(struct replica *r, const struct vid *tail)
{
    struct submit *s = r->submit;
    struct inflight *f = s->first;

    while (f != NULL && !vid_equal(&f->parent, tail)) {
        f = f->next;
    }
    if (f == NULL || f->sent == 0 || (f->seq == s->lost_seq && node_now(r->node) - s->lost_ms < RESEND_MS)) {
        return;
    }
    s->lost_seq = f->seq;
    s->lost_ms = node_now(r->node);
    s->resend_ms = RESEND_MS;
    send_again(r, f, true);
}

/* The leader cannot use it now. If it waits for an earlier part, or one in flight fits its tail, that was lost on the way;
 * else something earlier is still to be applied here. All behind the one that was lost are refused: once is enough. */
void submit_refused(struct replica *r, const struct note *note)
{
    struct node *n = r->node;
    struct submit *s = r->submit;
    struct inflight *f = s->first;
    struct submit_refusal no = submit_refusal_decode(note);

    if (f == NULL || !no.leader_ready || no.term != n->raft.current_term) {
        return;
    }
    if (no.fenced_index != 0) {
        note_fenced(s, &no.id, no.fenced_index);
        return;
    }
    if (f->sealed->n_parts > 1) {
        if (s->again_ms != 0 && node_now(n) - s->again_ms < RESEND_MS) {
            return;
        }
        s->again_ms = node_now(n);
    }
    if (no.next_chunk != 0 && vid_equal(&f->id, &no.id)) {
        f->sent = no.next_chunk < f->sent ? (uint32_t)no.next_chunk : f->sent;
        submit_pump(r);
    } else {
        send_lost(r, &no.last_proposed);
    }
}

/* Returns the list without those of other members. */
static struct inflight *drop_foreign(struct replica *r, struct inflight *list)
{
    for (struct inflight **p = &list, *f; (f = *p) != NULL;) {
        if (f->is_foreign) {
            *p = f->next;
            atomic_fetch_sub(&r->submit->count, 1);
            f->commit->spent = f->sealed;
            commit_unref(f->commit);
        } else {
            p = &f->next;
        }
    }
    return list;
}

/* Tell the writers of these, which are gone afterwards. */
static void answer(struct replica *r, struct inflight *list, int code, const char *text)
{
    enum outcome what = code == DUST_OK ? OUTCOME_AGREED : code == DUST_VOID ? OUTCOME_VOID : OUTCOME_UNKNOWN;
    uint64_t now_us = clock_us();
    struct sleeper seats[LOBBY_CROWD];
    unsigned count = 0, counted = 0, eager = 0, n_seats = 0;

    list = drop_foreign(r, list);
    if (list == NULL) {
        return;
    }
    for (const struct inflight *f = list; f != NULL; f = f->next) {
        count++;
        counted += what == OUTCOME_UNKNOWN && atomic_load(&f->commit->state) == COMMIT_ABANDONED; /* at its timeout */
        eager += pace_is_eager(&f->commit->pace);
    }
    metrics_add(&r->db->metrics,
        what == OUTCOME_AGREED ? METRIC_COMMITS
        : what == OUTCOME_VOID ? METRIC_COMMITS_VOID
                               : METRIC_COMMITS_UNKNOWN,
        count - counted);
    if (what == OUTCOME_AGREED && !is_file_store(r->db->path)) {
        r->node->program_commits += count;
    }
    atomic_fetch_sub(&r->submit->count, count);
    jobs_group_answered(r, count, eager, now_us);
    while (list != NULL) {
        struct inflight f = *list; /* it goes with its commit */
        bool seated = eager > 1 && pace_is_eager(&f.commit->pace) && !r->node->stopping;
        struct sleeper who = {.commits = f.commit->pace.commits};

        list = f.next;
        times_add(&r->db->metrics.times[TIMING_COMMIT], now_us - f.begun_us);
        f.commit->spent = f.sealed;
        if (!commit_done_quietly(f.commit, code, text, &who.call) || what == OUTCOME_UNKNOWN) {
            outcome_ring_set(r, &f.id, f.after, what);
        }
        if (seated && who.call != NULL) {
            seats[n_seats++] = who;
        } else {
            wakeup_call(who.call);
        }
        if (n_seats == LOBBY_CROWD || (n_seats != 0 && list == NULL)) {
            turn_seat(&r->db->turn, seats, n_seats);
            n_seats = 0;
        }
    }
}

static void finish(struct replica *r, struct inflight *f, int code, const char *text)
{
    assert(code != DUST_OK || BUG(OVERTAKEN)); /* a success has to wait for the holders of read leases */
    f->next = NULL;
    answer(r, f, code, text);
}

/* Every success passes through this list. */
static void add_agreed(struct replica *r, struct inflight *f)
{
    struct submit *s = r->submit;
    struct head_info agreed;

    store_agreed(r->db->store, &agreed);
    f->index = agreed.index;
    f->applied_ms = clock_ms();
    f->next = NULL;
    *(s->agreed != NULL ? &s->last_agreed->next : &s->agreed) = f;
    s->last_agreed = f;
}

static bool may_return(const struct inflight *f, raft_index visible)
{
    return f->index <= visible || f->is_foreign || clock_ms() - f->applied_ms >= READ_LEASE_OVER_MS;
}

void submit_answer(struct replica *r)
{
    struct submit *s = r->submit;
    struct inflight *list = s->agreed, **end = &list;
    raft_index visible;

    if (list == NULL) {
        return;
    }
    visible = r->node->events->visible_index(r, s->last_agreed->index);
    while (*end != NULL && may_return(*end, visible)) {
        end = &(*end)->next;
    }
    s->agreed = *end;
    *end = NULL;
    for (struct inflight *f = s->agreed; f != NULL && !s->last_agreed->has_waited; f = f->next) {
        metrics_add(&r->db->metrics, METRIC_VIEW_WAITS, !f->has_waited && !f->is_foreign);
        f->has_waited = true;
    }
    answer(r, list, DUST_OK, NULL);
}

bool submit_awaits_holders(const struct replica *r)
{
    return r->submit->agreed != NULL;
}

void submit_answer_all(struct replica *r)
{
    for (submit_answer(r); submit_awaits_holders(r); submit_answer(r)) {
        nanosleep(&(struct timespec){.tv_nsec = TICK_MS * 1000000L}, NULL);
    }
}

/* A transaction that was found in the history, and not seen while it was applied. */
static void succeed(struct replica *r, struct inflight *f)
{
    if (BUG(OVERTAKEN)) {
        finish(r, f, DUST_OK, NULL);
        return;
    }
    add_agreed(r, f);
    submit_answer(r);
}

/* A part has been applied here. */
void submit_applied(struct replica *r, const struct vid *id, uint32_t part, bool last)
{
    struct submit *s = r->submit;
    struct inflight *f = s->first;

    if (f == NULL || !vid_equal(&f->id, id)) {
        return;
    }
    s->sent_at_ms = node_now(r->node);
    s->resend_ms = RESEND_MS;
    if (!last) {
        if (f->applied <= part || part == 0) { /* part 0 starts the assembly again */
            f->applied = part + 1;
        }
        logged_chunks_release(r, f->sealed, f->after, &f->logged);
        submit_pump(r);
        return;
    }
    s->first = f->next;
    add_agreed(r, f);
    if (s->first == NULL) {
        submit_answer(r);
    }
}

void submit_settled(struct replica *r)
{
    struct submit *s = r->submit;
    struct head_info agreed;

    store_agreed(r->db->store, &agreed);
    while (s->first != NULL && heads_has(applier_history(r), &s->first->id) && s->first->seq <= agreed.seq) {
        struct inflight *f = s->first;

        s->first = f->next;
        succeed(r, f);
    }
}

void submit_void(struct replica *r)
{
    submit_fail(r, DUST_VOID,
        "the transaction was aborted because another one was committed first (this member lost the write lease, or "
        "the leader changed). Nothing was written: roll back and retry");
}

void submit_fail(struct replica *r, int code, const char *text)
{
    struct inflight *f = r->submit->first, *next;

    r->submit->first = NULL;
    for (; f != NULL; f = next) {
        next = f->next;
        finish(r, f, code, text);
    }
}

void submit_leader_changed(struct replica *r)
{
    for (struct inflight *f = node_is_leader(r->node) ? NULL : r->submit->first; f != NULL; f = f->next) {
        f->sent = 0;
    }
}

/* No leader proposes it after that index. So if it is not in the log before, it is aborted. */
static void abort_if_fenced(struct replica *r)
{
    struct submit *s = r->submit;
    struct version *v, *next;

    if (s->first == NULL || !vid_equal(&s->first->id, &s->fenced) || applier_lags(r) ||
        store_applied(r->db->store) < s->fenced_index) {
        return;
    }
    v = store_oldest_speculative(r->db->store);
    if (v == NULL || !vid_equal(&v->id, &s->fenced)) {
        return;
    }
    applier_cancel(r);
    v = store_void(r->db->store, v);
    submit_fail(r, DUST_VOID,
        "the transaction was aborted because this program has lost its lock (dust run --lock or dust_lock), and another copy may be "
        "running. Nothing was written");
    for (; v != NULL; v = next) {
        next = v->next;
        version_free(v);
    }
}

/* On a slow link the chunks may still be on their way, and copies of them would only make it slower. */
static uint32_t resend_after_ms(const struct replica *r)
{
    const struct node *n = r->node;
    const char *address;

    if (r->submit->first->sealed->bytes >= SLOW_BYTES && !node_is_leader(n) && node_leader(n, &address) != 0 &&
        n->peers != NULL && peers_congested(n->peers, address)) {
        return RESEND_MAX_MS;
    }
    return r->submit->resend_ms;
}

void submit_tick(struct replica *r)
{
    struct submit *s = r->submit;

    abort_if_fenced(r);

    if (s->repeated != 0) {
        s->repeated = 0;
        submit_pump(r);
    }
    if (s->first != NULL && node_now(r->node) - s->sent_at_ms >= resend_after_ms(r)) {
        s->sent_at_ms = node_now(r->node);
        s->resend_ms = 2 * s->resend_ms < RESEND_MAX_MS ? 2 * s->resend_ms : RESEND_MAX_MS;
        send_again(r, s->first, false);
    }
}

/* ---- from SQL threads ---- */

/* What became of a transaction while its job waited: it is not staged any more. It was sent here again, and what another
 * host had sent has been agreed on; or something else has. */
static void overtaken(struct replica *r, struct inflight *f)
{
    if (heads_has(applier_history(r), &f->id)) {
        succeed(r, f);
    } else if (heads_at(applier_history(r), f->after) != NULL && !applier_lags(r)) {
        finish(r, f, DUST_VOID, NULL);
    } else { /* pages were fetched meanwhile, and nobody knows what made them; or are, and what is agreed on waits */
        finish(r, f, DUST_UNKNOWN, SNAPSHOT_TRANSFER_TEXT);
    }
}

/* Into its place: two SQL threads may have posted in another order than they staged. */
static void insert(struct submit *s, struct inflight *f)
{
    struct inflight **p = s->first != NULL && s->last->seq < f->seq ? &s->last->next : &s->first;

    while (*p != NULL && (*p)->seq < f->seq) {
        p = &(*p)->next;
    }
    assert(*p == NULL || (*p)->seq > f->seq); /* a version is submitted once */
    f->next = *p;
    *p = f;
    s->last = f->next == NULL ? f : s->last;
}

static void submit_run(struct node *n, struct job *job)
{
    struct inflight *f = (struct inflight *)job;
    struct replica *r = f->replica;
    struct head_info agreed;
    struct vid id;

    if (node_is_ending(n) || n->state == NODE_FAILED) {
        finish(
            r, f, DUST_CLOSED, n->failure.code != DUST_OK ? n->failure.text : "this member was stopped"); /* unsent */
        return;
    }
    if (r->is_revoked) {
        finish(r, f, DUST_CLOSED, database_left_text(r->db));
        return;
    }
    store_agreed(r->db->store, &agreed);
    if (f->seq <= agreed.seq || !store_id_of(r->db->store, f->seq, &id)) {
        overtaken(r, f);
        return;
    }
    f->applied = applier_chunks_applied(r, &f->id); /* the rest of it is all that is wanted */
    insert(r->submit, f);
}

static struct inflight *new_inflight(
    struct replica *r, struct sealed *sealed, const struct version *v, struct commit *commit)
{
    struct inflight *f = commit_room(commit);

    f->job.run = submit_run;
    f->replica = r;
    f->sealed = sealed;
    f->id = v->id;
    f->parent = v->parent;
    f->seq = v->seq;
    f->after = v->after;
    f->begun_us = clock_us();
    f->commit = commit;
    atomic_fetch_add(&r->submit->count, 1);
    return f;
}

void submit_from_sql(void *ctx, struct sealed *sealed, const struct version *v, struct commit *commit)
{
    struct inflight *f = new_inflight(ctx, sealed, v, commit);

    jobs_post_grouped(ctx, &f->job, sealed->bytes);
}

void submit_take_over(struct replica *r, struct sealed *sealed, const struct version *v, struct commit *commit)
{
    struct inflight *f = new_inflight(r, sealed, v, commit);

    f->is_foreign = true;
    f->sent = 1;
    r->submit->sent_at_ms = node_now(r->node);
    insert(r->submit, f);
}

/* ---- what other parts may see ---- */

size_t submit_request_size(void)
{
    return sizeof(struct inflight);
}

unsigned submit_count(const struct replica *r)
{
    return atomic_load(&r->submit->count);
}

uint64_t submit_longest_wait_ms(const struct replica *r)
{
    return r->submit->first != NULL ? (clock_us() - r->submit->first->begun_us) / 1000 : 0;
}

bool submit_is_in_flight(const struct replica *r, const struct vid *id)
{
    for (const struct inflight *f = r->submit->first; f != NULL; f = f->next) {
        if (vid_equal(&f->id, id)) {
            return true;
        }
    }
    return false;
}
