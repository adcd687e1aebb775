/* listing - judges a query by the program that SQLite compiles for it, which EXPLAIN lists.
 *
 * A query is *plain* if it uses only the main database, no virtual table, and no function but count, min, max, sum, total and avg.
 * Its rows then depend only on its parameters and on the pages, and running it has no effect.
 *
 * A listing shows collations and aggregates only by name, and a program can redefine even the built-in ones. A plain query is
 * *portable*, and means the same on another connection, if it compares only by BINARY and its aggregates are still SQLite's own.
 *
 * Used under the connection's mutex. */
#ifndef DUST_EXT_CONN_LISTING_H
#define DUST_EXT_CONN_LISTING_H

#include <stdbool.h>
#include <stdint.h>

#include "vfs/file/lib.h"

/* Returns the EXPLAIN statement for this text, or NULL. SQLite may compile another program once parameters are bound to it. */
sqlite3_stmt *listing_prepare(struct sqlite_lib *lib, sqlite3 *db, const char *sql);

/* These run and finalize that statement, which may be NULL. The second returns a hash of the program, or 0 if the query is not
 * portable. */
bool listing_is_plain(struct sqlite_lib *lib, sqlite3_stmt *listing);
uint64_t listing_portable_hash(struct sqlite_lib *lib, sqlite3_stmt *listing);

#endif
