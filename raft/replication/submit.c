/* Transactions on their way into the log.
 *
 * At the member where it was written, a transaction is in the list of those in flight, in the order of staging, from
 * the moment it is sealed until it is applied (agreed) or voided. Its parts go to the leader in order; a message may be
 * lost, a leader may change: then everything in flight is sent again, which is safe because an entry takes effect only
 * on its parent (docs/architecture.md, "The parent check") and the leader knows what it has proposed already.
 *
 * The leader proposes a transaction only if its parent is the tail: the last one it has proposed or, with nothing on
 * its way, the head. So in one leader's log each transaction stands behind its parent, and void entries appear only
 * where terms meet. One that does not fit is refused, with the tail, and its origin sends again from the oldest in
 * flight; whether it is void its origin learns from its own log, never from the leader.
 *
 * A leader takes transactions once it has applied everything of earlier terms (`ready`: a barrier of its own term has
 * been applied); its tail then is its head.
 *
 *   in flight:  staged ──sent──▶ proposed ──majority──▶ applied: commit_done(OK)
 *                 ▲  └──refused / new leader / nothing heard──┘ │
 *                 └──────────────────────────────────────────────┘   head moved to something else: commit_done(VOID)
 *
 * Transactions come here in groups (group.h). A group goes to the leader in one message and into its log in one append, and
 * its writers are answered together.
 *
 * Large ones: at most PARTS_AHEAD parts beyond those applied are on their way, so that heartbeats and other
 * messages find room. Parts that are applied are not sent again in the same term, and the longer nothing is applied,
 * the less often the others are: a leader or a disk that is slow is not made slower. A new leader needs
 * them all again: those that were applied before go PARTS_AHEAD a tick, until part 0 is applied and the window holds. */
#include "raft/replication/submit.h"

#include <stdlib.h>
#include <string.h>

#include "raft/core/rpc.h"
#include "raft/core/state.h"
#include "raft/net/messages.h"
#include "raft/replication/checkpointer.h"
#include "raft/replication/fsm.h"
#include "raft/replication/outcome_ring.h"
#include "raft/replication/submit_impl.h"
#include "raft/replication/throttle.h"
#include "vfs/util/bug.h"
#include "vfs/util/clock.h"

#define BATCH_BYTES ((size_t)4 << 20)
#define RESEND_MS 300u
#define RESEND_MAX_MS 5000u
#define PARTS_AHEAD 8 /* chunks of a large transaction in flight at a time */
#define UNSTORED_MAX 32u /* entries that the leader's own disk may be behind when it proposes more chunks */

struct submit *submit_new(void)
{
    struct submit *s = calloc(1, sizeof *s);

    if (s != NULL) {
        s->resend_ms = RESEND_MS;
    }
    return s;
}

/* All but the first `kept`, which are libraft's. */
static void drop_batch(struct node *n, size_t kept)
{
    for (size_t i = kept; i < n->submit->n_batch; i++) {
        raft_free(n->submit->batch[i].base);
    }
    n->submit->n_batch = 0;
    n->submit->batch_bytes = 0;
}

void submit_deinit(struct node *n)
{
    drop_batch(n, 0);
    free(n->submit->batch);
}

/* ---- the leader's side ---- */

/* What the leader has proposed lately, so that a second copy is not mistaken for a misfit. A ring: an old id may be
 * forgotten, which costs its origin one more message. */
static bool was_proposed(const struct submit *s, const struct vid *id)
{
    unsigned n = s->n_proposed < PROPOSED_MAX ? s->n_proposed : PROPOSED_MAX;

    for (unsigned i = 1; i <= n; i++) {
        if (vid_equal(&s->proposed[(s->n_proposed - i) % PROPOSED_MAX], id)) {
            return true;
        }
    }
    return false;
}

static int add_to_batch(struct node *n, const void *data, size_t len)
{
    struct submit *s = n->submit;
    void *copy;

    if (s->n_batch == s->room) {
        unsigned more = s->room == 0 ? 64 : s->room * 2;
        struct raft_buffer *b = realloc(s->batch, more * sizeof *b);

        if (b == NULL) {
            return DUST_NOMEM;
        }
        s->batch = b;
        s->room = more;
    }
    copy = raft_malloc(len);
    if (copy == NULL) {
        return DUST_NOMEM;
    }
    memcpy(copy, data, len);
    s->batch[s->n_batch++] = (struct raft_buffer){.base = copy, .len = len};
    return DUST_OK;
}

static void on_applied(struct raft_apply *req, int status, void *result)
{
    (void)result;
    (void)status; /* what was lost is sent again by its origin */
    free(req);
}

/* Propose the first `count` entries that were collected, `bytes` in all, in one go. If memory ends in the middle of it,
 * libraft keeps the first entries in its log, and never writes them: all that follow would be on disk at wrong indexes.
 * So the instance is begun anew. */
static void propose(struct node *n, unsigned count, size_t bytes)
{
    struct submit *s = n->submit;
    raft_index last = inside_last_index(&n->raft);
    size_t kept;
    struct raft_apply *req = node_is_leader(n) ? calloc(1, sizeof *req) : NULL;

    if (req != NULL && raft_apply(&n->raft, req, s->batch, count, on_applied) == 0) {
        s->n_batch -= count;
        s->batch_bytes -= bytes;
        memmove(s->batch, s->batch + count, s->n_batch * sizeof *s->batch);
        return;
    }
    free(req);
    kept = (size_t)(inside_last_index(&n->raft) - last);
    drop_batch(n, kept);
    s->ready = false; /* the tail is wrong now: begin again behind a barrier */
    s->barrier_term = 0;
    if (kept != 0) {
        fsm_set_out_of_memory(n, "out of memory: a transaction could not be appended to the log");
        return;
    }
    submit_leader_changed(n);
}

/* The followers can commit a large transaction without the leader's disk. Its chunks would pile up in memory here. */
static bool waits_for_own_disk(const struct node *n)
{
    return n->submit->stream_next > PARTS_AHEAD && inside_last_index(&n->raft) > n->raft.last_stored + UNSTORED_MAX;
}

/* Propose what was collected, as far as the throttle allows, in pieces of at most BATCH_BYTES. */
static void flush(struct node *n)
{
    struct submit *s = n->submit;
    unsigned left = throttle_admit(n, s->batch, s->n_batch, s->stream_next != 0 ? node_now(n) - s->stream_ms : 0);

    while (left != 0 && left <= s->n_batch) { /* a failure empties the batch */
        size_t bytes = s->batch[0].len;
        unsigned count = 1;

        while (count < left && bytes + s->batch[count].len <= BATCH_BYTES) {
            bytes += s->batch[count++].len;
        }
        left -= count;
        propose(n, count, bytes);
    }
}

void submit_look(struct node *n)
{
    struct submit *s = n->submit;

    if (s->n_batch != 0 && !n->disputed && !n->unconfirmed &&
        n->ticks - s->proposed_tick >= checkpointer_pause_ticks(n) && !waits_for_own_disk(n)) {
        s->proposed_tick = n->ticks;
        flush(n);
    }
}

enum offer { OFFER_TAKEN, OFFER_KNOWN, OFFER_REFUSED };

/* One part of a transaction for the log. Of *entry only its place counts: id, parent, part, last. */
static enum offer offer(struct node *n, const void *data, size_t len, const struct entry *entry)
{
    struct submit *s = n->submit;

    if (!s->ready) {
        return OFFER_REFUSED;
    }
    if (s->stream_next != 0 && vid_equal(&s->stream, &entry->id)) {
        if (entry->part < s->stream_next) {
            return OFFER_KNOWN;
        }
        if (entry->part > s->stream_next) {
            return OFFER_REFUSED;
        }
    } else if (entry->part != 0 || (!vid_equal(&entry->parent, &s->tail) && !BUG(PARENT))) {
        return was_proposed(s, &entry->id) ? OFFER_KNOWN : OFFER_REFUSED;
    } else if (s->stream_next != 0 && node_now(n) - s->taken_ms < n->raft.election_timeout) {
        return OFFER_REFUSED; /* another one on the same parent is coming: they would throw each other out for ever */
    }
    if (s->batch_bytes + len > BATCH_BYTES) {
        if (n->disputed || n->unconfirmed) {
            return OFFER_REFUSED;
        }
        flush(n); /* so that none waits long behind the others */
        if (!s->ready) {
            return OFFER_REFUSED;
        }
    }
    if (add_to_batch(n, data, len) != DUST_OK) {
        return OFFER_REFUSED;
    }
    s->batch_bytes += len;
    s->taken_ms = node_now(n);
    s->stream_next = entry->last ? 0 : entry->part + 1;
    s->stream = entry->id;
    s->stream_ms = entry->part == 0 ? s->taken_ms : s->stream_ms;
    if (entry->last) {
        s->tail = entry->id;
        s->proposed[s->n_proposed++ % PROPOSED_MAX] = entry->id;
    }
    return OFFER_TAKEN;
}

void submit_received(struct node *n, const struct wire_head *from, const struct note *note)
{
    struct entry entry;
    struct err e;

    if (entry_decode(note->data, note->data_len, &entry, &e) != DUST_OK) {
        report(&n->db->report, e.code, "ignored a transaction from member %llu: %s",
            (unsigned long long)from->from, e.text);
        return;
    }
    if (!node_is_leader(n) || offer(n, note->data, note->data_len, &entry) == OFFER_REFUSED) {
        struct submit_refusal no = {.term = n->raft.current_term, .id = entry.id, .last_proposed = n->submit->tail,
            .leader_ready = n->submit->ready,
            .next_chunk = vid_equal(&n->submit->stream, &entry.id) ? n->submit->stream_next : 0};

        rpc_send(n, from->address, from->from, submit_refusal_encode(&no));
    }
}

static void on_barrier(struct raft_barrier *req, int status)
{
    struct node *n = req->data;
    struct submit *s = n->submit;
    struct head_info head;

    free(req);
    if (status != 0 || !node_is_leader(n) || s->barrier_term != n->raft.current_term) {
        return;
    }
    store_agreed(n->db->store, &head);
    s->ready = true;
    s->tail = fsm_paused(n) ? (struct vid){{0}} : head.id; /* entries were passed over: nothing fits until it is begun anew */
    s->stream_next = 0;
    s->n_proposed = 0;
    n->events->leader_ready(n);
    submit_again(n);
}

void submit_leader_changed(struct node *n)
{
    struct submit *s = n->submit;
    raft_index last = inside_last_index(&n->raft);
    struct raft_barrier *req;

    if (!node_is_leader(n)) {
        s->ready = false;
        s->barrier_term = 0;
        drop_batch(n, 0);
        for (struct inflight *f = s->first; f != NULL; f = f->next) {
            f->sent = 0;
        }
        return;
    }
    if (s->barrier_term == n->raft.current_term) {
        return;
    }
    s->ready = false;
    if (inside_term(&n->raft, last) != n->raft.current_term) {
        s->elected_after = (struct log_position){.index = last, .term = inside_term(&n->raft, last)};
    }
    req = calloc(1, sizeof *req);
    if (req == NULL) {
        return; /* tried again at the next tick */
    }
    req->data = n;
    s->barrier_term = n->raft.current_term;
    if (raft_barrier(&n->raft, req, on_barrier) != 0) {
        s->barrier_term = 0;
        free(req);
    }
}

/* ---- the origin's side ---- */

static void send_part(struct node *n, const struct inflight *f, const char *leader, raft_id id)
{
    const struct entry_part *part = &f->sealed->parts[f->sent];
    struct note note = submit_encode(part->data, (uint32_t)part->len);

    if (f->next != NULL && f->sealed->n_parts == 1) { /* it leaves with that one */
        rpc_send_soon(n, leader, id, note);
    } else {
        rpc_send(n, leader, id, note);
    }
}

/* Offer one's own part to oneself, the leader. */
static bool offer_part(struct node *n, const struct inflight *f)
{
    const struct entry_part *part = &f->sealed->parts[f->sent];
    struct entry entry = {.id = f->id, .parent = f->parent, .part = f->sent, .last = f->sent + 1 == f->sealed->n_parts};

    return offer(n, part->data, part->len, &entry) != OFFER_REFUSED;
}

/* Send what has not been sent, as far as the window allows. */
void submit_pump(struct node *n)
{
    struct submit *s = n->submit;
    bool own = node_is_leader(n);
    const char *address;
    raft_id leader = node_leader(n, &address);

    if (n->stopping || !n->running || (own ? !s->ready : leader == 0 || !n->leader_ready)) {
        return;
    }
    for (struct inflight *f = s->first; f != NULL; f = f->next) {
        while (f->sent < f->sealed->n_parts && f->sent < f->applied + PARTS_AHEAD) {
            if (f->sent < f->applied && s->repeated++ >= PARTS_AHEAD) {
                return; /* the next tick goes on */
            }
            if (own) {
                if (!offer_part(n, f)) {
                    f->sent = vid_equal(&s->stream, &f->id) ? f->sent : 0; /* what came between has thrown it out */
                    return;
                }
            } else {
                send_part(n, f, address, leader);
            }
            f->sent++;
            s->sent_at_ms = node_now(n);
        }
        if (f->sent < f->sealed->n_parts) {
            return;
        }
    }
}

static void send_again(struct node *n, struct inflight *from, bool all)
{
    for (struct inflight *f = from; f != NULL; f = f->next) {
#if DUST_BUG == BUG_RESEND
        if (f->sent != 0) {
            sealed_renumber(f->sealed, f->seq ^ (uint64_t)node_now(n) << 20);
            for (struct version *v = store_oldest_speculative(n->db->store); v != NULL; v = v->next) {
                if (v->seq == f->seq) {
                    v->id = f->sealed->id;
                }
            }
            f->id = f->sealed->id;
        }
#endif
        f->sent = all ? 0 : f->sent < f->applied ? f->sent : f->applied;
    }
    submit_pump(n);
}

void submit_again(struct node *n)
{
    n->submit->resend_ms = RESEND_MS;
    send_again(n, n->submit->first, true);
}

/* What stands on the leader's tail has not come there, though what is behind it has. */
static void send_lost(struct node *n, const struct vid *tail)
{
    struct submit *s = n->submit;
    struct inflight *f = s->first;

    while (f != NULL && !vid_equal(&f->parent, tail)) {
        f = f->next;
    }
    if (f == NULL || f->sent == 0 || (f->seq == s->lost_seq && node_now(n) - s->lost_ms < RESEND_MS)) {
        return;
    }
    s->lost_seq = f->seq;
    s->lost_ms = node_now(n);
    s->resend_ms = RESEND_MS;
    send_again(n, f, true);
}

/* The leader cannot use it now. If it waits for an earlier part, or one in flight fits its tail, that was lost on the way;
 * else something earlier is still to be applied here. All behind the one that was lost are refused: once is enough. */
void submit_refused(struct node *n, const struct note *note)
{
    struct submit *s = n->submit;
    struct inflight *f = s->first;
    struct submit_refusal no = submit_refusal_decode(note);

    if (f == NULL || !no.leader_ready || no.term != n->raft.current_term) {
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
        submit_pump(n);
    } else {
        send_lost(n, &no.last_proposed);
    }
}

/* Tell the writers of these, which are gone afterwards. */
static void answer(struct node *n, struct inflight *list, int code, const char *text)
{
    enum outcome what = code == DUST_OK ? OUTCOME_AGREED : code == DUST_VOID ? OUTCOME_VOID : OUTCOME_UNKNOWN;
    uint64_t now_us = clock_us();
    struct sleeper seats[LOBBY_CROWD];
    unsigned count = 0, counted = 0, eager = 0, n_seats = 0;

    for (const struct inflight *f = list; f != NULL; f = f->next) {
        count++;
        counted += what == OUTCOME_UNKNOWN && atomic_load(&f->commit->state) == COMMIT_ABANDONED; /* at its timeout */
        eager += pace_is_eager(&f->commit->pace);
    }
    metrics_add(&n->db->metrics,
        what == OUTCOME_AGREED ? METRIC_COMMITS : what == OUTCOME_VOID ? METRIC_COMMITS_VOID : METRIC_COMMITS_UNKNOWN,
        count - counted);
    atomic_fetch_sub(&n->submit->count, count);
    jobs_group_answered(n, count, eager, now_us);
    while (list != NULL) {
        struct inflight f = *list; /* it goes with its commit */
        bool seated = eager > 1 && pace_is_eager(&f.commit->pace) && !n->stopping;
        struct sleeper who = {.commits = f.commit->pace.commits};

        list = f.next;
        times_add(&n->db->metrics.times[TIMING_COMMIT], now_us - f.begun_us);
        f.commit->spent = f.sealed;
        if (!commit_done_quietly(f.commit, code, text, &who.call) || what == OUTCOME_UNKNOWN) {
            outcome_ring_set(n, &f.id, f.after, what);
        }
        if (seated && who.call != NULL) {
            seats[n_seats++] = who;
        } else {
            wakeup_call(who.call);
        }
        if (n_seats == LOBBY_CROWD || (n_seats != 0 && list == NULL)) {
            turn_seat(&n->db->turn, seats, n_seats);
            n_seats = 0;
        }
    }
}

static void finish(struct node *n, struct inflight *f, int code, const char *text)
{
    f->next = NULL;
    answer(n, f, code, text);
}

void submit_answer(struct node *n)
{
    struct inflight *list = n->submit->agreed;

    if (list != NULL) {
        n->submit->agreed = NULL;
        answer(n, list, DUST_OK, NULL);
    }
}

/* A part has been applied here. */
void submit_applied(struct node *n, const struct vid *id, uint32_t part, bool last)
{
    struct submit *s = n->submit;
    struct inflight *f = s->first;

    if (f == NULL || !vid_equal(&f->id, id)) {
        return;
    }
    s->sent_at_ms = node_now(n);
    s->resend_ms = RESEND_MS;
    if (!last) {
        if (f->applied <= part || part == 0) { /* part 0 starts the assembly again */
            f->applied = part + 1;
        }
        submit_pump(n);
        return;
    }
    s->first = f->next;
    f->next = NULL;
    *(s->agreed != NULL ? &s->last_agreed->next : &s->agreed) = f;
    s->last_agreed = f;
    if (s->first == NULL) {
        submit_answer(n);
    }
}

void submit_settled(struct node *n)
{
    struct submit *s = n->submit;
    struct head_info agreed;

    store_agreed(n->db->store, &agreed);
    while (s->first != NULL && heads_has(fsm_history(n), &s->first->id) && s->first->seq <= agreed.seq) {
        struct inflight *f = s->first;

        s->first = f->next;
        finish(n, f, DUST_OK, NULL);
    }
}

void submit_void(struct node *n)
{
    struct inflight *f = n->submit->first, *next;

    n->submit->first = NULL;
    for (; f != NULL; f = next) {
        next = f->next;
        finish(n, f, DUST_VOID,
            "the transaction was aborted because another one was committed first (this member lost the write lease, or "
            "the leader changed). Nothing was written: roll back and retry");
    }
}

void submit_fail(struct node *n, int code, const char *text)
{
    struct inflight *f = n->submit->first, *next;

    n->submit->first = NULL;
    for (; f != NULL; f = next) {
        next = f->next;
        finish(n, f, code, text);
    }
}

void submit_tick(struct node *n)
{
    struct submit *s = n->submit;

    if (node_is_leader(n) && s->barrier_term != n->raft.current_term) {
        submit_leader_changed(n);
    }
    if (s->repeated != 0) {
        s->repeated = 0;
        submit_pump(n);
    }
    if (s->first != NULL && node_now(n) - s->sent_at_ms >= s->resend_ms) {
        s->sent_at_ms = node_now(n);
        s->resend_ms = 2 * s->resend_ms < RESEND_MAX_MS ? 2 * s->resend_ms : RESEND_MAX_MS;
        send_again(n, s->first, false);
    }
}

/* ---- from SQL threads ---- */

/* What became of a transaction while its job waited: it is not staged any more. It was sent here again, and what another
 * host had sent has been agreed on; or something else has. */
static void overtaken(struct node *n, struct inflight *f)
{
    if (heads_has(fsm_history(n), &f->id)) {
        finish(n, f, DUST_OK, NULL);
    } else if (heads_at(fsm_history(n), f->after) != NULL && !fsm_paused(n)) {
        finish(n, f, DUST_VOID, NULL);
    } else { /* pages were fetched meanwhile, and nobody knows what made them; or are, and what is agreed on waits */
        finish(n, f, DUST_UNKNOWN, SNAPSHOT_TRANSFER_TEXT);
    }
}

/* Into its place: two SQL threads may have posted in another order than they staged. */
static void submit_run(struct node *n, struct job *job)
{
    struct inflight *f = (struct inflight *)job;
    struct inflight **p = &n->submit->first;
    struct head_info agreed;
    struct vid id;

    if (node_is_ending(n) || n->state == NODE_FAILED) {
        finish(n, f, DUST_CLOSED, n->failure.code != DUST_OK ? n->failure.text : "this member was stopped"); /* unsent */
        return;
    }
    store_agreed(n->db->store, &agreed);
    if (f->seq <= agreed.seq || !store_id_of(n->db->store, f->seq, &id)) {
        overtaken(n, f);
        return;
    }
    f->applied = fsm_chunks_applied(n, &f->id); /* the rest of it is all that is wanted */
    if (*p != NULL && n->submit->last->seq < f->seq) {
        p = &n->submit->last->next;
    }
    while (*p != NULL && (*p)->seq < f->seq) {
        p = &(*p)->next;
    }
    f->next = *p;
    *p = f;
    n->submit->last = f->next == NULL ? f : n->submit->last;
}

void submit_from_sql(void *ctx, struct sealed *sealed, const struct version *v, struct commit *commit)
{
    struct node *n = ctx;
    struct inflight *f = commit_room(commit);

    f->job.run = submit_run;
    f->sealed = sealed;
    f->id = v->id;
    f->parent = v->parent;
    f->seq = v->seq;
    f->after = v->after;
    f->begun_us = clock_us();
    f->commit = commit;
    atomic_fetch_add(&n->submit->count, 1);
    jobs_post_grouped(n, &f->job, sealed->bytes);
}

/* ---- what other parts may see ---- */

size_t submit_request_size(void)
{
    return sizeof(struct inflight);
}

unsigned submit_count(const struct node *n)
{
    return atomic_load(&n->submit->count);
}

bool submit_is_in_flight(const struct node *n, const struct vid *id)
{
    for (const struct inflight *f = n->submit->first; f != NULL; f = f->next) {
        if (vid_equal(&f->id, id)) {
            return true;
        }
    }
    return false;
}

bool submit_ready(const struct node *n)
{
    return n->submit->ready;
}

const struct vid *submit_last_proposed(const struct node *n)
{
    return &n->submit->tail;
}

uint64_t submit_last_taken_ms(const struct node *n)
{
    return n->submit->taken_ms;
}

struct log_position submit_elected_after(const struct node *n)
{
    return n->submit->elected_after;
}
