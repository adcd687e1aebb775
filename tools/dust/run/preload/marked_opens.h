/* marked_opens - opens or deletes a file so that the view's filter lets the call through. That saves the trap, and a signal
 * cannot interrupt it. Any thread. */
#ifndef DUST_TOOLS_PRELOAD_MARKED_OPENS_H
#define DUST_TOOLS_PRELOAD_MARKED_OPENS_H

#include <stdbool.h>

/* For a file that is known not to be a database, or that this library opens for itself. False: the open has to go the usual way.
 * Otherwise *fd is its result. */
bool marked_open(int dirfd, const char *path, int flags, int *fd);

/* These make the call if it concerns an ordinary file under --data, which the view would only let through. The first is for an
 * exclusive creation for writing. False: the call has to go the usual way. */
bool marked_create(int dirfd, const char *path, int flags, int mode, int *fd);
bool marked_unlink(int dirfd, const char *path, int flags, int *result);

/* Creates the mapping MARKS_OPENS_NAME. False: the opens cannot be marked, so the process must not load the extension. One thread at a time. */
bool marked_opens_announce(void);

/* For any open of the extension or of its SQLite (program_is_extension). */
int marked_open_for_extension(int dirfd, const char *path, int flags, int mode);

#endif
