/* database_owners - with --data, a database has the same owner and mode on every machine, as a file does.
 *
 * A member creates its copies with those of its first database, which may be root's while the program is another user. So the holder
 * keeps each database's in the store's table `database_owner`, and the others apply them. Version 0.5.0 ignores that table.
 *
 * Invariants
 *   - Only a member's regular file with one name is changed, and no link is followed.
 *   - Owners are changed only under root, and no set-user-ID or set-group-ID bit is set.
 *
 * Failure case: the change is not allowed. The database stays as it is. */
#ifndef DUST_TOOLS_SYNC_DATABASE_OWNERS_H
#define DUST_TOOLS_SYNC_DATABASE_OWNERS_H

#include "tools/sync/paths.h"

/* On the holder, for a path that is missing, or that paths_is_dusts. It may begin the cut's transaction. */
void database_owners_store(struct sync *s, const struct location *at);

/* On a standby, and on a new holder. */
void database_owners_apply(struct sync *s);

#endif
