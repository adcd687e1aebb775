/* sqlite_api - the table of the copies of SQLite in this process that have loaded dust.
 *
 * A process can contain several copies of SQLite (see vfs/file/lib.h). Each is identified by the table of API routines
 * that it passes to the entry point. Entries are only added, and are never freed. */
#ifndef DUST_EXT_SQLITE_API_H
#define DUST_EXT_SQLITE_API_H

#include "vfs/file/lib.h"

#define LIBS_MAX 8 /* the most copies of SQLite in one process */

/* Returns the entry for the copy of SQLite that `api` belongs to, and adds one if there is none. For a new entry,
 * `init` is called with `api` and `number` already set, before any other thread can find the entry. Calls of `init`
 * never overlap.
 *
 * Returns NULL if memory runs out, if the table is full, or if this copy of SQLite already has a VFS named "dust" from
 * another copy of libdust. Any thread. */
struct sqlite_lib *sqlite_api_find_or_add(const struct sqlite3_api_routines *api, void (*init)(struct sqlite_lib *lib));

/* Returns the entry with this number, or NULL if there is none. The SQL functions that are registered in a copy of
 * SQLite find their entry this way. Takes no lock. */
struct sqlite_lib *sqlite_api_at(unsigned number);

/* Resets the table's mutex. Call it in a forked child before any other function of this file. */
void sqlite_api_forked(void);

/* Logs "dust: " and a line, however long (vfs/util/log_pieces.h), with one of SQLite's codes. Any thread. */
void sqlite_api_logf(const struct sqlite_lib *lib, int rc, const char *fmt, ...) __attribute__((format(printf, 3, 4)));

/* A `report.log` callback: passes a line to sqlite3_log() of the copy of SQLite that `ctx` (a struct sqlite_lib) names.
 * `code` is one of dust's codes. The library logs only to the application's SQLite log. */
void sqlite_api_log(void *ctx, int code, const char *text);

#endif
