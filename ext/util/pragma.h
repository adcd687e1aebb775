/* pragma - the PRAGMA statements that dust runs on a connection.
 *
 * `lib` is the copy of SQLite that `db` belongs to. Call these only from the thread that is using the connection. */
#ifndef DUST_EXT_PRAGMA_H
#define DUST_EXT_PRAGMA_H

#include "vfs/file/lib.h"

/* Runs `sql` and returns the first column of its first row as an integer. Returns 0 if it fails or returns no row. */
int pragma_int(struct sqlite_lib *lib, sqlite3 *db, const char *sql);

/* For a connection of dust's own: if its SQLite cannot parse a definition in the schema, it leaves that out from now on. */
int pragma_skip_unknown_definitions(struct sqlite_lib *lib, sqlite3 *db);

/* Writes page 1 of the main database if the database is empty. Otherwise it only reads the database, which makes the
 * connection release a lock that it has kept. Returns a SQLite result code; sqlite3_errmsg(db) has the message. */
int pragma_create_first_page(struct sqlite_lib *lib, sqlite3 *db);

/* Sets locking_mode=NORMAL for the database called `name`. In EXCLUSIVE mode SQLite's pager never asks for a lock
 * again, so the connection would get neither a newer read snapshot nor the write lock. Errors are ignored. */
void pragma_normal_locking(struct sqlite_lib *lib, sqlite3 *db, const char *name);

/* Makes an open transaction take its read snapshot of the database called `name`. Errors are ignored. */
void pragma_begin_read(struct sqlite_lib *lib, sqlite3 *db, const char *name);

/* Sets journal_mode=DELETE for the attached database called `name`. With journal_mode=OFF, SQLite cannot roll back a
 * statement that fails. Errors are ignored. */
void pragma_enable_journal(struct sqlite_lib *lib, sqlite3 *db, const char *name);

#endif
