/* statements - which statements of a connection have begun and are not finished or reset.
 *
 * These functions look at every prepared statement. Call them only from the thread that is using the connection. */
#ifndef DUST_VFS_FILE_STATEMENTS_H
#define DUST_VFS_FILE_STATEMENTS_H

#include <stdbool.h>

#include "vfs/file/lib.h"

bool statements_any_is_running(const struct sqlite_lib *lib, sqlite3 *conn);

/* A query returns rows and writes nothing. */
bool statements_query_is_running(const struct sqlite_lib *lib, sqlite3 *conn);

/* One that may write, and has SQL text; NULL if there is none. */
sqlite3_stmt *statements_running_write(const struct sqlite_lib *lib, sqlite3 *conn);

#endif
