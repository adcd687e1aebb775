/* overlap - decides whether a path may lie inside or around a directory whose files are replicated.
 *
 *                                 inside such a directory                         at or above one
 *   another such directory        refused                                         refused
 *   an archive                    refused, unless the replication leaves it out   refused
 *   a backup with the files       likewise, and refused below a directory member  it exists, so the backup fails
 *
 * An archive inside would be replicated and archived again without end. `dust run` leaves out its own archives, so one around the
 * directory would leave out every file, and one inside must hold nothing else. Other commands learn the directories from the member's start records.
 *
 * Paths are compared with their symbolic links resolved. It changes nothing. One thread at a time. Results are dust's codes. */
#ifndef DUST_TOOLS_FILE_REPLICATION_OVERLAP_H
#define DUST_TOOLS_FILE_REPLICATION_OVERLAP_H

#include "tools/dust/run/files/settings.h"

/* For a directory that is about to be added to the settings. `path` is resolved. */
int overlap_check_directory(const struct sync_settings *settings, const char *path, struct err *e);

/* For an archive of the `dust run` that has these settings. */
int overlap_check_own_archive(const struct sync_settings *settings, const char *url, struct err *e);

/* For any archive of the member with this first database. Without `counts_stopped`, only a `dust run` that is alive counts. */
int overlap_check_archive(const char *first, const char *url, bool counts_stopped, struct err *e);

/* For the new file or directory `given`, which is to hold a backup of that member. */
int overlap_check_backup(const char *first, const char *given, struct err *e);

/* Does that member replicate files in or around this resolved path, or has it before it was stopped? */
bool overlap_has_files(const char *first, const char *path);

#endif
