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
 *   - The chunks of a transaction stop coming. No Raft snapshot can be taken in the middle of one, and the other
 *     databases go on filling the log. So the leader cancels it, and its origin has to begin again if it is still there.
 *   - Memory runs out inside libraft: the instance is restarted. */
#include "raft/replication/proposer.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "raft/core/rpc.h"
#include "raft/core/state.h"
#include "raft/net/messages.h"
#include "raft/replication/applier.h"
#include "raft/replication/catalog.h"
#include "raft/replication/checkpointer.h"
#include "raft/replication/fsm.h"
#include "raft/replication/named_locks.h"
#include "raft/replication/proposer_impl.h"
#include "raft/replication/renames.h"
#include "raft/replication/throttle.h"
#include "vfs/util/array.h"
#include "vfs/util/bug.h"

#define BATCH_BYTES ((size_t)4 << 20)
#define STALLED_TIMEOUTS 10u /* election timeouts without a chunk, after which a transaction is cancelled */
#define CANCEL_TICKS 50u
#define FOR_EACH_SEQUENCE(q, n) for (struct sequence * (q) = (n)->proposer->sequences; (q) != NULL; (q) = (q)->next)
#define UNSTORED_MAX 32u /* entries that the leader's own disk may be behind when it proposes more chunks */

struct proposer *proposer_new(void)
{
    return calloc(1, sizeof(struct proposer));
}

/* ---- sequences ---- */

/* Sets the tail to the database's head. If the first database has skipped entries, the tail is all zeros, so that
 * nothing fits until they have been replayed. */
static void begin_sequence(struct node *n, struct sequence *q)
{
    const struct catalog_row *row = catalog_find(n, q->database);
    struct head_info head = {.id = row != NULL ? row->listing.head : (struct vid){{0}}};

    if (q->database == 0 && !applier_lags(n->replicas)) {
        store_agreed(n->db->store, &head);
    }
    q->tail = head.id;
    q->stream_next = 0;
    q->n_proposed = 0;
}

/* Returns the database's sequence, and creates it if need be: a database needs no replica for its transactions to be
 * proposed. NULL: there is no such database, or no memory. */
static struct sequence *sequence_of(struct node *n, uint64_t database)
{
    struct catalog_row *row = catalog_find(n, database);
    struct sequence *q = row != NULL ? row->sequence : NULL;

    if (database == 0 && n->replicas != NULL) {
        return n->replicas->sequence;
    }
    if (q == NULL && (row != NULL || database == 0) && (q = calloc(1, sizeof *q)) != NULL) {
        q->database = database;
        q->next = n->proposer->sequences;
        n->proposer->sequences = q;
        if (row != NULL) {
            row->sequence = q;
            begin_sequence(n, q);
        }
    }
    return q;
}

struct sequence *proposer_hold(struct node *n, uint64_t database)
{
    struct sequence *q = sequence_of(n, database);

    if (q != NULL) {
        q->is_held = true;
    }
    return q;
}

void proposer_let_go(struct sequence *q)
{
    if (q != NULL) {
        q->is_held = false;
    }
}

/* Frees the sequences that no replica holds, and that say no more than the catalog does. */
static void free_idle_sequences(struct node *n)
{
    for (struct sequence **at = &n->proposer->sequences; *at != NULL;) {
        struct sequence *q = *at;
        struct catalog_row *row = q->is_held ? NULL : catalog_find(n, q->database);

        if (q->is_held ||
            (row != NULL && n->proposer->ready && (q->stream_next != 0 || !vid_equal(&q->tail, &row->listing.head)))) {
            at = &q->next;
            continue;
        }
        if (row != NULL) {
            row->sequence = NULL;
        }
        *at = q->next;
        free(q);
    }
}

void proposer_replayed(struct replica *r)
{
    if (r->node->proposer->ready && vid_none(&r->sequence->tail)) {
        begin_sequence(r->node, r->sequence);
    }
}

/* ---- proposing ---- */

/* Empties the batch, and frees its entries except the first `kept`, which belong to libraft. */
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

/* Encodes the envelope as a log entry, and appends that to the next proposal. */
static int add_to_batch(struct node *n, const struct envelope *v)
{
    struct proposer *s = n->proposer;
    size_t len = envelope_size(v);
    void *copy;

    assert(s->ready); /* otherwise the tails are not known */
    if (!ARRAY_MAKE_ROOM(s->batch, s->n_batch, s->room, 64)) {
        return DUST_NOMEM;
    }

    /* libraft frees the entry once it is proposed, so it has to come from libraft's allocator. */
    copy = raft_malloc(len);
    if (copy == NULL) {
        return DUST_NOMEM;
    }
    envelope_write(v, copy);
    s->batch_bytes += len;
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

    /* The entries that libraft appended before it failed are its own now. */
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

/* Decides whether to pause a large transaction until the leader has stored more of it. The followers can commit it
 * without the leader's disk, and its chunks would pile up in memory here. */
static bool waits_for_own_disk(const struct node *n)
{
    FOR_EACH_SEQUENCE (q, n) {
        if (q->stream_next > PARTS_AHEAD) {
            return inside_last_index(&n->raft) > n->raft.last_stored + UNSTORED_MAX;
        }
    }
    return false;
}

/* For how long the oldest unfinished transaction has been arriving. */
static uint64_t longest_stream_ms(const struct node *n)
{
    uint64_t longest = 0;

    FOR_EACH_SEQUENCE (q, n) {
        if (q->stream_next != 0 && node_now(n) - q->stream_ms > longest) {
            longest = node_now(n) - q->stream_ms;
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

bool proposer_has_batch(const struct node *n)
{
    return n->proposer->n_batch != 0;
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

/* Decides whether to refuse the chunk because its transaction may have lost its named lock. */
static bool is_fenced_off(struct node *n, struct sequence *q, const struct entry *entry)
{
    uint64_t token = entry->part == 0 ? entry->token : q->stream_token;
    const struct connection_tokens *more = entry->part == 0 ? &entry->more : &q->stream_more;
    enum token_state state = token != 0 && !BUG(FENCE) ? named_locks_judge(n, token) : TOKEN_HELD;

    for (unsigned i = 0; i < more->n && state == TOKEN_HELD; i++) {
        state = named_locks_judge(n, more->tokens[i]);
    }

    /* Only a loss that is committed is final. While it is in doubt, the origin sends the transaction again. */
    if (state == TOKEN_LOST) {
        q->fenced = entry->id;
    }
    return state != TOKEN_HELD;
}

/* Proposes a full batch at once, so that no chunk waits long behind the others. Returns whether a chunk may be added. */
static bool make_room(struct node *n, size_t len)
{
    if (n->proposer->batch_bytes + len <= BATCH_BYTES) {
        return true;
    }
    if (n->disputed || n->unconfirmed) {
        return false;
    }
    flush(n);
    return n->proposer->ready;
}

/* Records that the chunk was accepted. The last chunk makes its transaction the tail. */
static void advance_sequence(struct node *n, struct sequence *q, const struct entry *entry)
{
    assert(entry->part == 0 || (entry->part == q->stream_next && vid_equal(&entry->id, &q->stream)));
    q->taken_ms = node_now(n);
    q->stream = entry->id;
    if (entry->part == 0) {
        q->stream_token = entry->token;
        q->stream_more = entry->more;
        q->stream_ms = q->taken_ms;
    }
    if (!entry->last) {
        q->stream_next = entry->part + 1;
        return;
    }
    q->stream_next = 0;
    q->tail = entry->id;
    q->proposed[q->n_proposed % PROPOSED_MAX] = entry->id;
    q->n_proposed++;
}

/* Adds the next chunk of a sequence to the batch, unless it is fenced off or there is no room. Returns whether it
 * has. */
static bool take_chunk(struct node *n, struct sequence *q, const struct envelope *chunk, const struct entry *entry)
{
    bool is_fenced = is_fenced_off(n, q, entry);
    bool has_room;
    int rv;

    if (is_fenced) {
        return false;
    }
    has_room = make_room(n, chunk->len);
    if (!has_room) {
        return false;
    }
    rv = add_to_batch(n, chunk);
    if (rv != DUST_OK) {
        return false;
    }
    if (q->database == 0) {
        named_locks_proposed(n, entry);
    }
    advance_sequence(n, q, entry);
    return true;
}

static bool begins_at_tail(const struct sequence *q, const struct entry *entry)
{
    if (entry->part != 0) {
        return false;
    }
    return vid_equal(&entry->parent, &q->tail) || BUG(PARENT);
}

/* Takes the chunk if it continues the unfinished transaction, or begins one at the tail. Returns true if it is
 * accepted, or was before. */
static bool offer(struct node *n, struct sequence *q, const struct envelope *chunk, const struct entry *entry)
{
    bool has_unfinished = q->stream_next != 0;

    if (has_unfinished && vid_equal(&q->stream, &entry->id)) {
        if (entry->part < q->stream_next) {
            return true; /* it is proposed already */
        }
        if (entry->part > q->stream_next) {
            return false;
        }
        return take_chunk(n, q, chunk, entry);
    }
    if (!begins_at_tail(q, entry)) {
        return was_proposed(q, &entry->id);
    }
    if (has_unfinished && node_now(n) - q->taken_ms < n->raft.election_timeout) {
        return false; /* another with the same parent is arriving, and each would keep displacing the other */
    }
    return take_chunk(n, q, chunk, entry);
}

bool proposer_offer(struct node *n, uint64_t database, const void *data, size_t len)
{
    const struct envelope chunk = {.kind = ENVELOPE_CHUNK, .database = database, .body = data, .len = len};
    const struct catalog_row *row = catalog_find(n, database);
    struct sequence *q = n->proposer->ready ? sequence_of(n, database) : NULL;
    struct entry entry;

    return q != NULL && (row == NULL || row->dropped_at == 0) && entry_peek(data, len, &entry) &&
           offer(n, q, &chunk, &entry);
}

raft_index proposer_fenced_index(const struct replica *r, const struct vid *id)
{
    return r->node->proposer->ready && vid_equal(&r->sequence->fenced, id) ? r->node->raft.last_applied : 0;
}

bool proposer_offer_change(struct node *n, const struct envelope *v)
{
    struct proposer *s = n->proposer;

    if (!s->ready || s->batch_bytes > BATCH_BYTES || add_to_batch(n, v) != DUST_OK) {
        return false;
    }
    return true;
}

static unsigned kind_bit(const struct raft_buffer *buf)
{
    struct envelope v;

    return envelope_read(buf->base, buf->len, &v, NULL) == DUST_OK ? 1U << v.kind : 0;
}

unsigned proposer_pending_kinds(struct node *n)
{
    unsigned kinds = 0;

    for (raft_index i = catalog_position(n) + 1; i <= inside_last_index(&n->raft); i++) {
        const struct raft_entry *entry = inside_entry(&n->raft, i);

        kinds |= entry != NULL && entry->type == RAFT_COMMAND ? kind_bit(&entry->buf) : 0;
    }
    for (unsigned i = 0; i < n->proposer->n_batch; i++) {
        kinds |= kind_bit(&n->proposer->batch[i]);
    }
    return kinds;
}

bool proposer_is_receiving(const struct replica *r, const struct vid *id)
{
    return vid_equal(&r->sequence->stream, id);
}

/* Handles a chunk that another member has submitted: takes it for the log, or sends a refusal. */
void proposer_received(struct node *n, const struct wire_head *from, const struct note *note)
{
    struct submit_refusal no = {.term = n->raft.current_term, .leader_ready = n->proposer->ready};
    const struct sequence *q;
    struct entry entry;
    struct err e;

    if (entry_decode(note->data, note->data_len, &entry, &e) != DUST_OK) {
        report(&n->db->report, e.code, "ignored a transaction from member %llu: %s", (unsigned long long)from->from,
            e.text);
        return;
    }
    if (node_is_leader(n) && proposer_offer(n, note->database, note->data, note->data_len)) {
        return;
    }

    /* Refuse it, and say what would fit, so that the origin can tell what to send again. */
    q = sequence_of(n, note->database);
    if (q != NULL) {
        no.id = entry.id;
        no.last_proposed = q->tail;
        no.next_chunk = vid_equal(&q->stream, &entry.id) ? q->stream_next : 0;
        no.fenced_index = no.leader_ready && vid_equal(&q->fenced, &entry.id) ? n->raft.last_applied : 0;
        rpc_send(n, from->address, from->from, note_about(note->database, submit_refusal_encode(&no)));
    }
}

/* Makes the leader ready, now that its barrier and so all entries of earlier terms are applied. */
static void on_barrier(struct raft_barrier *req, int status)
{
    struct node *n = req->data;
    struct proposer *s = n->proposer;

    free(req);
    if (status != 0 || !node_is_leader(n) || s->barrier_term != n->raft.current_term) {
        return;
    }
    FOR_EACH_SEQUENCE (q, n) {
        begin_sequence(n, q);
    }
    named_locks_proposed(n, NULL);
    s->ready = true;
    n->events->leader_ready(n);
}

/* Stops proposing if this member no longer leads. A new leader appends a barrier, and is ready when that is applied. */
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

    /* The barrier is also repeated after a failed proposal, when the log no longer ends where it did at the
     * election. */
    if (inside_term(&n->raft, last) != n->raft.current_term) {
        s->elected_after = (struct log_position){.index = last, .term = inside_term(&n->raft, last)};
    }

    /* The heads are known only when all earlier entries are applied, which the barrier reports. */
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

/* Proposes to cancel the transaction that is half applied on top of `head`, if its chunks have stopped coming. */
static void cancel_if_stalled(struct node *n, uint64_t database, const struct vid *head)
{
    struct sequence *q = sequence_of(n, database);

    /* If the tail has moved on, a whole transaction is in the log already and will end this one. */
    if (q == NULL || !vid_equal(&q->tail, head) ||
        (q->stream_next != 0 && node_now(n) - q->taken_ms < (uint64_t)STALLED_TIMEOUTS * n->raft.election_timeout)) {
        return;
    }
    if (add_to_batch(n, &(struct envelope){.kind = ENVELOPE_CANCEL, .database = database}) == DUST_OK) {
        q->stream_next = 0;
        q->stream = (struct vid){{0}};
    }
}

static void cancel_stalled(struct node *n)
{
    struct head_info head;

    if (applier_is_assembling(n->replicas)) {
        store_agreed(n->db->store, &head);
        cancel_if_stalled(n, 0, &head.id);
    }
    for (unsigned i = 0; i < catalog_size(n); i++) {
        const struct catalog_row *row = catalog_at(n, i);

        if (!vid_none(&row->stream.id)) {
            cancel_if_stalled(n, row->listing.id, &row->listing.head);
        }
    }
}

void proposer_tick(struct node *n)
{
    if (node_is_leader(n) && n->proposer->barrier_term != n->raft.current_term) {
        proposer_leader_changed(n);
    }
    if (n->proposer->ready && catalog_in_use(n) && n->ticks % CANCEL_TICKS == 0 && n->proposer->n_batch == 0) {
        cancel_stalled(n);
    }
    free_idle_sequences(n);
}

void proposer_deinit(struct node *n)
{
    drop_batch(n, 0);
    free(n->proposer->batch);
    while (n->proposer->sequences != NULL) {
        struct sequence *q = n->proposer->sequences;

        n->proposer->sequences = q->next;
        free(q);
    }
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
