/* database_status - with --data, a database has the same rights and modification time on every machine, as a file does.
 *
 * A member gives its copies the owner and mode of its first database, which may be root's while the program is another user. And a copy
 * that arrives whole gets the time of its arrival, although programs prune their backups by age. So the holder keeps both in the
 * store's table `database_status`, and the others apply them. It has the notes of vfs/paths/plain_notes.h too.
 *
 * Invariants
 *   - Only a member's regular file with one name is changed, and no link is followed.
 *   - A time is stored with the version that it belongs to, and only once that is a minute old. A younger one costs no commit.
 *   - Owners are changed only under root, and no set-user-ID or set-group-ID bit is set.
 *
 * Failure case: the rights cannot be set in full. They are narrowed (vfs/util/file_rights.h). Another user's database stays as it is. */
#ifndef DUST_TOOLS_FILE_REPLICATION_DATABASE_STATUS_H
#define DUST_TOOLS_FILE_REPLICATION_DATABASE_STATUS_H

#include "tools/dust/run/files/paths.h"

/* On the holder, for a path that is missing, or that paths_is_dusts. It may begin the cut's transaction. */
void database_status_store(struct sync *s, const struct location *at);

/* On the holder, between cuts. It looks at the databases every minute, and after a change of one's status. */
void database_status_store_times(struct sync *s);

/* Gives the databases their stored status. It runs on a waiting member, and on a new holder. */
void database_status_apply(struct sync *s);

/* The same for the latest changes only. It is cheap enough for each pass of a waiting member. */
void database_status_apply_recent(struct sync *s);

#endif
