/* path - how long the paths of databases, and of the files beside them, can be.
 *
 * The library runs on the application's threads, whose stacks can be small, and an open has a dozen paths on the stack
 * at once. So its buffers have PATH_SIZE bytes, not PATH_MAX. That is enough: SQLite opens no database whose path has more
 * than 512 bytes. A path that may not have come through SQLite is checked with path_check, after which it fits together
 * with any name that dust appends. Any thread. */
#ifndef DUST_VFS_UTIL_PATH_H
#define DUST_VFS_UTIL_PATH_H

#include <stdbool.h>
#include <string.h>

#include "vfs/util/err.h"

#define PATH_SIZE 1024
#define DATABASE_PATH_MAX 768 /* bytes, without the NUL */

/* DUST_TOOBIG if a database cannot have this path. */
static inline int path_check(const char *path, struct err *e)
{
    if (strlen(path) > DATABASE_PATH_MAX) {
        return err_set(e, DUST_TOOBIG, "the path %s is too long for a database: choose a shorter one", path);
    }
    return DUST_OK;
}

/* As realpath. False if that fails, or if the result is too long. `out` may be `path`. */
bool path_resolve(const char *path, char out[PATH_SIZE]);

/* As rename(), but it fails with EEXIST if the name is taken. Without the file system's help, it can only look first. */
int path_move_to_free_name(const char *from, const char *to);

#endif
