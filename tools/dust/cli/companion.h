/* companion - the directory beside the copy of a single database, which has the files of `dust run --files`. */
#ifndef DUST_TOOLS_DUST_CLI_COMPANION_H
#define DUST_TOOLS_DUST_CLI_COMPANION_H

#include <limits.h>

#include "raft/identity/database_name.h"

#define RESTORED_PATH_SIZE (PATH_MAX + DATABASE_NAME_MAX + 64)

const char *companion_of(const char *database, char out[RESTORED_PATH_SIZE]);

/* Creates the companion of a new database. An earlier one gets a number. Returns an exit code. */
int companion_create(const char *database, char out[RESTORED_PATH_SIZE]);

#endif
