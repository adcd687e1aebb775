/* last_write_out - brings this machine's directories to the store's version before its member leaves.
 *
 * A waiting member writes files out a moment after their commit, and only while its `dust run` is running. Nothing
 * does so after the leave.
 *
 * Invariant: the last holder's files stay as they are, because they may be newer than the store.
 *
 * Failure cases
 *   - A `dust run` is writing them out: DUST_AGAIN.
 *   - This machine has never had one of the directories, or cannot write to it: another error. The store is unchanged. */
#ifndef DUST_TOOLS_FILE_REPLICATION_LAST_WRITE_OUT_H
#define DUST_TOOLS_FILE_REPLICATION_LAST_WRITE_OUT_H

#include "vfs/util/err.h"

/* `store` is a database of the member whose first database is `first`. Returns dust's codes. */
int last_write_out(const char *first, const char *store, struct err *e);

#endif
