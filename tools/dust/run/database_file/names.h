/* names - what a path is to dust, as far as the files tell. It opens no connection and no database file, so the libraries that
 * are loaded into the program have it too. Paths are absolute. `patterns` is DUST_DB, or NULL. Any thread. */
#ifndef DUST_TOOLS_DATABASE_FILE_NAMES_H
#define DUST_TOOLS_DATABASE_FILE_NAMES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "vfs/paths/path_kind.h"
#include "vfs/util/path.h"

/* Does the path have a data directory? The file itself may be missing. */
bool names_is_member(const char *path);

/* Is it a member's database, and there for the program? A placeholder and a deleted first database are not. */
bool names_is_database(const char *path);

/* Is it an added database whose file is missing? */
bool names_has_lost_file(const char *path);

/* Is it a first database that the program has deleted, and that has stayed empty? */
bool names_is_deleted(const char *path);

/* Deleting a file of dust's does nothing, so an archiver that got EEXIST for one would try for ever. It gets EPERM and this message.
 * The first function is a cheap test of an open, before its path is resolved. */
#define RESERVED_NAME "cannot create %s, because that name is dust's. Put back only the databases"
bool names_may_create_reserved(const char *path, int flags);
bool names_is_reserved(const char *path);

/* Is it the -journal or the -wal file of a member? */
bool names_is_journal(const char *path);

/* The length of the name without "-journal" or "-wal". */
size_t names_without_journal(const char *name);

/* Does this open look like SQLite creating a journal or a WAL? `path` may be NULL. */
bool names_creates_journal(const char *path, int flags);

/* Is a file at this path meant to be a database, because the patterns match it? */
bool names_is_wanted(const char *patterns, const char *path);

/* Does a database that is renamed to this path stay one? With --data, it may have any name below the directory. */
bool names_keeps_database(const char *patterns, const char *path);

/* May a member's database have a name that the patterns do not match? */
bool names_may_be_any(const char *patterns);

/* Is this an open by which SQLite begins to write to a plain file below the directory of --data? Its commits would not be
 * replicated, so it is refused. The message takes the length of the file's path, and the path. */
bool names_is_journal_of_plain_file(const char *path, int flags);
#define PLAIN_FILE_WRITTEN "SQLite may not write to %.*s, because dust cannot replicate that as a database. "
#define PLAIN_FILE_REMEDY                                                                                              \
    "It may be encrypted, or have a VFS that dust does not know. To keep it on one machine only, where a failover "    \
    "loses it, add --files-exclude 'NAME*'"

/* Is it the copy that dust keeps of a dropped database? Returns where its suffix begins, or NULL. */
const char *names_dropped_suffix(const char *patterns, const char *path);

/* Is it one of dust's own files, which the program is not shown? The first takes a file name, and makes no system call. */
bool names_may_be_hidden(const char *name);
bool names_is_hidden(const char *patterns, const char *path);

/* Has the directory nothing but hidden files? */
bool names_looks_empty(const char *patterns, const char *dir);

/* The same, if there is at least one. */
bool names_has_only_hidden(const char *patterns, const char *dir);

/* Is it the directory of this first database, which the program has removed? It exists again once something is in it. */
bool names_is_deleted_folder(const char *patterns, const char *member, const char *dir);

/* Is it a regular file, not a member's, that begins as a SQLite database does? This opens and closes it. */
bool names_is_plain_database(const char *path);

/* Does this rename move a database, replace one, or bring one under the patterns? */
bool names_rename_matters(const char *patterns, const char *from, const char *to);

/* Is `from` on the file system where `to` would be created? */
bool names_share_device(const char *from, const char *to);

uint64_t names_hash(const char *path);

/* `out` may be `path`. */
const char *names_directory_of(const char *path, char out[PATH_SIZE]);

/* Does a program of this name have to find dust's hidden files too? Its listing comes before any call that would show that.
 * `follows_owners`: dust sees its changes of owner, and passes them on (handover.h). */
bool names_is_permission_tool(const char *program, bool follows_owners);

#endif
