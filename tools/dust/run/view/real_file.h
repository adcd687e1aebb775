/* real_file - gives a program a member's real file, for reading.
 *
 * Closing a descriptor of that file would release the locks of a checkpoint in this process. Such locks belong to a table
 * of descriptors, so the file is opened by a short-lived thread that has a table of its own. Any thread. */
#ifndef DUST_TOOLS_VIEW_REAL_FILE_H
#define DUST_TOOLS_VIEW_REAL_FILE_H

#include "tools/dust/run/view/caller.h"

/* It takes the place of the caller's descriptor `fd`, or is a new one if that is -1. The flags are added to O_RDONLY.
 * With `pins`, it keeps checkpoints out until it is closed. Returns an answer. */
int64_t real_file_give(const struct caller *c, const char *path, int fd, int flags, bool pins);

#endif
