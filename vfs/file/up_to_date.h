/* up_to_date - brings the real file up to date for a program that has asked for a checkpoint, and may copy the file next.
 *
 * Connections through dust never hold a checkpoint back. A plain one does, for as long as it reads. The thread that uses
 * the file. */
#ifndef DUST_VFS_FILE_UP_TO_DATE_H
#define DUST_VFS_FILE_UP_TO_DATE_H

#include <stdbool.h>

struct dfile;
struct err;

/* Does the real file lack a commit that this member has applied? */
bool file_is_behind(struct dfile *f);

/* It waits a moment for plain readers, and with `uses_busy_handler` for as long as the connection would wait for a lock.
 * DUST_BUSY: the checkpoint was held back. */
int file_bring_up_to_date(struct dfile *f, bool uses_busy_handler, struct err *e);

/* For PRAGMA wal_checkpoint with this argument, which may be NULL. As in SQLite, a PASSIVE checkpoint that is held back
 * has not failed. */
int file_checkpoint_in_mode(struct dfile *f, const char *mode, struct err *e);

#endif
