/* any_schema - lets dust carry a database whose schema its own SQLite cannot parse.
 *
 * SQLite reads the whole schema before nearly any statement, and fails at one definition that it does not understand. An application
 * with a newer SQLite can write such a definition on any member. */
#ifndef DUST_TOOLS_COMMON_ANY_SCHEMA_H
#define DUST_TOOLS_COMMON_ANY_SCHEMA_H

#include <sqlite3.h>
#include <stdbool.h>
#include <string.h>

#define OWN_SQLITE_ADVICE /* with sqlite3_libversion() */                                                              \
    "dust has SQLite %s, without the application's extensions. Run the application's own SQLite under `dust exec` "    \
    "instead"

/* From now on the connection leaves out the definitions that it cannot parse, so it must not run a user's SQL. */
static inline int schema_ignore_errors(sqlite3 *db)
{
    return sqlite3_db_config(db, SQLITE_DBCONFIG_WRITABLE_SCHEMA, 1, NULL);
}

/* Is this error of SQLite's about a definition that only the application's SQLite may understand? */
static inline bool schema_is_unknown_to(const char *error)
{
    return strstr(error, "malformed database schema") != NULL || strstr(error, "unknown function") != NULL ||
           strstr(error, "no such collation") != NULL || strstr(error, "no such module") != NULL;
}

#endif
