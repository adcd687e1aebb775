/* slow_writer - the host process's watch on a connection that holds the write lock while others wait.
 *
 *   holding ──others have waited for a second──▶ named in the log ──idle_timeout or lock_timeout──▶ lost, and logged
 *
 * The lock itself enforces the two limits (vfs/write/turn.c). A holder that has lost the lock cannot commit
 * (vfs/file/waiting.h). Each grant of the lock is named at most once, and its loss once. */
#ifndef DUST_VFS_DB_SLOW_WRITER_H
#define DUST_VFS_DB_SLOW_WRITER_H

#include <stdbool.h>

#include "vfs/db/database.h"

/* Call it on every tick of the event loop. `contested`: another member waits for the write lease. */
void slow_writer_tick(struct database *db, bool contested);

/* turn.lost; `ctx` is the database. */
void slow_writer_lost(void *ctx, bool was_idle);

#endif
