/* schema - lets the commands that look after a member work whatever its schema is.
 *
 * SQLite reads the whole schema before any query, even one of dust_status, and fails if it cannot parse one definition.
 * A program with a newer SQLite can write such a definition on any member.
 *
 * The commands query temp.dust_status and so on: a user's table hides only the name in `main`. */
#ifndef DUST_TOOLS_DUST_SCHEMA_H
#define DUST_TOOLS_DUST_SCHEMA_H

#include <sqlite3.h>

/* From now on the connection leaves out the definitions that it cannot parse, so it must not run a user's SQL. */
void schema_ignore_errors(sqlite3 *db);

/* For such a connection: says on stderr if there is one. */
void schema_warn_of_errors(sqlite3 *db, const char *path);

#endif
