/* statements - which statements of a connection have begun and are not finished or reset.
 *
 * These functions look at every prepared statement. Call them only from the thread that is using the connection. */
#ifndef DUST_VFS_FILE_STATEMENTS_H
#define DUST_VFS_FILE_STATEMENTS_H

#include <stdbool.h>

#include "vfs/file/lib.h"
#include "vfs/file/sqltext.h"

bool statements_any_is_running(const struct sqlite_lib *lib, sqlite3 *conn);
unsigned statements_count_running(const struct sqlite_lib *lib, sqlite3 *conn);

/* As statements_any_is_running, without open BLOBs, which are statements without SQL text. */
bool statements_sql_is_running(const struct sqlite_lib *lib, sqlite3 *conn);

/* A query returns rows and writes nothing. */
bool statements_query_is_running(const struct sqlite_lib *lib, sqlite3 *conn);

/* A statement that may write, or a BLOB that is open for writing. */
bool statements_write_is_running(const struct sqlite_lib *lib, sqlite3 *conn);

/* One that may write, and has SQL text; NULL if there is none. */
sqlite3_stmt *statements_running_write(const struct sqlite_lib *lib, sqlite3 *conn);

/* Call it at a commit. Only SQLite's backup API commits while no statement is running, and it replaces the whole
 * database. Such a transaction has no SQL, so it gets a comment that says what it was. `conn` can be NULL. */
void statements_note_restore(const struct sqlite_lib *lib, sqlite3 *conn, struct sqltext *text);

#endif
