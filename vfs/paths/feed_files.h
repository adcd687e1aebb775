/* feed_files - the files of the change feed (tools/dust/changes/) in a member's data directory. The library never uses them.
 * It keeps them private, leaves them plain, and removes them with the rest. */
#ifndef DUST_VFS_UTIL_FEED_FILES_H
#define DUST_VFS_UTIL_FEED_FILES_H

#include <stdbool.h>
#include <string.h>

#include "vfs/paths/data_dir.h"

#define FEED_FILE "changes" /* a SQLite database */
#define FEED_STATE_FILE FEED_FILE "-state"
#define FEED_DATABASE_FILES FEED_FILE, FEED_FILE "-wal", FEED_FILE "-shm", FEED_FILE "-journal"

static inline bool is_feed_database(const char *path)
{
    static const char end[] = DATA_SUFFIX "/" FEED_FILE;
    size_t n = strlen(path);

    return n >= sizeof end && strcmp(path + n - (sizeof end - 1), end) == 0;
}

#endif
