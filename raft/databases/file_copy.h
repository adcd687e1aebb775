/* file_copy - copies and compares the files of a sleeping database, where they cannot be renamed. Closing a file releases
 * this process's locks on it, so nobody may be using it. The functions block; any thread. */
#ifndef DUST_RAFT_DATABASES_FILE_COPY_H
#define DUST_RAFT_DATABASES_FILE_COPY_H

#include <stdbool.h>

#include "vfs/util/err.h"

/* Writes and flushes `spare`, with the owner and the mode of `from`, and renames it to `to`. The caller flushes the
 * directory. */
int file_copy(const char *from, const char *spare, const char *to, struct err *e);

/* False also if one of them cannot be read. */
bool file_copy_is_equal(const char *a, const char *b);

#endif
