/* fencing - keeps a program from committing once its named lock has gone to another (`dust run --lock`), and likewise
 * a connection (dust_lock()). A file can have the program's token and several of its connection's, and needs them all.
 *
 * A change of the locks is a transaction, and so makes a version. A file with a token commits only if the token is held in
 * the parent version, or in a later one. No clock is involved:
 *   - If the parent is older than the change, the parent check rejects the transaction on every member.
 *   - If it is not, this member has applied the change, and the token is gone from the page store.
 *
 * Failure cases
 *   - The parent is speculative, and may follow a change that is speculative too: the commit waits for the parent.
 *   - The member has the parent, but not yet the log that leads there, after a start or a snapshot transfer: the commit
 *     waits for the log, and fails as a conflict if that takes too long.
 *
 * Used by the connection's thread only. */
#ifndef DUST_VFS_FILE_FENCING_H
#define DUST_VFS_FILE_FENCING_H

#include <stdint.h>

#include "vfs/util/err.h"

/* TOKEN:PATH. `dust run` sets it for its program, and every file that is opened for that member then has the token. */
#define FENCING_VARIABLE "LIBDUST_FENCE"

struct dfile;

/* The program's token, or else the connection's first one, or 0. */
uint64_t fencing_first_token(const struct dfile *f);

/* The token in the environment for the database at this path, or 0. */
uint64_t fencing_token_for(const char *path);

/* Just before the commit point: waits for the files that programs on this machine have written (vfs/db/barrier.h). */
int fencing_await_files(struct dfile *f, struct err *e);

/* At the commit point. DUST_OK; DUST_REFUSED: the lock is lost; DUST_STALE: it cannot be told. */
int fencing_check(struct dfile *f, struct err *e);

#endif
