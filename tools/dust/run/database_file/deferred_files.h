/* deferred_files - waits for the files that a first start has not stored yet (tools/dust/run/files/deferral.h).
 *
 * `first` is the path of the member's first database. Any process and thread, except the holder's own. */
#ifndef DUST_TOOLS_DATABASE_FILE_DEFERRED_FILES_H
#define DUST_TOOLS_DATABASE_FILE_DEFERRED_FILES_H

#include <stdbool.h>

#include "vfs/paths/sync_names.h"

#define DEFERRAL_MIN_BYTES (16 << 20) /* a smaller file is stored in a moment */

/* An empty file in the first database's state directory. It is there while a file may be deferred. */
#define DEFERRAL_SIGN SYNC_FILE_PREFIX "deferring"

/* `first` may be NULL. It may run in a signal handler. */
bool deferred_files_may_exist(const char *first);

/* Has the holder on this machine store its deferred files, and waits for that. It does nothing if there are none. */
void deferred_files_await(const char *first);

/* The same, if the file at this path may be one of them. For a call that would take its content away. */
void deferred_files_await_for(const char *first, const char *path);

#endif
