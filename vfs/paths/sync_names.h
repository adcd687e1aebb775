/* sync_names - the names of what `dust run --files` keeps on disk (tools/dust/run/files/README.md). */
#ifndef DUST_VFS_UTIL_SYNC_NAMES_H
#define DUST_VFS_UTIL_SYNC_NAMES_H

#include <inttypes.h>
#include <limits.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>

#include "vfs/paths/patterns.h"

/* The lock's name stands between these in that of the database which holds the files. */
#define FILE_PACK_PAGE_SIZE 16384 /* a pack has mostly large rows, and each page costs a write and a checksum */
#define FILE_STORE_PREFIX ".dust."
#define FILE_STORE_SUFFIX ".files"

#define SET_ASIDE_NAME ".set-aside-dust"
#define FORMER_CONTENT_DIR ".deleted-dust"
#define PARTIAL_NAME ".partial-dust" /* a file that is being written out */

/* In the data directory of the first database. */
#define SYNC_FILE_PREFIX "files-"
#define SYNC_MANIFEST_SUFFIX ".manifest"
#define DATA_SETTINGS SYNC_FILE_PREFIX "data.settings"  /* tools/dust/run/data_record.h */
#define FLUSH_SOCKET SYNC_FILE_PREFIX "flush-%u.socket" /* the first is there from the first start with --files on */

/* A pack (tools/dust/run/files/packs.h) is named like its store, with this sign and its id in hex after the lock's name. No lock's name has
 * the sign. */
#define FILE_PACK_SIGN "+"
#define FILE_PACK_ID_DIGITS 16

/* Does this directory have what was set aside or deleted? Nothing in it is a part of the data. */
static inline bool is_directory_of_copies(const char *path)
{
    const char *name = patterns_file_name(path);

    return strcmp(name, SET_ASIDE_NAME) == 0 || strcmp(name, FORMER_CONTENT_DIR) == 0;
}

/* See tools/dust/run/database_file/rename_intent.h. */
#define RENAME_INTENT_PREFIX ".dust.renaming."

static inline bool is_rename_intent(const char *path)
{
    return strncmp(patterns_file_name(path), RENAME_INTENT_PREFIX, strlen(RENAME_INTENT_PREFIX)) == 0;
}

/* The store, or one of its packs. */
static inline bool is_file_store(const char *path)
{
    const char *name = patterns_file_name(path);
    size_t n = strlen(name);

    return n > strlen(FILE_STORE_PREFIX FILE_STORE_SUFFIX) &&
           strncmp(name, FILE_STORE_PREFIX, strlen(FILE_STORE_PREFIX)) == 0 &&
           strcmp(name + n - strlen(FILE_STORE_SUFFIX), FILE_STORE_SUFFIX) == 0;
}

static inline bool is_file_pack(const char *path)
{
    return is_file_store(path) && strstr(patterns_file_name(path), FILE_PACK_SIGN) != NULL;
}

/* The part of the store that has the names of the files, and says where their bytes are. */
static inline bool is_file_index(const char *path)
{
    return is_file_store(path) && !is_file_pack(path);
}

/* `index` is a path or a database's name, and so is the result. Returns `out`. */
static inline const char *file_pack_path(const char *index, int64_t id, char out[PATH_MAX])
{
    snprintf(out, PATH_MAX, "%.*s" FILE_PACK_SIGN "%0*" PRIx64 FILE_STORE_SUFFIX,
        (int)(strlen(index) - strlen(FILE_STORE_SUFFIX)), index, FILE_PACK_ID_DIGITS, (uint64_t)id);
    return out;
}

#endif
