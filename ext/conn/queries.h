/* queries - what the statement hook does to keep uncommitted data out of a query's rows.
 *
 * vfs/file/speculation.h has the rules. This file tells the connection's files which kind of statement is running. A
 * wait that fails interrupts the statement.
 *
 * If the schema has changed since the statement was prepared, SQLite prepares it again, which clears the interrupt, and
 * runs it without telling the hook. The uncommitted data may be in SQLite's cache or in a temporary table by then. So
 * in that case the transaction is rolled back, and the second run is refused (lost_transaction.h). */
#ifndef DUST_EXT_CONN_QUERIES_H
#define DUST_EXT_CONN_QUERIES_H

#include "ext/conn/conn.h"

/* A statement begins whose rows no commit on the member would confirm. */
void queries_begin(struct conn *c, sqlite3_stmt *stmt, const char *sql);

/* A statement begins inside another one: for a virtual table, or from a SQL function. `sql` is the trace's text. */
void queries_begin_nested(struct conn *c, sqlite3_stmt *stmt, const char *sql);

/* A statement begins that returns no rows, or only those of RETURNING. */
void queries_begin_write(struct conn *c, sqlite3_stmt *stmt, const char *sql);

/* Any statement stands on a row. One with RETURNING has made all its changes by then, and what is read from now on may be
 * read by the program, through a BLOB handle. */
void queries_row(struct conn *c, const sqlite3_stmt *stmt);

/* Any statement has ended. */
void queries_end(struct conn *c, sqlite3_stmt *stmt);

#endif
