/* file_time - keeps a database's modification time over a write that changes none of its data, such as an import. Any thread. */
#ifndef DUST_VFS_UTIL_FILE_TIME_H
#define DUST_VFS_UTIL_FILE_TIME_H

#include <time.h>

/* The time of the last write to the file, or to its WAL. It is UTIME_OMIT for a file that is missing or empty. */
struct timespec file_time_of(const char *database);

/* It does nothing unless this process is the file's owner, or root. */
void file_time_set(const char *database, struct timespec time);

#endif
