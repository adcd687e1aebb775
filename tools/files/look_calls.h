/* look_calls - see look_calls.c. */
#ifndef DUST_TOOLS_FILES_LOOK_CALLS_H
#define DUST_TOOLS_FILES_LOOK_CALLS_H

#include <sys/stat.h>

/* Takes the result of statx(), and returns the one for the program. */
int look_at_statx(int result, int dirfd, const char *path, struct statx *x, void *caller);

#endif
