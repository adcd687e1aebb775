/* former_expiry - collects the copies of databases (vfs/paths/former_databases.h) among the former content
 * (tools/dust/common/former_content.h), and deletes what is a day old there or does not fit.
 *
 * Files are of one *kind* if their paths differ only in words with digits, as the versions of a file and dated backups do. A file is
 * *outdated* by the bytes of its kind that were written after it had gone. The most outdated go first, and then those that had the
 * shortest life. Files that were deleted together do not outdate each other.
 *
 * Invariants
 *   - Files that had existed for a day go last. They all existed at one time, and the bound is twice the largest size of the data.
 *   - Only directories that are named after a minute are touched, and no symbolic link is followed.
 *   - Nothing changes in a pause.
 *
 * Failure cases
 *   - The size of the data is not known: only age and the disk limit what is kept.
 *   - A process has died while it copied a database: the partial copy is deleted.
 *   - A copy cannot be collected: it waits. It is deleted if the disk is full, or after a day. */
#ifndef DUST_TOOLS_RUN_FORMER_EXPIRY_H
#define DUST_TOOLS_RUN_FORMER_EXPIRY_H

#include <time.h>

#include "tools/dust/run/files/settings.h"

/* Starts a thread that does the two steps below until the process ends, unless it runs already. */
void former_expiry_start(const struct sync_settings *settings, const char *first);

/* Any thread may call this. */
void former_expiry_collect(const char *first, time_t now);

/* Trims the former content in the directory `top`. `room` is the result of former_content_room. */
void former_expiry_trim(const char *first, const char *top, time_t now, int64_t room);

#endif
