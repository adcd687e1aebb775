/* speculation - which reads of a write transaction must wait for an earlier transaction to commit.
 *
 * A writer's snapshot may include speculative versions: transactions that are not committed yet and can still abort.
 * Their data may go into the writer's own changes, because those abort with them. It must not reach the application as
 * the rows of a query.
 *
 * `read_seq` is the newest version that changed a page which SQLite has read from the snapshot. Everything in SQLite's
 * cache, and every change of the transaction, derives from versions up to that one. So a query waits for that version
 * twice: when it begins, for what earlier statements read, and after each page that it reads itself.
 *
 * States, while the snapshot is speculative:
 *
 *   guarded      A page is handed to SQLite only when `read_seq` is committed. This is the default, so it covers
 *                whatever the statement hook does not see, such as a statement that SQLite prepares again.
 *   unguarded    Pages are handed over at once. A write transaction is in this state while a statement runs that shows
 *                no rows but those of RETURNING, and always with the option speculative_reads.
 *
 * A guarded query need not wait if a committed version gives the same rows. ext/conn/early_rows.h decides that.
 *
 * A write that ends without a change waits then, because no commit will confirm its result (ext/conn/answers.h).
 *
 * A snapshot that is taken for a write may begin unconfirmed (confirmation.h). The first wait asks for the confirmation.
 *
 * Invariants:
 * - A new snapshot begins with no uncommitted page in SQLite's cache, because the cache of a speculative snapshot is
 *   discarded (file_unlock).
 * - A write is guarded if a query on the connection is unfinished. That query would otherwise find the write's pages in
 *   the cache, where dust does not see it read them.
 * - SQLite's page 1 does not count, although every transaction changes it. The schema's version is checked when it is
 *   read (file_header_agreed). A statement that can show its other fields waits for the whole snapshot.
 *
 * Failure cases:
 * - The version aborts: the read fails, and so does the commit.
 * - The late confirmation does not come, or finds a newer commit: the statement is interrupted.
 * - The version does not commit within `timeout`: the statement is interrupted.
 * - The host process exits while a client process waits: the next host knows versions only by id, and the client has
 *   the id of its snapshot alone. It waits for that.
 *
 * Used by the connection's thread only. */
#ifndef DUST_VFS_FILE_SPECULATION_H
#define DUST_VFS_FILE_SPECULATION_H

#include <stdbool.h>
#include <stdint.h>

#include "vfs/file/page_list.h"
#include "vfs/store/store.h"

struct dfile;

/* Does the running query give the same rows on `committed` as on the snapshot? If so, it has set `pages`. */
typedef bool (*compare_rows_fn)(void *ctx, struct dfile *f);

struct early_answer {
    compare_rows_fn compare; /* is called once, when the query is about to wait; NULL: it just waits */
    void *ctx;
    bool holds; /* the rows are the same, as long as the query reads only `pages` */
    struct page_list pages;
    struct snap
        committed; /* in slot 1. It stays the same until the transaction has waited, so that its answers agree. */
};

struct speculation {
    uint64_t read_seq; /* 0 if it is known to be committed */
    bool in_write;     /* the running statement needs no guard */
    bool had_query;    /* a query has begun, and may be unfinished */
    bool is_unconfirmed;
    bool is_turn_refused;  /* to the running statement, as when the disk is full */
    bool gives_answer;     /* the running statement's result depends on the data, if it changes nothing */
    bool has_false_answer; /* … and the wait for that data has failed */
    int lock_refusal;      /* the SQLite code for every new lock, while such a result is replaced; else SQLITE_OK */
    struct early_answer early;
};

/* Is the next snapshot one for a write, whose commit is checked against its parent? */
bool speculation_only_writes(const struct dfile *f);

/* False if speculation_wait has nothing to do for the snapshot that is held. */
bool speculation_may_wait(const struct dfile *f);

/* SQLite has read a page that version `seq` changed last. */
void speculation_note(struct dfile *f, uint64_t seq);

/* SQLite reads this page for the running statement. */
void speculation_note_page(struct dfile *f, uint32_t pgno);

/* Sets the comparison for the query that begins. NULL takes it back, and what it has found. */
void speculation_offer_early(struct dfile *f, compare_rows_fn compare, void *ctx);

/* Holds a committed version from which the snapshot descends, unless one is held. False: that cannot be done. */
bool speculation_pin_committed(struct dfile *f);

/* Call it before slot 1 is used for anything else, and when the transaction ends. */
void speculation_unpin_committed(struct dfile *f);

/* Unless the transaction is unguarded, waits until what it has read is committed, or its whole snapshot. Returns
 * DUST_OK, DUST_VOID or DUST_BUSY, and records the error. */
int speculation_wait(struct dfile *f, bool whole_snapshot);

/* The statement that gives an answer is being rolled back, and still has the write lock. Afterwards, the next writer's commit could
 * not be told from one that it has missed. So this gets the confirmation, or sets `has_false_answer`. */
void speculation_confirm_answer(struct dfile *f);

/* The statement that gives an answer has changed nothing. Waits as a query would, and sets `has_false_answer`. */
void speculation_await_answer(struct dfile *f);

/* For the statement hook. A query begins, and calls speculation_wait next. */
void speculation_begin_query(struct dfile *f);

/* A statement that is not a query begins, or ends. */
void speculation_begin_write(struct dfile *f);
void speculation_end_write(struct dfile *f);

#endif
