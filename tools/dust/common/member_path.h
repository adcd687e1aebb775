/* member_path - what a path's files say about it, without opening a connection. Any thread. */
#ifndef DUST_TOOLS_COMMON_MEMBER_PATH_H
#define DUST_TOOLS_COMMON_MEMBER_PATH_H

#include <stdbool.h>

/* Does the database have a data directory? */
bool is_member(const char *path);

/* The path as SQLite resolves it, without symbolic links; the file need not exist. Returns `out`, or else `path`. */
#define REAL_PATH_SIZE 4096
const char *real_path(const char *path, char out[REAL_PATH_SIZE]);

/* Does the file have dust's header marker? With `alone`: that of a single-member cluster? */
bool has_marks(const char *path, bool alone);

#endif
