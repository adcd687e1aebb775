/* users - does any process on this machine have a connection to a member?
 *
 * A process holds two read locks from its first connection to its last: one on the data directory, and one on a byte of
 * app.db that SQLite does not use. There are two because a program can delete or rename either file by itself. They are
 * open file description locks, so they conflict with nothing, and end with the process.
 *
 *   unused ──users_add──▶ used ──users_remove of the last connection──▶ unused
 *
 * A bystander is a connection that dust keeps for itself, beside a program. A process that has only those locks just the first
 * byte of the directory, so that the program's last close can be told.
 *
 * Invariant: the locks are held exactly while `connections` is not 0.
 *
 * Failure cases
 *   - A lock cannot be taken, or a process runs a release without these locks: that process is not seen. The others
 *     then checkpoint more often than they have to.
 *   - A lock cannot be tested: the member counts as used, so that nothing is moved or rewritten.
 *   - Two processes close their last connections at once: each unlocks before it tests, so at least one is the last.
 *   - The process forks: the child closes its copies of the descriptors.
 *
 * Any thread. */
#ifndef DUST_VFS_DB_USERS_H
#define DUST_VFS_DB_USERS_H

#include <pthread.h>
#include <sqlite3.h>
#include <stdbool.h>

#include "vfs/disk/applock.h"

struct users {
    pthread_mutex_t mutex;
    unsigned connections; /* in this process */
    unsigned bystanders;  /* among them */
    int dir_fd;           /* -1 until users_open or the first connection */
    struct applock file;
};

void users_init(struct users *u);

/* Opens the data directory ahead of the first connection, for users_are_none. */
void users_open(struct users *u, const char *dir);

/* Is it certain that no process has a connection? It also works once the data directory has been deleted. */
bool users_are_none(struct users *u);

/* Has the file been deleted that this process's connections had at this path? */
bool users_file_is_deleted(struct users *u, const char *path);

/* Close the descriptors. There must be no connection. Harmless when called again. */
void users_close(struct users *u);

/* In a forked child. */
void users_forked(struct users *u);

/* A connection has been opened to the member with this database and data directory. */
void users_add(struct users *u, const sqlite3_vfs *base, const char *path, const char *dir);

/* One of the connections becomes a bystander. */
void users_stand_by(struct users *u);

/* A connection is closing. Returns true if it was the last one on this machine, or the last that is no bystander. */
bool users_remove(struct users *u, bool is_bystander);

/* Is there a connection to the member whose data directory is open as dir_fd? That has to be a descriptor of the
 * caller's own, so connections of this process count too. */
bool users_of_directory(int dir_fd);

/* Does any process have a connection to the member at this path? */
bool users_of_member(const char *path);

#endif
