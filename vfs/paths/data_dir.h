/* data_dir - the paths of a database's data directory, app.db-dust, and of the files in it. ext/member/README.md lists
 * those. Any thread. */
#ifndef DUST_VFS_UTIL_DATA_DIR_H
#define DUST_VFS_UTIL_DATA_DIR_H

#include "vfs/util/path.h"

#include <stdbool.h>

#define DATA_SUFFIX "-dust"
#define DATA_MEMBER "member"
#define DATA_HOST "host"
#define DATA_LOG "raft"
#define DATA_LABEL "database"
#define DATA_OTHERS "databases"
#define DATA_INCOMING "incoming"
#define DATA_LOCAL_FILES "local-files"
#define DATA_PLAIN_FILES "plain-files" /* version 0.8.0 writes it */
#define DATA_REFUSALS "refusals"
#define DATA_UNUSED "unused" /* only version 0.3.0 writes it */
#define DATA_PLACEHOLDER "placeholder"
#define DATA_PAGES "pages"
#define DATA_PROBE "probe"
#define DATA_ROLLBACK_MODE "rollback-mode"
#define DATA_ORIGINAL_HEADER "original-header"
#define DATA_SHAPE "shape"
#define DATA_SOCKET "socket"
#define DATA_STARTED "started" /* the names of the start records begin with it too */
#define DATA_SUMS "sums"
#define DATA_DELETED "deleted"               /* the program has deleted this first database, which is empty */
#define DATA_FOLDER_DELETED "folder-deleted" /* … or the directory that it is in */
#define DATA_WRITES "writes"
#define DATA_LAST_STOP "last-stop"
#define DATA_SPENT_LOG "spent-log"
#define DATA_SEEN_LOGS "seen-logs"
#define DATA_RIGHTS "rights"
#define DATA_VACATED "vacated"
#define DATA_LATE_ARRIVALS "late-arrivals"

/* These return `out`, which is cut if it is too small: see path_check. */
const char *data_dir(char *out, size_t size, const char *database);
const char *data_file(char *out, size_t size, const char *database, const char *fmt, ...)
    __attribute__((format(printf, 4, 5)));
const char *data_in(char *out, size_t size, const char *dir, const char *name);

/* The three above, in a buffer on the stack, which lasts until the end of the block. */
#define DATA_PATH_SIZE (PATH_SIZE + 32)
#define DATA_DIR(database) data_dir((char[DATA_PATH_SIZE]){0}, DATA_PATH_SIZE, database)
#define DATA_FILE(database, name) data_file((char[DATA_PATH_SIZE]){0}, DATA_PATH_SIZE, database, "%s", name)
#define DATA_IN(dir, name) data_in((char[DATA_PATH_SIZE]){0}, DATA_PATH_SIZE, dir, name)

#endif
