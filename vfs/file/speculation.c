#include "vfs/file/speculation.h"

#include "vfs/file/confirmation.h"
#include "vfs/file/file.h"
#include "vfs/file/interrupt.h"
#include "vfs/file/statements.h"
#include "vfs/util/bug.h"

static bool is_speculative(const struct dfile *f)
{
    return f->snap_ahead && f->snap.seq != 0 && !f->forked;
}

void speculation_note(struct dfile *f, uint64_t seq)
{
    if (is_speculative(f) && seq > f->speculation.read_seq) {
        f->speculation.read_seq = seq;
    }
}

/* Decides whether a version of the file's snapshot has committed. Versions are numbered in order, but an aborted one
 * has a number too. The snapshot is marked as aborted before any later version commits, so the mark is looked at
 * last. */
static bool is_committed(struct dfile *f, uint64_t seq)
{
    struct head_info head;

    store_agreed(f->store, &head);
    return head.seq >= seq && store_slot_is(f->store, f->snap.slot, store_owner(f->store)) &&
           !store_snap_void(f->store, &f->snap);
}

/* Waits until the newest version that SQLite has read from is committed. */
static int wait_for_what_was_read(struct dfile *f)
{
    static const struct vid no_id;
    uint64_t seq = f->speculation.read_seq;

    if (is_committed(f, seq)) {
        return DUST_OK;
    }

    /* That version may commit sooner than the whole snapshot. It is known only by its number, which is valid only in
     * this page store. */
    if (seq != f->snap.seq && store_state(f->store) == STORE_LIVE) {
        int rv = file_wait_agreed(f, seq, &no_id);

        if (rv == DUST_BUSY) {
            return file_refuse_to_show(f, rv);
        }
        if (rv == DUST_OK && is_committed(f, seq)) {
            return DUST_OK;
        }
    }
    return file_wait_to_show(f); /* it reports an abort, and can wait across a takeover */
}

/* A statement that has not got the write lock reads nothing, unless it gets that lock after all. */
bool speculation_only_writes(const struct dfile *f)
{
    return f->speculation.in_write && ((f->has_turn && f->by_hook) || f->in_vain || f->speculation.is_turn_refused);
}

static bool is_unconfirmed(const struct dfile *f)
{
    return f->speculation.is_unconfirmed && f->snap.seq != 0 && !f->forked;
}

bool speculation_may_wait(const struct dfile *f)
{
    return f->snap_ahead || is_unconfirmed(f);
}

/* Gets the confirmation that was put off when the snapshot was taken. */
static int confirm(struct dfile *f)
{
    int rv = confirmation_check_snapshot(f);

    f->speculation.is_unconfirmed = rv != DUST_OK;
    if (rv != DUST_STALE) {
        return rv;
    }
    file_refuse(f, DUST_VOID,
        "the statement was interrupted: its transaction has missed a commit of another member. Roll back and retry");
    return DUST_VOID;
}

void speculation_note_page(struct dfile *f, uint32_t pgno)
{
    struct early_answer *early = &f->speculation.early;

    early->holds = early->holds && page_list_has(&early->pages, pgno);
}

void speculation_offer_early(struct dfile *f, compare_rows_fn compare, void *ctx)
{
    struct early_answer *early = &f->speculation.early;

    early->compare = compare;
    early->ctx = ctx;
    early->holds = false;
}

bool speculation_pin_committed(struct dfile *f)
{
    struct snap *committed = &f->speculation.early.committed;

    if (committed->seq == 0) {
        struct err e;

        f->has_slot[1] = f->has_slot[1] || store_slot_take(f->store, &f->slot[1], &e) == DUST_OK;
        if (!f->has_slot[1] || !store_slot_is(f->store, f->slot[1], store_owner(f->store))) {
            return false;
        }
        store_pin(f->store, f->slot[1], committed);
    }

    /* As in is_committed, the mark of an abort is looked at last. */
    return store_state(f->store) == STORE_LIVE && committed->seq <= f->snap.seq && !store_snap_void(f->store, &f->snap);
}

void speculation_unpin_committed(struct dfile *f)
{
    struct snap *committed = &f->speculation.early.committed;

    if (committed->seq != 0) {
        store_unpin(f->store, committed);
    }
}

static bool may_answer_early(struct dfile *f)
{
    struct early_answer *early = &f->speculation.early;
    compare_rows_fn compare = early->compare;

    if (compare != NULL && !is_committed(f, f->speculation.read_seq)) {
        early->compare = NULL;
        early->holds = compare(early->ctx, f);
    }
    return early->holds;
}

/* Holds a read back until the data that it could show the application is committed, and confirmed if the consistency
 * asks for that. */
int speculation_wait(struct dfile *f, bool whole_snapshot)
{
    struct speculation *s = &f->speculation;
    int rv;

    /* Nothing has to wait while what is read cannot reach the application as rows, or the option allows that. */
    if (BUG(ROW) || f->upgrade.is_comparing ||
        (write_is_active(f->write_state) && (s->in_write || f->options.speculative_reads))) {
        return DUST_OK;
    }
    if (is_unconfirmed(f) && (rv = confirm(f)) != DUST_OK) {
        return rv;
    }
    if (whole_snapshot && (f->snap.seq == 0 || f->snap_ahead)) {
        return file_wait_to_show(f);
    }
    if (!is_speculative(f) || s->read_seq == 0 || may_answer_early(f)) {
        return DUST_OK;
    }
    rv = wait_for_what_was_read(f);
    if (rv == DUST_OK) {
        s->read_seq = 0;
        speculation_unpin_committed(f);
    }
    return rv;
}

/* After an error of dust's, the statement says nothing about the data. */
static bool answer_must_wait(const struct dfile *f)
{
    return !BUG(ANSWER) && !f->has_failed && !f->options.speculative_reads && speculation_may_wait(f);
}

void speculation_confirm_answer(struct dfile *f)
{
    struct speculation *s = &f->speculation;
    INTERRUPTIBLE(f);

    if (!answer_must_wait(f) || !is_unconfirmed(f)) {
        return;
    }
    if (confirmation_covers_snapshot(f)) {
        s->is_unconfirmed = false;
    } else if (file_is_newest(f)) {
        s->is_unconfirmed = false;
        speculation_note(f, f->snap.seq); /* that confirmation holds only if the whole snapshot commits */
    } else {
        file_refuse(f, DUST_VOID,
            "the statement was interrupted: no majority has confirmed that the data which it read is current. Retry "
            "it");
        s->has_false_answer = true;
    }
}

void speculation_await_answer(struct dfile *f)
{
    struct speculation *s = &f->speculation;

    if (answer_must_wait(f) && !s->has_false_answer) {
        s->in_write = false;
        s->has_false_answer = speculation_wait(f, false) != DUST_OK;
    }
}

void speculation_begin_query(struct dfile *f)
{
    f->speculation.in_write = false;
    f->speculation.had_query = true;
}

void speculation_begin_write(struct dfile *f)
{
    struct speculation *s = &f->speculation;
    bool may_matter = s->had_query && is_speculative(f);

    /* An unfinished query would find the write's pages in the cache, so the write stays guarded while there is one. */
    if (may_matter) {
        s->had_query = statements_query_is_running(f->lib, f->conn);
    }
    s->in_write = !(may_matter && s->had_query);
}

void speculation_end_write(struct dfile *f)
{
    f->speculation.in_write = false;
}
