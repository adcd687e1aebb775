/* ownership - the data directory and its files take their owner, group, mode and access control list from the database file.
 *
 * Whoever may read app.db may read the data directory, and whoever may write app.db may write it. The cluster key, the
 * socket and the change feed are only for those who may write app.db. So is the log once it has other databases, which may be
 * more private. The owner always keeps access, so that a running member survives
 * `chmod a-w app.db`.
 *
 * Everything is created private (0600 or 0700) and opened up afterwards, so a failure or a crash in between gives too
 * little access and never too much. Failures are therefore ignored, and the next ownership_follow tries again.
 *
 *   The process may not set the owner or the group   An access control list names app.db's owner and group instead.
 *   The file system has no such lists either         The file's own group gets no more than everyone else does.
 *   The file belongs to another user                 It stays as it is until that user or root uses the member.
 *   The name is a symbolic link or has hard links    It stays as it is: root must not give away a file elsewhere.
 *   app.db does not exist yet                        Everything stays private until ownership_follow.
 *   The member's file is a placeholder               placeholder_model takes the place of app.db.
 *
 * No function here opens a file for reading or writing, so the process keeps its POSIX locks. All preserve errno. Any
 * thread; two processes that act at once arrive at the same result. */
#ifndef DUST_VFS_OWNERSHIP_H
#define DUST_VFS_OWNERSHIP_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/stat.h>
#include <sys/types.h>

/* The permissions of app.db and its data directory when they were last looked at. Zero: never. */
struct ownership {
    uint64_t fingerprint;
};

/* Call this after creating `path`: a data directory, or a file, socket or directory in one. Other paths are ignored. */
void ownership_inherit(const char *path);

/* Opens a file in a data directory as open() does, above descriptor 2. With O_CREAT, it calls ownership_inherit. */
int ownership_open(const char *path, int flags);

/* Gives the file that is open as `fd` the owner, group and mode of the file at `from`. */
void ownership_copy(const char *from, int fd);

/* The same for a copy that takes the database's place: it gets the very same mode and list, if it can have the owner and group. */
void ownership_copy_exactly(const char *from, int fd);

/* Under root, gives the new file or directory `to` the owner and group of `from`. It keeps a group that it has inherited. */
void ownership_give(const char *from, const char *to);

/* Has the member --data? Its store of files then carries the databases' rights. */
bool ownership_is_in_store(const char *first);

/* Is the path in the directory of a member with --data? A new database there stays private until it gets rights of its own, and not those of the first. */
bool ownership_is_per_database(const char *first, const char *path);

/* The rights that a new file at this path can have: by a default access control list, or else this umask. */
mode_t ownership_limit_new_file(const char *path, mode_t mask);

/* Gives a new database the mode with which SQLite creates a file there: by a default access control list, or else this umask. */
void ownership_apply_umask(const char *db_path, mode_t mask);

/* Gives a database the rights of a file that was renamed over it. */
void ownership_pass_on(const char *from, const char *db_path);

/* Applies to a database the chown that a program has made on its staging file. It does nothing unless the two had the
 * same owner before, because a user who owns only the staging file must not change the database's group. */
void ownership_repeat_chown(const struct stat *before, const struct stat *after, const char *db_path);

/* This process's, without changing it for a moment as umask() does. */
mode_t ownership_own_umask(void);

/* Lets this process open its own read-only file for writing, until it passes the result to ownership_end_loan. */
int ownership_lend_write(const char *path);
void ownership_end_loan(int loan);

/* Brings the whole data directory of the database at `db_path` up to date. */
void ownership_follow(const char *db_path);

/* The same, but only if the permissions differ from *seen, which is then updated. */
void ownership_follow_change(const char *db_path, struct ownership *seen);

/* The same, but only if the directory itself is out of date. This is cheap enough for every open. */
void ownership_follow_directory(const char *db_path);

#endif
