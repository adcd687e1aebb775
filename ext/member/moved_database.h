/* moved_database - follows a move of an added database that was made without dust, such as `mv` of its directory. When
 * the file is opened at its new path, the cluster renames the database. For SQL threads of the host process.
 *
 * Invariant: a copy renames nothing. The label has to be that of a database which still has the label's name in the
 * catalog, and nothing may be left under that name here.
 *
 * Failure cases
 *   - The member has noticed that the files are gone, and has fetched them again: the moved ones count as a copy.
 *   - There is no majority: the open fails, and the next one tries again. */
#ifndef DUST_EXT_MEMBER_MOVED_DATABASE_H
#define DUST_EXT_MEMBER_MOVED_DATABASE_H

#include "ext/member/registry.h"

/* `name` is the path below the root. DUST_OK also if nothing was moved there. */
int moved_database_follow(
    struct hosted *first, const char *name, const char *path, uint64_t token, uint32_t timeout_ms, struct err *e);

#endif
