/* database_name - the name of an added database: its path below the member's root directory.
 *
 * Names arrive over the network and become paths, so each is checked before it is used. Pure functions; any thread. */
#ifndef DUST_RAFT_IDENTITY_DATABASE_NAME_H
#define DUST_RAFT_IDENTITY_DATABASE_NAME_H

#include <stddef.h>
#include <string.h>

#include "vfs/paths/path_kind.h"
#include "vfs/paths/patterns.h"
#include "vfs/util/err.h"

#define DATABASE_NAME_MAX 200 /* bytes, without the NUL */
#define DATABASE_DEPTH_MAX 8  /* parts of a name, the file's own included */
#define DATABASES_MAX 10000   /* in one cluster */

/* The first database of a member that was started on a directory. It holds no tables, and is not listed. */
#define DIRECTORY_MEMBER ".member"
#define OLDER_COPY_TEXT "it is an older copy, or from another cluster" /* why a file does not fit its log */

static inline bool is_directory_member(const char *path)
{
    return strcmp(patterns_file_name(path), DIRECTORY_MEMBER) == 0;
}

/* May a file have this path below the root? DUST_MISUSE or DUST_TOOBIG, with the reason. `e` may be NULL. */
int database_name_check_path(const char *name, size_t len, struct err *e);

/* The same, and its file is not named like one that dust or SQLite may have to create beside another database. */
int database_name_check(const char *name, size_t len, struct err *e);

/* Has any part of the name a suffix of dust's or SQLite's? No wildcard stands for such a file. */
bool database_name_has_suffix(const char *name, size_t len);

#endif
