/* What a committed entry does to the page store of its database.
 *
 * The parent check (ARCHITECTURE.md): an entry is applied if its parent is the head, and is rejected
 * otherwise, on every member alike. Here `head` is the newest committed version. An applied transaction is
 *   - published, if it is the oldest speculative version: this member's own transaction, whose pages are here; or
 *   - built from the entry's records on top of the head, after every speculative version has been aborted.
 *
 * A large transaction comes in chunks. Chunk 0 with the right parent starts an assembly; each chunk is decoded into
 * private frames as it comes; the last one makes it the head. Anything out of order drops the assembly: its
 * transaction is aborted. The id of what was assembled is recomputed and compared, so equal heads mean equal pages. */
#include "raft/replication/applier.h"

#include <assert.h>
#include <stdlib.h>

#include "raft/core/state.h"
#include "raft/replication/applier_impl.h"
#include "raft/replication/retention.h"
#include "vfs/db/writing.h"
#include "vfs/store/last_change.h"
#include "vfs/util/bug.h"

static void drop_assembly(struct replica *r)
{
    if (r->applier->assembling) {
        last_change_expect(r->db->store, 0);
    }
    r->applier->assembling = false;
    assembly_drop(&r->applier->parts);
}

/* Makes the assembled pages the new head, and aborts the speculative versions that this displaces. */
static int commit_assembled(struct replica *r, raft_index index, struct err *e)
{
    struct applier *a = r->applier;
    struct version *voided, *next;
    uint32_t *nodes, count;
    int rv = assembly_end(&a->parts, &nodes, &count, e);

    if (rv != DUST_OK) {
        return rv;
    }
    rv = store_agree(r->db->store, &a->id, &a->parent, a->parts.n_pages, nodes, count, index, &voided, e);
    free(nodes);
    if (rv != DUST_OK) {
        return rv == DUST_EXISTS ? DUST_OK : rv; /* it was staged here while its parts were being put together */
    }
    assembly_taken(&a->parts);
    if (voided != NULL) {
        r->node->events->aborted(r);
    }
    for (; voided != NULL; voided = next) {
        next = voided->next;
        version_free(voided);
    }
    return DUST_OK;
}

#ifndef NDEBUG
static bool is_head(const struct replica *r, const struct vid *id)
{
    struct head_info head;

    store_agreed(r->db->store, &head);
    return vid_equal(&head.id, id);
}
#endif

/* Makes the transaction the head, now that its last chunk is applied. */
static int take_effect(struct replica *r, raft_index index, struct err *e)
{
    struct applier *a = r->applier;
    int rv = DUST_OK;

    assert(a->assembling && index >= a->assembling_from);
    assert(is_head(r, &a->parent) || BUG(PARENT)); /* the head has not moved since the first chunk */
    if (a->own) {
        struct version *v = store_oldest_speculative(r->db->store);

        /* The pages were staged here already, and only have to become visible. */
        assert((v != NULL && vid_equal(&v->id, &a->id)) || BUG(RESEND));
        store_publish(r->db->store, v, index);
        heads_note(&a->heads, index, &a->id);
    } else {
        rv = commit_assembled(r, index, e);
        if (rv == DUST_OK) {
            heads_note(&a->heads, index, &a->id);
        }
    }
    if (rv == DUST_OK) {
        metrics_add(&r->db->metrics, METRIC_APPLIED, 1);
    }
    if (rv == DUST_OK && a->is_rewrite) {
        store_order_erasure(r->db->store);
    }
    drop_assembly(r);
    return rv;
}

/* Starts on the first chunk of a transaction whose parent is the head. */
static int begin_assembly(struct replica *r, const struct entry *entry, raft_index index, struct err *e)
{
    struct applier *a = r->applier;
    struct version *v = store_oldest_speculative(r->db->store);
    struct snap snap;
    int rv;

    a->assembling = true;
    a->assembling_from = index;
    a->id = entry->id;
    a->parent = entry->parent;
    a->next_part = 0;
    a->is_rewrite = entry->is_rewrite;
    last_change_expect(r->db->store, entry->time_us);

    /* A transaction that was staged here has its pages in the store, so its chunks need no decoding. */
    a->own = v != NULL && vid_equal(&v->id, &entry->id);
    if (a->own) {
        return DUST_OK;
    }

    /* A chunk may hold only the differences from the parent's pages, so the parent has to stay readable. */
    store_pin(r->db->store, a->slot, &snap);
    rv = assembly_begin(&a->parts, r->db, &snap, entry, e);
    if (rv != DUST_OK) {
        store_unpin(r->db->store, &snap);
    }
    return rv;
}

/* Counts an entry that is rejected. */
static int pass_over(struct replica *r)
{
    metrics_add(&r->db->metrics, METRIC_APPLIED_VOID, 1);
    return DUST_OK;
}

/* Applies or rejects one chunk of a transaction, which is committed at `index`. */
static int apply_part(struct replica *r, const struct entry *entry, raft_index index, struct err *e)
{
    struct applier *a = r->applier;
    struct head_info head;
    int rv = DUST_OK;

    store_agreed(r->db->store, &head);
    if (entry->part == 0) {
        /* A first chunk ends any unfinished transaction, whether or not it passes the parent check itself. */
        drop_assembly(r);
        if (!vid_equal(&entry->parent, &head.id) && !BUG(PARENT)) {
            return pass_over(r);
        }
        if (entry->page_size != r->db->page_size) {
            return err_set(
                e, DUST_CORRUPT, "its page size is %u, but the database's is %u", entry->page_size, r->db->page_size);
        }
        rv = begin_assembly(r, entry, index, e);
    } else if (!a->assembling || !vid_equal(&a->id, &entry->id) || a->next_part != entry->part) {
        if (a->assembling && vid_equal(&a->id, &entry->id) && entry->part < a->next_part) {
            return DUST_OK; /* sent twice */
        }
        drop_assembly(r);
        return pass_over(r);
    }
    if (rv == DUST_OK && !a->own) {
        rv = assembly_add(&a->parts, entry, e);
        a->paused = a->paused || rv == DUST_AGAIN; /* until it is repaired */
    }
    if (rv != DUST_OK) {
        drop_assembly(r);
        return rv;
    }
    a->next_part = entry->part + 1;
    if (entry->last && entry->locks_len == 0) { /* a change of the named locks changes no data */
        writing_note_commit(r->db, entry->n_pages_after);
    }
    return entry->last ? take_effect(r, index, e) : DUST_OK;
}

/* ---- applying ---- */

/* Decodes one committed chunk and applies or rejects it, and remembers where to go on if that fails. */
int applier_apply(struct replica *r, raft_index index, const struct envelope *chunk, struct entry *entry, struct err *e)
{
    struct applier *a = r->applier;
    raft_index from = a->assembling ? a->assembling_from : index;
    int rv = entry_decode(chunk->body, chunk->len, entry, e);

    if (rv == DUST_OK) {
        rv = apply_part(r, entry, index, e);
    }

    /* The transaction will have to be applied again from its first chunk. */
    if (rv != DUST_OK || a->paused) {
        a->missed_from = from;
    }
    if (a->paused) {
        e->code = a->parts.unreadable ? DUST_IO : DUST_CORRUPT;
    }
    return rv;
}

bool applier_follow_log(struct replica *r)
{
    raft_index applied = r->node->raft.last_applied;

    assert(!r->applier->is_lost || r->applier->paused);
    if (applied == r->applier->seen_applied || applier_lags(r)) {
        return false;
    }
    r->applier->seen_applied = applied;
    store_set_applied(r->db->store, applied);
    return true;
}

bool applier_is_at(const struct replica *r, raft_index index, struct head_info *head)
{
    store_agreed(r->db->store, head);
    return head->index <= index && r->applier->skip_until <= index;
}

bool applier_is_assembling(const struct replica *r)
{
    return r->applier->assembling;
}

void applier_adopt(struct replica *r, const struct head_info *head)
{
    drop_assembly(r);
    store_rewind_applied(r->db->store, head->index); /* a partly applied transaction is applied again */
    store_order_erasure(r->db->store);               /* a VACUUM may be among the entries that are skipped */
    r->applier->skip_until = head->index;
    r->applier->missed_from = 0;
    r->applier->is_lost = false;
    heads_begin(&r->applier->heads, head->index, &head->id);
    if (r->id == 0) {
        retention_reset(r->node);
    }
}

/* Makes the note which says that the database file is being brought to this version, and up to which index that holds
 * the log. */
struct file_note applier_note(struct replica *r, const struct vid *id, raft_index index)
{
    struct file_note note = replica_note(r);
    struct head_info base;

    /* Keep the index of the version that the file has now, because a crash may leave the file there. */
    store_base(r->db->store, &base);
    if (vid_equal(&base.id, &note.version)) {
        note.prior_version = note.version;
        note.prior_index = note.index;
    } else if (!vid_equal(&base.id, &note.prior_version)) {
        note.prior_version = (struct vid){{0}}; /* the log leads there */
        note.prior_index = 0;
    }
    note.version = *id;
    note.index = index;
    return note;
}

/* Returns the index up to which the head holds the log. A half-applied transaction does not count. Entries that were
 * skipped because app.db was ahead of the log do. */
raft_index applier_covered(const struct replica *r)
{
    const struct applier *a = r->applier;

    return a->missed_from != 0 ? a->missed_from - 1
           : a->assembling     ? a->assembling_from - 1
                               : store_applied(r->db->store);
}

bool applier_paused(const struct replica *r)
{
    return r->applier->paused;
}

void applier_pause(struct replica *r)
{
    r->applier->paused = true;
}

/* Forgets a transaction that is half applied, and returns the index up to which the log is applied then. */
static raft_index step_back(struct replica *r)
{
    raft_index covered = applier_covered(r);

    drop_assembly(r);
    store_rewind_applied(r->db->store, covered);
    r->applier->missed_from = 0;
    r->applier->paused = r->applier->is_lost;
    return covered;
}

void applier_resume(struct replica *r)
{
    if (r->applier->paused) {
        r->applier->replay_from = step_back(r) + 1;
    }
}

void applier_set_lost(struct replica *r)
{
    r->applier->is_lost = r->applier->paused = true;
    atomic_store(&r->db->damaged, 1);
}

bool applier_is_lost(const struct replica *r)
{
    return r->applier->is_lost;
}

bool applier_lags(const struct replica *r)
{
    return r->applier->paused || r->applier->replay_from != 0;
}

raft_index applier_replay_from(const struct replica *r)
{
    return r->applier->paused ? 0 : r->applier->replay_from;
}

void applier_replay_to(struct replica *r, raft_index next)
{
    assert(applier_replay_from(r) != 0); /* it is replaying */
    r->applier->replay_from = next;
    r->applier->seen_applied = 0;
}

void applier_cancel(struct replica *r)
{
    drop_assembly(r);
}

void applier_begin(struct replica *r, const struct head_info *head, raft_index made_at)
{
    r->applier->skip_until = head->index;
    r->applier->replay_from = head->index + 1;
    heads_begin(&r->applier->heads, made_at, &head->id);
}

bool applier_missed_entry(const struct replica *r)
{
    return r->applier->missed_from != 0;
}

raft_index applier_skip_until(const struct replica *r)
{
    return r->applier->skip_until;
}

const struct heads *applier_history(const struct replica *r)
{
    return &r->applier->heads;
}

uint32_t applier_chunks_applied(const struct replica *r, const struct vid *id)
{
    return r->applier->assembling && vid_equal(&r->applier->id, id) ? r->applier->next_part : 0;
}

/* ---- lifecycle ---- */

struct applier *applier_new(void)
{
    return calloc(1, sizeof(struct applier));
}

void applier_init(struct replica *r)
{
    struct applier *a = r->applier;

    if (!a->has_slot) {
        a->has_slot = store_slot_take_own(r->db->store, &a->slot, NULL) == DUST_OK;
    }
}

/* Prepares for a new libraft instance: drops a half-applied transaction, and records how far the log is applied. */
void applier_restart(struct replica *r)
{
    raft_index covered = step_back(r);
    struct head_info head;
    struct file_note note;

    /* What is applied stays applied. libraft hands over everything after its snapshot once more. */
    r->applier->replay_from = 0;
    if (r->id != 0) {
        r->applier->skip_until = covered;
        return;
    }
    r->applier->paused = r->applier->is_lost = false; /* log_start_find decides again */

    /* Note the head's index in memory, so that log_start_find knows which entries to skip. */
    store_agreed(r->db->store, &head);
    note = applier_note(r, &head.id, covered);
    replica_set_note(r, &note);
}

void applier_deinit(struct replica *r)
{
    drop_assembly(r);
    txn_deinit(&r->applier->parts.txn);
    if (r->applier->has_slot) {
        store_slot_give(r->db->store, r->applier->slot);
    }
}
