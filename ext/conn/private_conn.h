/* private_conn - a read-only connection of dust's own, which runs a program's query on two snapshots (early_rows.h).
 *
 * A process has one for each database and copy of SQLite, from its first use until the last connection that has used it closes.
 * It keeps its schema and its newest statements.
 *
 * Invariants
 *   - One thread at a time uses it. As a rule that is the holder of the write lock.
 *   - Every run reads all its pages from the snapshot that it is given, and none from an earlier run.
 *
 * Failure cases, in each of which the comparison says no
 *   - Another thread is using it: one of the two has lost the write lock.
 *   - It cannot be opened, or cannot prepare the query.
 *   - The query takes too many steps or pages, needs a temporary file, or fails.
 * A forked child forgets its parent's private connections, which may have been in use. */
#ifndef DUST_EXT_CONN_PRIVATE_CONN_H
#define DUST_EXT_CONN_PRIVATE_CONN_H

#include "ext/conn/rerun.h"
#include "vfs/file/file.h"

struct private_conn;

/* Takes a reference to that of the file's database. NULL without memory. */
struct private_conn *private_conn_get(const struct dfile *f);

/* Gives it back, while the file is still open. NULL is allowed. */
void private_conn_put(struct private_conn *p);

/* Does the query give the same rows on the file's committed version as on its snapshot, by the program whose hash is `listing`?
 * If so, `query` has those rows, and speculation.early.pages has the pages that it has read from the snapshot. */
bool private_conn_compare(struct private_conn *p, struct dfile *f, struct rerun *query, uint64_t listing);

void private_conns_forked(void);

#endif
