/* export - writes out the files of a *saved store*: a plain copy of a store, from a backup, a restore or a recovery.
 *
 * Invariants
 *   - Nothing is written outside the destination. A directory that would lie outside it has `parent` in place of each `..`.
 *   - A file that is there with other content stays, and is named.
 *
 * Failure case: the disk is full, or the process ends. The saved store is whole, and `dust run --files` writes the rest. */
#ifndef DUST_TOOLS_SYNC_EXPORT_H
#define DUST_TOOLS_SYNC_EXPORT_H

#include "vfs/util/err.h"

/* Makes a saved store fit for a new cluster, in which the ids of members and the tokens begin again. Returns dust's codes. */
int export_reset_store(const char *path, struct err *e);

/* The store lies below the directory `top`. Both paths are real ones. It prints what it has written. An exit code. */
int export_files(const char *store, const char *top);

#endif
