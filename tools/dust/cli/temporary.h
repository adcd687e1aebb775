/* temporary - where the command and its SQLite put temporary files.
 *
 * A container may have no /tmp, or a read-only root. The files then go beside the database. */
#ifndef DUST_TOOLS_DUST_TEMPORARY_H
#define DUST_TOOLS_DUST_TEMPORARY_H

#include "tools/dust/cli/command.h"

/* Before SQLite is used and before a thread starts, because it may set SQLITE_TMPDIR. A program of `dust run` inherits that. */
void temporary_choose(const struct request *r);

/* $TMPDIR if that is set, even if it cannot be used. */
const char *temporary_directory(void);

#endif
