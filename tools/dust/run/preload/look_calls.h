/* look_calls - see look_calls.c. */
#ifndef DUST_TOOLS_PRELOAD_LOOK_CALLS_H
#define DUST_TOOLS_PRELOAD_LOOK_CALLS_H

#include <stdbool.h>
#include <sys/stat.h>

/* Takes the result of statx(), and returns the one for the program. */
int look_at_statx(int result, int dirfd, const char *path, struct statx *x, void *caller);

/* The same for stat(). An empty path stands for the descriptor. */
int look_at_stat(int result, int dirfd, const char *path, struct stat *st, void *caller);

/* Only the member's first database can be there although it was deleted. */
bool look_may_be_deleted(const char *path);

#endif
