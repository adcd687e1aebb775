/* only_database - the database that `dust sql` uses for a directory of `dust run --data`. */
#ifndef DUST_TOOLS_DUST_ONLY_DATABASE_H
#define DUST_TOOLS_DUST_ONLY_DATABASE_H

#include "raft/identity/database_name.h"
#include "tools/dust/cli/command.h"
#include "tools/dust/common/member_path.h"
#include "vfs/paths/sync_names.h"

#define IS_STORE "('/' || name) GLOB '*/" FILE_STORE_PREFIX "?*" FILE_STORE_SUFFIX "'"
#define PROGRAMS_DATABASES                                                                                             \
    "FROM temp.dust_databases WHERE NOT " IS_STORE " AND ('/' || name) NOT GLOB '*/" DIRECTORY_MEMBER "'"

/* Points *path to the program's only database, which is copied to `room`. With several, SQL that only reads is left to the member's
 * first database, which has dust's own tables. Any other path stays as it is. Returns an exit code. */
int only_database_choose(const struct request *r, bool only_reads, const char **path, char room[REAL_PATH_SIZE]);

#endif
