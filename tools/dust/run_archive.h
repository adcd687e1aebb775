/* run_archive - the archive flags of `dust run`. The database's holder process (holder.h) restores and archives. */
#ifndef DUST_TOOLS_RUN_ARCHIVE_H
#define DUST_TOOLS_RUN_ARCHIVE_H

#include "tools/dust/command.h"

/* Checks them against DUST_DB, as the user gave that. Returns an exit code. */
int run_archive_configure(const struct request *r);

#endif
