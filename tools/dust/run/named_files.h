/* named_files - what a server gets from its machine besides its data: the variables of its unit, and the files that its command line
 * and its unit name. One thread at a time.
 *
 * A file counts if a word of the command names it, or a part of a word, as in --config=FILE or `sh -c`. Under a unit, so do its
 * EnvironmentFile, a file that a variable names, and /etc/NAME for the names of the lock and of the data's directory.
 * A directory counts only below /etc.
 * What dust replicates does not count, nor does what the program writes outside /etc. */
#ifndef DUST_TOOLS_RUN_NAMED_FILES_H
#define DUST_TOOLS_RUN_NAMED_FILES_H

#include <sys/stat.h>

#include "tools/dust/run/launch_plan.h"

/* Call it while the variables are still as they were given. The plan must stay valid. */
void named_files_begin(const struct launch_plan *plan);

/* Each is NAME=VALUE, up to a NULL. Those of systemd and of dust are left out, and without a unit all are. */
const char *const *named_files_variables(void);

/* `name` is as it was written. A name may come twice. It can take seconds. */
typedef void (*named_file_fn)(void *ctx, const char *name, const struct stat *st);
void named_files_visit(named_file_fn visit, void *ctx);

/* Does a file in such a directory count? Those that editors and package managers leave behind do not. */
bool named_files_counts_inside(const char *path);

#endif
