/* database_parts - the files that SQLite keeps for a database, and how they are moved together. Any thread. */
#ifndef DUST_VFS_UTIL_DATABASE_PARTS_H
#define DUST_VFS_UTIL_DATABASE_PARTS_H

#include <errno.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

/* The suffixes of a database's file, which has none, and of its journal, its WAL and its index. */
#define DATABASE_PARTS 4U
static const char *const database_parts[DATABASE_PARTS] = {"", "-journal", "-wal", "-shm"};

enum parts_move {
    PARTS_TO_FREE_NAMES, /* the database first; a name that is taken fails with EEXIST */
    PARTS_REPLACING      /* the database last, so that a move that was interrupted can be repeated */
};

/* Renames the parts that exist. `from` and `to` are buffers of `size` bytes with the database's two paths, to which the
 * suffixes are appended. False, with errno: they then name the part that could not be moved. */
static inline bool database_parts_move(char *from, char *to, size_t size, enum parts_move how)
{
    size_t from_len = strlen(from), to_len = strlen(to);

    for (size_t i = 0; i < DATABASE_PARTS; i++) {
        const char *suffix = database_parts[(i + (how == PARTS_REPLACING)) % DATABASE_PARTS];

        snprintf(from + from_len, size - from_len, "%s", suffix);
        snprintf(to + to_len, size - to_len, "%s", suffix);
        if (how == PARTS_TO_FREE_NAMES && access(to, F_OK) == 0) {
            errno = EEXIST;
            return false;
        }
        if (rename(from, to) != 0 && errno != ENOENT) {
            return false;
        }
    }
    return true;
}

#endif
