/* dust: SQLite, replicated. This header is for C programs that link against libdust. Other programs load dust as a
 * SQLite extension (see README.md).
 *
 * dust_register() enables dust on every connection that this process opens from now on, in the SQLite library that the
 * program is linked with. A database that is a member of a cluster is opened through dust; any other database is opened
 * as usual. Unlike sqlite3_auto_extension((void (*)(void))sqlite3_dust_init), the call also registers the VFS at once.
 *
 * Call it before the first sqlite3_open, from any thread. Calling it again is harmless. It returns SQLITE_OK on
 * success, SQLITE_NOMEM if memory runs out, or SQLITE_ERROR if the process has no SQLite library that exports its
 * functions. */
#ifndef DUST_H
#define DUST_H

#ifdef __cplusplus
extern "C" {
#endif

struct sqlite3;
struct sqlite3_api_routines;

int dust_register(void);

/* The entry point that SQLite calls when it loads the extension. */
int sqlite3_dust_init(struct sqlite3 *db, char **error, const struct sqlite3_api_routines *api);

#ifdef __cplusplus
}
#endif

#endif
