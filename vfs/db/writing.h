/* writing - checkpoint.h for a member's file, under the name that it has now (vfs/util/placeholder.h). Blocking; with
 * fold_mutex. Each returns what the function of checkpoint.h does, or what placeholder_hold does. */
#ifndef DUST_VFS_DB_WRITING_H
#define DUST_VFS_DB_WRITING_H

#include "vfs/db/database.h"

/* Opens the descriptor for the lock early, because the program may later have used up its descriptors. */
void writing_prepare(struct database *db);

/* checkpoint_fold. A placeholder gets its real name before it gets data, unless another file has that. The function sets
 * src->lock, unless `is_reserved` says that database_reserve has locked the file. */
int writing_fold(struct database *db, struct fold_source *src, bool is_reserved, struct err *e);

/* checkpoint_marker and checkpoint_settle. */
int writing_marker(struct database *db, struct fold_source *src, struct err *e);
int writing_settle(struct database *db, struct err *e);

/* Gives the file the time of the last commit, if the process is its owner or root. */
void writing_set_time(struct database *db);

#endif
