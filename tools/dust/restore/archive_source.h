/* archive_source - for the subcommands that read an archive: turns the paths of a member and its databases into a URL and names. */
#ifndef DUST_TOOLS_BACKUP_ARCHIVE_SOURCE_H
#define DUST_TOOLS_BACKUP_ARCHIVE_SOURCE_H

#include "tools/dust/cli/command.h"

/* Puts the URL in the place of the member's path, or into r->urls for `dust undo`, and completes the archive's settings. Returns an
 * exit code. */
int archive_source_choose(struct request *r);

/* Does `dust restore` read an archive, rather than copy a file? A member's file is copied if only a new cluster is asked for. */
bool archive_source_is_restored(const struct request *r);

#endif
