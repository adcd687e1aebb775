/* sync_names - the names of what `dust run --files` keeps on disk (tools/sync/README.md). */
#ifndef DUST_VFS_UTIL_SYNC_NAMES_H
#define DUST_VFS_UTIL_SYNC_NAMES_H

#include <stdbool.h>
#include <string.h>

#include "vfs/util/patterns.h"

/* The lock's name stands between these in that of the database which holds the files. */
#define FILE_STORE_PREFIX ".dust."
#define FILE_STORE_SUFFIX ".files"

#define SET_ASIDE_NAME ".set-aside-dust"
#define PARTIAL_NAME ".partial-dust" /* a file that is being written out */

/* In the data directory of the first database. */
#define SYNC_FILE_PREFIX "files-"
#define SYNC_MANIFEST_SUFFIX ".manifest"
#define DATA_SETTINGS SYNC_FILE_PREFIX "data.settings"  /* tools/run/data_record.h */
#define FLUSH_SOCKET SYNC_FILE_PREFIX "flush-%u.socket" /* the first is there from the first start with --files on */

static inline bool is_file_store(const char *path)
{
    const char *name = patterns_file_name(path);
    size_t n = strlen(name);

    return n > strlen(FILE_STORE_PREFIX FILE_STORE_SUFFIX) &&
           strncmp(name, FILE_STORE_PREFIX, strlen(FILE_STORE_PREFIX)) == 0 &&
           strcmp(name + n - strlen(FILE_STORE_SUFFIX), FILE_STORE_SUFFIX) == 0;
}

#endif
