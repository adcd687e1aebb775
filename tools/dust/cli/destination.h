/* destination - keeps root from writing through a link of another user's, who could otherwise have it create files anywhere.
 *
 * The path is walked one name at a time, and such a link is refused. That user may still swap a directory afterwards, and SQLite works
 * by paths. So for a copy, the kernel is told to create files only below the directory that is held open, the source's member, and
 * the temporary directory (Landlock). Linux before 5.19 cannot do that, and has only the check.
 *
 * Main thread only. */
#ifndef DUST_TOOLS_DUST_DESTINATION_H
#define DUST_TOOLS_DUST_DESTINATION_H

#include "tools/dust/cli/command.h"
#include "tools/dust/common/member_path.h"

/* Returns the argument that names a new copy or key, or NULL. */
char **destination_argument(struct request *r);

/* Does this for each path that the command is to create. A copy's destination may be replaced by its real path. Returns an exit code. */
int destinations_secure(struct request *r);

/* Only the check, for a database or a directory that is no member yet. */
int destination_check_new_member(const char *path);

/* As real_path, for a path at or below the destination. It does not follow a link that has appeared since the check. */
const char *destination_real_path(const char *path, char out[REAL_PATH_SIZE]);

#endif
