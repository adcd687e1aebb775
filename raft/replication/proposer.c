/* The leader proposes a transaction only if its parent is the tail of its database: the last transaction proposed there
 * or, with nothing on its way, the head. So in one leader's log each transaction stands behind its parent, and rejected
 * entries appear only where terms meet. One that does not fit is refused, with the tail.
 *
 *   not ready ──elected, and a barrier of this term is applied: each tail is the head──▶ ready
 *   ready ──deposed, or a proposal fails──▶ not ready
 *
 * The chunks that are accepted in one iteration of the event loop are proposed together, whatever their database.
 *
 * Failure cases
 *   - A chunk arrives twice: it is recognised, and neither proposed nor refused.
 *   - Two large transactions have the same parent: the second is refused until the first has stalled.
 *   - Memory runs out inside libraft: the instance is restarted. */
#include "raft/replication/proposer.h"

#include <stdlib.h>
#include <string.h>

#include "raft/core/rpc.h"
#include "raft/core/state.h"
#include "raft/net/messages.h"
#include "raft/replication/applier.h"
#include "raft/replication/checkpointer.h"
#include "raft/replication/fsm.h"
#include "raft/replication/proposer_impl.h"
#include "raft/replication/throttle.h"
#include "vfs/util/bug.h"

#define BATCH_BYTES ((size_t)4 << 20)
#define UNSTORED_MAX 32u /* entries that the leader's own disk may be behind when it proposes more chunks */

struct proposer *proposer_new(void)
{
    return calloc(1, sizeof(struct proposer));
}

struct sequence *proposer_sequence_new(void)
{
    return calloc(1, sizeof(struct sequence));
}

/* All but the first `kept`, which are libraft's. */
static void drop_batch(struct node *n, size_t kept)
{
    for (size_t i = kept; i < n->proposer->n_batch; i++) {
        raft_free(n->proposer->batch[i].base);
    }
    n->proposer->n_batch = 0;
    n->proposer->batch_bytes = 0;
}

/* Has the leader proposed this lately? Then a second copy is not refused for its parent. An old id may have been
 * forgotten, which costs its origin one more message. */
static bool was_proposed(const struct sequence *s, const struct vid *id)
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
    struct proposer *s = n->proposer;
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

/* Propose the first `count` entries that were collected, `bytes` in all, in one go. If memory runs out partway,
 * libraft keeps the first entries in its log, and never writes them: all that follow would be on disk at wrong indexes.
 * So the libraft instance is restarted. */
static void propose(struct node *n, unsigned count, size_t bytes)
{
    struct proposer *s = n->proposer;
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
    proposer_leader_changed(n);
}

/* The followers can commit a large transaction without the leader's disk. Its chunks would pile up in memory here. */
static bool waits_for_own_disk(const struct node *n)
{
    FOR_EACH_REPLICA (r, n) {
        if (r->sequence->stream_next > PARTS_AHEAD) {
            return inside_last_index(&n->raft) > n->raft.last_stored + UNSTORED_MAX;
        }
    }
    return false;
}

/* For how long the oldest unfinished transaction has been arriving. */
static uint64_t longest_stream_ms(const struct node *n)
{
    uint64_t longest = 0;

    FOR_EACH_REPLICA (r, n) {
        if (r->sequence->stream_next != 0 && node_now(n) - r->sequence->stream_ms > longest) {
            longest = node_now(n) - r->sequence->stream_ms;
        }
    }
    return longest;
}

/* Propose what was collected, as far as the throttle allows, in pieces of at most BATCH_BYTES. */
static void flush(struct node *n)
{
    struct proposer *s = n->proposer;
    unsigned left = throttle_admit(n, s->batch, s->n_batch, longest_stream_ms(n));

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

void proposer_poll(struct node *n)
{
    struct proposer *s = n->proposer;

    if (s->n_batch != 0 && !n->disputed && !n->unconfirmed &&
        n->ticks - s->proposed_tick >= checkpointer_pause_ticks(n) && !waits_for_own_disk(n)) {
        s->proposed_tick = n->ticks;
        flush(n);
    }
}

bool proposer_offer(struct replica *r, const void *data, size_t len, const struct entry *entry)
{
    struct node *n = r->node;
    struct proposer *s = n->proposer;
    struct sequence *q = r->sequence;

    if (!s->ready) {
        return false;
    }
    if (q->stream_next != 0 && vid_equal(&q->stream, &entry->id)) {
        if (entry->part < q->stream_next) {
            return true; /* it is proposed already */
        }
        if (entry->part > q->stream_next) {
            return false;
        }
    } else if (entry->part != 0 || (!vid_equal(&entry->parent, &q->tail) && !BUG(PARENT))) {
        return was_proposed(q, &entry->id);
    } else if (q->stream_next != 0 && node_now(n) - q->taken_ms < n->raft.election_timeout) {
        return false; /* another with the same parent is arriving, and each would keep displacing the other */
    }
    if (s->batch_bytes + len > BATCH_BYTES) {
        if (n->disputed || n->unconfirmed) {
            return false;
        }
        flush(n); /* so that none waits long behind the others */
        if (!s->ready) {
            return false;
        }
    }
    if (add_to_batch(n, data, len) != DUST_OK) {
        return false;
    }
    s->batch_bytes += len;
    q->taken_ms = node_now(n);
    q->stream_next = entry->last ? 0 : entry->part + 1;
    q->stream = entry->id;
    q->stream_ms = entry->part == 0 ? q->taken_ms : q->stream_ms;
    if (entry->last) {
        q->tail = entry->id;
        q->proposed[q->n_proposed++ % PROPOSED_MAX] = entry->id;
    }
    return true;
}

bool proposer_is_receiving(const struct replica *r, const struct vid *id)
{
    return vid_equal(&r->sequence->stream, id);
}

void proposer_received(struct replica *r, const struct wire_head *from, const struct note *note)
{
    struct node *n = r->node;
    struct entry entry;
    struct err e;

    if (entry_decode(note->data, note->data_len, &entry, &e) != DUST_OK) {
        report(&r->db->report, e.code, "ignored a transaction from member %llu: %s", (unsigned long long)from->from,
            e.text);
        return;
    }
    if (!node_is_leader(n) || !proposer_offer(r, note->data, note->data_len, &entry)) {
        struct submit_refusal no = {.term = n->raft.current_term,
            .id = entry.id,
            .last_proposed = r->sequence->tail,
            .leader_ready = n->proposer->ready,
            .next_chunk = proposer_is_receiving(r, &entry.id) ? r->sequence->stream_next : 0};

        rpc_send(n, from->address, from->from, submit_refusal_encode(&no));
    }
}

/* If entries were skipped, nothing fits until the instance has been restarted. */
static void begin_sequence(struct replica *r)
{
    struct sequence *q = r->sequence;
    struct head_info head;

    store_agreed(r->db->store, &head);
    q->tail = applier_paused(r) ? (struct vid){{0}} : head.id;
    q->stream_next = 0;
    q->n_proposed = 0;
}

static void on_barrier(struct raft_barrier *req, int status)
{
    struct node *n = req->data;
    struct proposer *s = n->proposer;

    free(req);
    if (status != 0 || !node_is_leader(n) || s->barrier_term != n->raft.current_term) {
        return;
    }
    FOR_EACH_REPLICA (r, n) {
        begin_sequence(r);
    }
    s->ready = true;
    n->events->leader_ready(n);
}

void proposer_leader_changed(struct node *n)
{
    struct proposer *s = n->proposer;
    raft_index last = inside_last_index(&n->raft);
    struct raft_barrier *req;

    if (!node_is_leader(n)) {
        s->ready = false;
        s->barrier_term = 0;
        drop_batch(n, 0);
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

void proposer_tick(struct node *n)
{
    if (node_is_leader(n) && n->proposer->barrier_term != n->raft.current_term) {
        proposer_leader_changed(n);
    }
}

void proposer_deinit(struct node *n)
{
    drop_batch(n, 0);
    free(n->proposer->batch);
}

/* ---- what other parts may see ---- */

bool proposer_ready(const struct node *n)
{
    return n->proposer->ready;
}

struct log_position proposer_elected_after(const struct node *n)
{
    return n->proposer->elected_after;
}

const struct vid *proposer_tail(const struct replica *r)
{
    return &r->sequence->tail;
}

uint64_t proposer_taken_ms(const struct replica *r)
{
    return r->sequence->taken_ms;
}
