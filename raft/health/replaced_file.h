/* replaced_file - detects that a closed database file was overwritten, so that it is not mistaken for a corrupt one.
 * Any thread may call these functions. */
#ifndef DUST_RAFT_HEALTH_REPLACED_FILE_H
#define DUST_RAFT_HEALTH_REPLACED_FILE_H

#include <stdbool.h>

#include "vfs/db/database.h"
#include "vfs/disk/unmark.h"

/* Reads the header into *file. Is it neither the checkpointed version, nor the one that a running checkpoint writes, nor the
 * head? */
bool replaced_file_has_other_version(struct database *db, struct file_facts *file);

/* Is another version, or a backup of this one, at the path? For the host process. The answer is certain only under fold_mutex. */
bool replaced_file_is_found(struct database *db);

#endif
