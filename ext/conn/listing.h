/* listing - judges a query by the program that SQLite compiles for it, which EXPLAIN lists.
 *
 * A query is *plain* if it uses only the main database, no virtual table, and no function but count, min, max, sum, total and avg.
 * Its rows then depend only on its parameters and on the pages, and running it has no effect.
 *
 * Used under the connection's mutex. */
#ifndef DUST_EXT_CONN_LISTING_H
#define DUST_EXT_CONN_LISTING_H

#include <stdint.h>

#include "vfs/file/lib.h"

/* Returns the EXPLAIN statement for this text, or NULL. SQLite may compile another program once parameters are bound to it. */
sqlite3_stmt *listing_prepare(struct sqlite_lib *lib, sqlite3 *db, const char *sql);

/* Runs and finalizes that statement, which may be NULL. Returns a hash of the program, which is the same on every connection, or
 * 0 if the query is not plain. */
uint64_t listing_hash(struct sqlite_lib *lib, sqlite3_stmt *listing);

#endif
