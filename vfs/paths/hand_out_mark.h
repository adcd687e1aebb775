/* hand_out_mark - the file which says that a pause has handed the paths of a member's databases to the operator
 * (tools/dust/run/pause/README.md). While it exists, the member keeps the application's databases as stand-ins, and changes
 * nothing at their own paths. Any thread that may block. */
#ifndef DUST_VFS_HAND_OUT_MARK_H
#define DUST_VFS_HAND_OUT_MARK_H

#include <unistd.h>

#include "vfs/paths/data_dir.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/off_stack.h"

#define PAUSE_FILE_PREFIX SYNC_FILE_PREFIX "paused."
#define HAND_OUT_MARK PAUSE_FILE_PREFIX "out"
#define PARKED_MARK                                                                                                    \
    PAUSE_FILE_PREFIX "parked" /* every database has left its path, so what is there is the operator's */

#define HANDED_OUT_TEXT "the application is paused on this machine, so this is a plain file until `dust resume`"

/* `first` is the member's first database. */
static inline bool hand_out_is_marked(const char *first)
{
    OFF_STACK(char, path, DATA_PATH_SIZE);

    return access(data_file(path, DATA_PATH_SIZE, first, HAND_OUT_MARK), F_OK) == 0;
}

#endif
