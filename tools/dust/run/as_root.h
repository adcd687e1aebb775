/* as_root - `dust exec --as-root` beside another user's `dust run`. That user can write all of the member's state.
 *
 * Invariants
 *   - No path comes from that user's record (data_record.h) or notes (tools/dust/run/database_file/pending.h). It could make a file of root's
 *     a database of the cluster.
 *   - That user gets only what the command has created or has made readable for all. No link is followed, and no file with a
 *     second name is given away.
 *
 * Failure case: `dust exec` is killed. Its files stay root's, and the doctor names those that `dust run` cannot read. */
#ifndef DUST_TOOLS_RUN_AS_ROOT_H
#define DUST_TOOLS_RUN_AS_ROOT_H

#include <sys/stat.h>

#include "tools/dust/cli/command.h"

/* Replaces the recorded paths in the request with the directory that root has named. Returns an exit code. */
int as_root_begin(struct request *r, const char *named, const char *first, const struct stat *user);

/* Gives the command's files to that user. It does nothing without as_root_begin. */
void as_root_give_files(void);

#endif
