/* archive_readers - the part of `dust restore` that reads an archive. */
#ifndef DUST_TOOLS_DUST_ARCHIVE_READERS_H
#define DUST_TOOLS_DUST_ARCHIVE_READERS_H

#include <stdbool.h>

#include "tools/dust/command.h"

/* Is this argument a URL, and not the name of a file? */
bool is_archive_url(const char *text);

/* Make other programs wait for the database that this process restores, or let them go on. An exit code. */
int restore_keep_programs_away(const char *path, bool is_restoring);

/* Make the plain database `path` from the archive that is the first argument. An exit code. */
int restore_from_archive(const struct request *r, const char *path);

#endif
