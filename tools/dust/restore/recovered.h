/* recovered - makes the databases that `dust recover` or `dust restore` has saved the data of a new member. See
 * recovered.c. */
#ifndef DUST_TOOLS_DUST_RECOVERED_H
#define DUST_TOOLS_DUST_RECOVERED_H

#include "tools/dust/cli/command.h"

/* Call it before the first database `path` is opened, and restored_import afterwards. `patterns` are those of
 * `dust run`, if they can match several files; otherwise NULL. Returns an exit code. */
int recovered_prepare(const struct request *r, const char *path, const char *patterns, void (*log)(const char *line));

#endif
