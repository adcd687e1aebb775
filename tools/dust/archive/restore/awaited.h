/* awaited - puts the point before a transaction before the file changes that belong to it.
 *
 * A commit waits until the program's files are stored, so a file that is deleted with its row leaves the log first. The holder marks
 * each version of the files, and says whether a commit waits for it (vfs/file/sqltext.h). A version belongs to the transaction if no
 * other transaction comes between them, and if a commit waited for it, or the next version or the transaction followed within a second.
 *
 * Invariant: only versions of the files and changes of locks are left out, and the new point can be restored.
 *
 * Failure cases
 *   - Another database has committed in between, or no snapshot leads that far back: the point stays, and `has_files_changed` says so.
 *   - The holder ran version 0.5.0, which marks nothing: the point stays. */
#ifndef DUST_TOOLS_ARCHIVE_AWAITED_H
#define DUST_TOOLS_ARCHIVE_AWAITED_H

#include "tools/dust/archive/restore/locate.h"

/* For the result of WANTED_BEFORE. It passes over damage, which the restore reports if it matters. */
int awaited_leave_out(struct archive *a, const struct catalog *c, struct located *l, struct err *e);

#endif
