/* private_cache - gives every connection to a member a cache of its own, also when it asks for SQLite's shared cache.
 *
 * A member's file belongs to one connection: it has that connection's statement hook and transaction. A VFS is not told
 * that a cache is to be shared. But SQLite then asks for the file's full path twice: first to look for a cache under
 * that name, and, if there is none, again to name the new one. dust answers with different spellings of one path:
 *
 *   "/a/app.db"     to look for a cache, and for any connection that shares none
 *   "//a/app.db"    to name a cache that could be shared, so that it is never found
 *   "///a/app.db"   to look for a cache with cache=shared in the URI. That also misses the cache of a connection that
 *                   had the file open before it became a member.
 *
 * If two connections get one cache all the same, both are refused (file_connection). Any thread. */
#ifndef DUST_VFS_FILE_PRIVATE_CACHE_H
#define DUST_VFS_FILE_PRIVATE_CACHE_H

#include "vfs/file/lib.h"
#include "vfs/util/err.h"

/* For xFullPathname: `path`, in a buffer of `size` bytes, is the underlying VFS's answer for `name`. Respells it. */
void private_cache_respell(struct sqlite_lib *lib, const char *name, char *path, int size);

/* For xOpen, and for a connection that has been opened without it: the next question is about another open. */
void private_cache_opening(void);

/* The usual spelling of a name that SQLite has given to the VFS. It keeps its URI parameters. NULL stays NULL. */
const char *private_cache_path(const char *name);

/* The same for the connection's main database. */
const char *private_cache_main_path(struct sqlite_lib *lib, sqlite3 *db);

/* Before dust takes over the main file of an open connection. DUST_MISUSE: another connection shares its cache. */
int private_cache_check(struct sqlite_lib *lib, sqlite3 *db, struct err *e);

#endif
