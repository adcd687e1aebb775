/* hide - keeps a program under `dust run` from seeing a member's file that has no data yet (tools/common/unused.h). Part of
 * libdust-run.
 *
 * It interposes the C library's functions that tell whether a file exists. The first such call from SQLite or from dust
 * ends the hiding for good, as does an open with O_CREAT. It takes no lock and allocates nothing. */
#ifndef DUST_TOOLS_RUN_HIDE_H
#define DUST_TOOLS_RUN_HIDE_H

#include <stdbool.h>

/* Is the call of `caller` on this path to fail? If so, errno is ENOENT. Otherwise errno is unchanged. */
bool hide_applies(int dirfd, const char *path, const void *caller);

/* The same for an open. One that creates the hidden file goes on, but only SQLite gets to write. */
bool hide_applies_to_open(int dirfd, const char *path, int *flags, const void *caller);

#endif
