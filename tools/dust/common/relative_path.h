/* relative_path - paths as text. Each function returns `out`, and reads nothing. Any thread. */
#ifndef DUST_TOOLS_COMMON_RELATIVE_PATH_H
#define DUST_TOOLS_COMMON_RELATIVE_PATH_H

#include "tools/dust/common/member_path.h"

/* The way from a directory to a path. Both are absolute, without `.`, `..` or links. */
const char *relative_path(const char *from, const char *path, char out[REAL_PATH_SIZE]);

/* The directory that has this file. */
const char *parent_path(const char *path, char out[REAL_PATH_SIZE]);

/* Where a relative path leads from a directory. */
const char *joined_path(const char *directory, const char *path, char out[REAL_PATH_SIZE]);

#endif
