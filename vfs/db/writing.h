/* writing - checkpoint.h for a member's file, under the name that it has now (vfs/paths/placeholder.h). Blocking; with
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

/* writing_fold for a committed version. The file then has the time of the last commit, if the process is its owner or root. */
int writing_checkpoint(struct database *db, struct fold_source *src, uint32_t n_pages_before, struct err *e);

/* Before a committed version of this size becomes visible: gives the file its length, and another time. That is all that stat()
 * shows to a program without dust's library. It is called by the thread that applies commits, and without the fold mutex. */
void writing_note_commit(struct database *db, uint32_t n_pages);

#endif
