/* layered - the commit point of a file that the program has opened through a VFS of its own, on top of dust's.
 *
 * Such a layer may hold writes back until it is told to flush or to unlock. FCNTL_SYNC comes before both, so here it only
 * announces the commit:
 *
 *   idle ──FCNTL_SYNC──▶ announced ──FCNTL_COMMIT_PHASETWO──▶ due ──xUnlock(SHARED): the commit point──▶ idle
 *     └────FCNTL_SYNC──▶ shared ──xSync: the commit point──▶ as any other file (file.h)
 *                           └──no xSync, FCNTL_COMMIT_PHASETWO──▶ due
 *
 * A commit is shared if another file of the transaction would be committed before this one's xUnlock, whose result SQLite
 * then ignores, or cannot act on.
 *
 * Invariant: SQLite gets an error unless everything that the layer has written is committed.
 *
 * Failure cases
 *   - The commit fails in xUnlock. SQLite has dropped its journal by then, so it is made to drop its cache instead.
 *   - The layer hides SQLite's file controls, so that a commit cannot be told from a failed rollback: xUnlock fails.
 *   - An attached file has inherited locking_mode=EXCLUSIVE, so that no xUnlock would come: the mode is reset.
 *   - A commit with a super-journal gets no xSync, so SQLite ignores its result: dust logs a warning.
 *   - The layer writes after it has passed on the xSync of a shared commit: the commit reports that it is incomplete.
 *
 * Under the mutex of the connection. */
#ifndef DUST_VFS_FILE_LAYERED_H
#define DUST_VFS_FILE_LAYERED_H

#include <stdbool.h>

#include "vfs/file/lib.h"

struct dfile;

/* A file control that a layer passes on like any that it does not know. Its argument, a struct dfile **, gets the file. */
#define LAYERED_FCNTL_FILE 0x64757374

struct layered {
    enum { LAYER_UNKNOWN, LAYER_NONE, LAYER_ABOVE } kind;
    enum { LAYERED_IDLE, LAYERED_ANNOUNCED, LAYERED_SHARED, LAYERED_DUE } commit;
    bool wrote_late; /* a write has come after the commit point */
};

/* The member's file of this schema, also under a layer. NULL: it is another kind of file. */
struct dfile *layered_file_of(struct sqlite_lib *lib, sqlite3 *conn, const char *schema);

/* FCNTL_SYNC. True: the commit has to wait for the layer. */
bool layered_announce(struct dfile *f, bool has_super_journal);

/* xSync. A SQLite code. */
int layered_sync(struct dfile *f);

/* FCNTL_COMMIT_PHASETWO. True: the commit has to wait for xUnlock. */
bool layered_postpone(struct dfile *f);

/* xUnlock, before the lock is lowered. A SQLite code. */
int layered_unlock(struct dfile *f, int level);

/* FCNTL_COMMIT_PHASETWO of a transaction that is committed: was it whole? A SQLite code. */
int layered_check_whole(struct dfile *f);

#endif
