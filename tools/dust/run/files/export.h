/* export - writes out the files of a *saved store*: a plain copy of a store, from a backup, a restore or a recovery.
 *
 * Invariants
 *   - Nothing is written outside the destination. A directory that would lie outside it has `parent` in place of each `..`.
 *   - A file that is there with other content stays, and is named.
 *   - A stored file that has become a database (databases.h) is deleted from the store, with its companions. A stale WAL would
 *     corrupt the database.
 *
 * Failure case: the disk is full, or the process ends. The saved store is whole, and `dust run --files` writes the rest. */
#ifndef DUST_TOOLS_FILE_REPLICATION_EXPORT_H
#define DUST_TOOLS_FILE_REPLICATION_EXPORT_H

#include <stdbool.h>
#include <sys/stat.h>

#include "vfs/util/err.h"
#include "vfs/util/file_rights.h"

/* Makes a saved store fit for a new cluster, in which the ids of members and the tokens begin again. Returns dust's codes. */
int export_reset_store(const char *path, struct err *e);

/* The store lies below the directory `top`. Both paths are real ones. It prints what it has written. `is_database` says
 * whether a file that is there already is one of the saved databases. Returns an exit code. */
int export_files(const char *store, const char *top, bool (*is_database)(const char *path));

/* Writes only the entry with this key and what is below it. `top` is a new directory, and takes the place of the store's directory
 * with this name. Returns dust's codes. */
int export_key(const char *store, const char *name, const char *key, const char *top, struct err *e);

/* Has the saved store a file at this path? If it cannot be read, the answer is yes. */
bool export_has_file(const char *store, const char *path);

/* Finds the stored rights of this path. For the top of a replicated directory, or if the store has only the path's parent, the mode is 0,
 * and only the owner and the group count. Returns false if the store has neither. */
bool export_find_rights(const char *store, const char *path, struct file_rights *out);

/* Under root, puts the owner of `dir` in the place of the application's user in a saved store, because a user's number differs
 * between machines. A directory of root's changes nothing. Returns dust's codes. */
int export_adapt_owners(const char *path, const char *dir, struct err *e);

#endif
