/* early_rows - lets a query go on that has met an uncommitted page, if its rows are those of a committed version.
 *
 * When the query is about to wait (vfs/file/speculation.h), a private connection runs it twice: on a committed version, and on
 * the transaction's snapshot. If both runs give the same rows, it does not wait.
 *
 * Why that is sound
 *   1. The transaction has changed nothing, and no other statement is running. So the program's query sees only the snapshot.
 *   2. The private statement has the same parameters and the same program, by its listing, and that program is portable
 *      (listing.h). So both statements are the same function of the pages.
 *   3. The program therefore gets the rows of the private run on the snapshot, which equal a committed version's, byte for byte.
 *   4. The transaction still counts as having read uncommitted pages. Each later query is compared with the same committed
 *      version, or waits, so all its answers are true of one version.
 *   5. The program's connection gets the same pages as after a wait, and the commit is checked against its parent as always. A
 *      mistake here could show a row early, but could not store wrong data.
 *
 *   none ──a query begins──▶ offered ──it would wait, and the rows are equal──▶ early ──it ends──▶ none
 *                                    ──it would wait, and there is any doubt──▶ it waits
 *   offered, early ──another statement begins, or a BLOB is opened──▶ as any other query
 *
 * Invariant: when an early query has ended, none of its pages is in SQLite's cache. So what the hook does not see, such as a BLOB
 * handle, has to ask the file for them, and waits.
 *
 * Failure cases, in each of which the query waits
 *   - A parameter is a REAL, which SQLite shows only rounded, or the query is not portable, or has many rows (rerun.h).
 *   - The private connection has no answer (private_conn.h).
 *   - The host process has changed, or the snapshot has aborted.
 *   - This SQLite does not report the opening of a BLOB (probes.h).
 *   - The query reads a page, or gives a row, that the private run did not. If that wait fails, the row cannot be withheld, but
 *     the transaction is rolled back.
 *
 * Step 2 has one gap. SQLite shows a TEXT parameter only up to a NUL, and calls the results for such a text undefined. The last
 * case then holds back a row that an uncommitted transaction has added, but cannot notice one that it has deleted.
 *
 * Under the mutex of the connection. */
#ifndef DUST_EXT_CONN_EARLY_ROWS_H
#define DUST_EXT_CONN_EARLY_ROWS_H

#include "ext/conn/conn.h"

/* Any statement begins, also inside another one. Call it before anything that may wait. */
void early_rows_statement(struct conn *c, sqlite3_stmt *stmt);

/* A query of the program's begins, and has the write lock if it is to get it. */
void early_rows_offer(struct conn *c, sqlite3_stmt *stmt);

/* Any statement stands on a row; has ended. */
void early_rows_row(struct conn *c, sqlite3_stmt *stmt);
void early_rows_end(struct conn *c, sqlite3_stmt *stmt);

/* This file of the connection is closing. */
void early_rows_closing(struct conn *c, const struct dfile *f);

/* In a forked child. */
void early_rows_forked(struct conn *c);

#endif
