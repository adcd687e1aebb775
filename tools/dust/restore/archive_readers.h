/* archive_readers - the part of `dust restore` that reads an archive. */
#ifndef DUST_TOOLS_BACKUP_ARCHIVE_READERS_H
#define DUST_TOOLS_BACKUP_ARCHIVE_READERS_H

#include <stdbool.h>

#include "tools/dust/cli/command.h"
#include "tools/dust/restore/restored.h"

/* Is this argument a URL, and not the name of a file? */
bool is_archive_url(const char *text);

/* Make other programs wait for the database that this process restores, or let them go on. An exit code. */
int restore_keep_programs_away(const char *path, bool is_restoring);

struct restore_outcome {
    bool is_directory; /* the archive has several databases. Only then are `databases` and `first` set */
    size_t databases;
    int files_status; /* the exit code of writing out the files of --files */
    char first[RESTORED_PATH_SIZE];
};

/* Make the plain database `path` from the archive that is the first argument, or a directory of them. Unfinished files
 * are named after `beside`, which is `path` unless that is an existing directory. An exit code. */
int restore_from_archive(const struct request *r, const char *path, const char *beside, struct restore_outcome *out);

#endif
