/* api_check - whether a copy of SQLite has the functions that dust calls.
 *
 * A build with an SQLITE_OMIT_ option has NULL entries in the table that it passes to extensions. With
 * SQLITE_OMIT_LOAD_EXTENSION it passes no table at all. dust works without sqlite3_trace_v2 and
 * sqlite3_table_column_metadata, and checks for those two where it calls them. */
#ifndef DUST_EXT_API_CHECK_H
#define DUST_EXT_API_CHECK_H

struct sqlite3_api_routines;

/* Returns SQLITE_OK, or SQLITE_ERROR with a message in *error. `api` may be NULL. */
int api_check(const struct sqlite3_api_routines *api, char **error);

#endif
