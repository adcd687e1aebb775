/* overwrite - a program opens a database's path for writing, as `cp` does. pending.h describes the files and their states.
 *
 * Nothing reaches the cluster before the last close. Whoever notices that first settles the file: the close itself, the next use
 * of a database, the host's tick, or the end of the program.
 *
 * Failure cases
 *   - There is no majority at the open: the open fails.
 *   - There is none at a close that dust sees: the close fails, and the file is discarded.
 *   - There is none at a close that dust does not see: the file is kept and tried again. Databases cannot be opened meanwhile.
 *   - The file is not sound, or the lock is lost: it is discarded. Under a new name, an unsound one stays a plain file.
 *   - The writer or the machine dies: the file is settled later. After 5 s, only if nothing has committed since its open.
 *     An empty one is discarded if the member has been restarted meanwhile.
 *   - The tick settles a file between the close and the closer's question: a failure leaves the file with the mode 0, which the
 *     closer can still see.
 *
 * Results are as in operations.h. Any thread and any process. */
#ifndef DUST_TOOLS_FILES_OVERWRITE_H
#define DUST_TOOLS_FILES_OVERWRITE_H

#include <sys/types.h>

#include "tools/files/rules.h"

/* For an open with pending_is_due(flags). *fd is the descriptor for the program. `mode` is already masked. FILES_PASS unless
 * the path is a member's or is wanted. */
int overwrite_open(const struct file_rules *rules, const char *path, int flags, mode_t mode, int *fd);

/* The program has closed a descriptor of this file, which is a staging file or one that was written in place. */
int overwrite_closed(const struct file_rules *rules, const char *file);

/* Settles all that are ready for the member with this first database, which may be NULL. Fails only if a database still waits
 * for its new content. */
int overwrite_settle(const struct file_rules *rules, const char *first);

/* The same, before the file at this path is used. */
int overwrite_settle_for(const struct file_rules *rules, const char *path);

#endif
