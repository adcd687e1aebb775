/* upgrade - moves a transaction that has only read from its snapshot to the head, so that it can write.
 * ext/conn/auto_mode.c decides when; this is the file's part.
 *
 * While SQLite reads, it keeps page 1 and the file's size where a VFS cannot refresh them. So the statement hook ends
 * SQLite's transaction after each query and begins another, while the file keeps the snapshot. The file is *parked*.
 * SQLite's next lock resumes on whichever snapshot the file has then.
 *
 *   recording ──upgrade_park──▶ parked ──SQLite locks──▶ recording, on the same snapshot
 *   parked ──upgrade_try──▶ both snapshots are pinned ──upgrade_accept──▶ on the head, no longer recording
 *                                                     ──upgrade_cancel──▶ parked
 *   any ──upgrade_end──▶ as any other file
 *
 * Invariants
 *   - `pages` has every page that SQLite has used since the recording began, because its cache is emptied then and at
 *     each parking. Page 1 is left out, and is always compared.
 *   - The transaction moves only while it holds the write lock and has written nothing.
 *   - The version that was compared is the one that stays pinned.
 *   - While SQLite has a transaction open, the snapshot changes only by upgrade_accept.
 *   - Pages that SQLite has read from the old snapshot during the comparison are never in its cache when it writes.
 *
 * Failure cases
 *   - Too many pages, no memory, or a page cache that cannot be emptied: the recording stops.
 *   - A page cannot be read: it counts as changed.
 *   - The host process has changed: the transaction does not move.
 *   - The process forks: in the child a parked transaction is refused, as any other open one (forked.h).
 *   - The program replaces the statement hook while the file is parked. Nothing then says where its transaction ends, so
 *     the next statement goes on only if the snapshot is still the newest. Otherwise it is refused, and so is
 *     every further one until one runs outside a transaction.
 *
 * Used by the connection's thread only. */
#ifndef DUST_VFS_FILE_UPGRADE_H
#define DUST_VFS_FILE_UPGRADE_H

#include <stdbool.h>
#include <stdint.h>

#include "vfs/file/lib.h"
#include "vfs/store/store.h"

struct dfile;

struct upgrade {
    uint32_t *pages; /* in the order in which they were read; freed with the file */
    uint32_t n_pages;
    uint32_t n_reads; /* of SQLite's pages other than its first */
    bool is_recording;
    bool saw_first_page;  /* since the cache was last emptied */
    bool keeps_snapshot;  /* when SQLite unlocks */
    bool is_parking;      /* the hook's own COMMIT is running */
    bool is_announced;    /* the hook has seen the statement begin that SQLite is executing */
    bool is_comparing;    /* the running queries show their rows to nobody */
    bool reads_old;       /* they read from `old`, except for SQLite's first page */
    bool locks_early;     /* the next read takes the write lock, as with transactions=immediate */
    bool is_refused;      /* what it had read may not be true on its snapshot: no table is read or written any more */
    bool was_unannounced; /* the reason for that is that the program has replaced the hook */
    bool is_lost;         /* the hook could not begin the transaction again; outlasts upgrade_end */
    bool has_asked_to_write; /* SQLite has, whatever the answer was */
    uint64_t unfinished;     /* the fingerprint of the running statements when the program last got control */
    struct snap old;         /* between upgrade_try and its outcome */
};

/* Before the transaction's first read. */
void upgrade_record(struct dfile *f);

/* SQLite has read from this page of the snapshot, for its own first page or for another. The sizes may differ. */
void upgrade_note(struct dfile *f, uint32_t pgno, bool is_first_page);

/* Runs `commit`, which ends SQLite's transaction. False: SQLite is still reading, because another statement is open. */
bool upgrade_park(struct dfile *f, void (*commit)(void *ctx), void *ctx);

bool upgrade_is_parked(const struct dfile *f);

/* The program gets control: a statement stands on a row, or `ended` has ended. One that reads no table, such as SELECT 1,
 * can stay unfinished while the file is parked. */
void upgrade_note_return(struct dfile *f, const sqlite3_stmt *ended);

/* Before a query. Drops SQLite's first page if a check of the schema has left it in the cache. */
void upgrade_drop_first_page(struct dfile *f);

/* For lock.c. SQLite gives up its lock: does the snapshot stay? */
bool upgrade_keeps_snapshot(struct dfile *f);

/* For lock.c. SQLite locks a parked file. It is no longer parked if its transaction has ended. */
void upgrade_resume(struct dfile *f);

/* For lock.c. SQLite asks for the write lock. Fails, with a SQLite code, if this mode cannot allow that. */
int upgrade_check_write(struct dfile *f);

/* A parked file has the write lock. Pins the head too. False, with nothing changed: the transaction cannot move there,
 * whatever it has read. */
bool upgrade_try(struct dfile *f);

/* Are pages[from] up to pages[to] the same in both snapshots? */
bool upgrade_pages_hold(struct dfile *f, uint32_t from, uint32_t to);

/* Can queries be run on the old snapshot? SQLite has the head's first page and size meanwhile. */
bool upgrade_can_read_old(const struct dfile *f);

/* Empties SQLite's cache, and has the queries that follow read the old snapshot or the head. */
void upgrade_compare_on(struct dfile *f, bool is_old);

/* For file.c, while `reads_old`. A SQLite code. */
int upgrade_read_old(struct dfile *f, uint32_t pgno, uint32_t offset, uint32_t n, void *buf);

/* Leaves the transaction on the head. Unless what it has read `holds` there, it is refused. */
void upgrade_accept(struct dfile *f, bool holds);
void upgrade_cancel(struct dfile *f);

/* Records why a transaction with `is_refused` fails. A SQLite code. */
int upgrade_refuse(struct dfile *f);
int upgrade_refuse_lost(struct dfile *f); /* the same for `is_lost` */

/* The transaction has ended, or the file is closing. */
void upgrade_end(struct dfile *f);

#endif
