/* marked_opens - opens a file for reading so that the view's filter lets the call through. That saves the trap, and a signal
 * cannot interrupt it. Any thread. */
#ifndef DUST_TOOLS_FILES_MARKED_OPENS_H
#define DUST_TOOLS_FILES_MARKED_OPENS_H

#include <stdbool.h>

/* For a file that is known not to be a database, or that this library opens for itself. False: the open has to go the usual way.
 * Otherwise *fd is its result. */
bool marked_open(int dirfd, const char *path, int flags, int *fd);

#endif
