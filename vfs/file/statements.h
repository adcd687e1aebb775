/* statements - which statements of a connection have begun and are not finished or reset.
 *
 * These functions look at every prepared statement. Call them only from the thread that is using the connection. */
#ifndef DUST_VFS_FILE_STATEMENTS_H
#define DUST_VFS_FILE_STATEMENTS_H

#include <stdbool.h>
#include <stdint.h>

#include "vfs/file/lib.h"
#include "vfs/file/sqltext.h"

bool statements_any_is_running(const struct sqlite_lib *lib, sqlite3 *conn);
unsigned statements_count_running(const struct sqlite_lib *lib, sqlite3 *conn);

/* NULL if none is running, or several are. */
sqlite3_stmt *statements_only_running(const struct sqlite_lib *lib, sqlite3 *conn);

/* A number that stands for the present runs of the statements but `except`; 0 if none is running. It leaves out open
 * BLOBs, which are statements without SQL text. */
uint64_t statements_fingerprint(const struct sqlite_lib *lib, sqlite3 *conn, const sqlite3_stmt *except);

/* A query returns rows and writes nothing. */
bool statements_query_is_running(const struct sqlite_lib *lib, sqlite3 *conn);

/* A statement that may write, or a BLOB that is open for writing. */
bool statements_write_is_running(const struct sqlite_lib *lib, sqlite3 *conn);

bool statements_vacuum_is_running(const struct sqlite_lib *lib, sqlite3 *conn);

/* Is SQLite preparing a query, while no statement is running? */
bool statements_only_prepare_query(const struct sqlite_lib *lib, sqlite3 *conn);

/* Are the running statements queries outside a transaction, which name a table of dust's, and cannot show the first page? */
bool statements_may_only_show_status(const struct sqlite_lib *lib, sqlite3 *conn);

/* One that may write, and has SQL text; NULL if there is none. */
sqlite3_stmt *statements_running_write(const struct sqlite_lib *lib, sqlite3 *conn);

/* Call it at a commit. Only SQLite's backup API commits while no statement is running, and it replaces the whole
 * database. Such a transaction has no SQL, so it gets a comment that says what it was. `conn` can be NULL. */
void statements_note_restore(const struct sqlite_lib *lib, sqlite3 *conn, struct sqltext *text);

#endif
