/* overwrite - a program opens a database's path for writing, as `cp` does. pending.h describes the files and their states.
 *
 * Failure cases
 *   - There is no majority at an open with O_TRUNC: the open fails.
 *   - The open would have created the file, or the program cannot know of the database (late_arrivals.h): it fails with EEXIST.
 *   - The staging file's watcher ends just as the file is opened again: the open begins again.
 *
 * Results are as in operations.h. Any thread and any process. */
#ifndef DUST_TOOLS_DATABASE_FILE_OVERWRITE_H
#define DUST_TOOLS_DATABASE_FILE_OVERWRITE_H

#include <sys/types.h>

#include "tools/dust/run/database_file/rules.h"

/* For an open with pending_is_due(flags). *fd is the descriptor for the program. `mode` is already masked. FILES_PASS unless
 * the path is a member's or is wanted. It may start a watcher in this process, which goes on using the strings of `rules`. */
int overwrite_open(const struct file_rules *rules, const char *path, int flags, mode_t mode, int *fd);

#endif
