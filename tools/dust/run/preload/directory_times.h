/* directory_times - keeps an archiver from failing over a change to a directory that it cannot see.
 *
 * GNU tar calls fstat() on a directory before and after it copies the files in it. If the times or the size differ, it says "file changed
 * as we read it", and exits with 1. dust changes them by itself, for example with the journal of a checkpoint. So the second call gets
 * the answer of the first, if the owner, the mode and the entries that the program sees are still the same.
 *
 * This costs a listing, so it is done only for a directory that may have a database. Any thread. */
#ifndef DUST_TOOLS_PRELOAD_DIRECTORY_TIMES_H
#define DUST_TOOLS_PRELOAD_DIRECTORY_TIMES_H

#include <sys/stat.h>

/* Takes the result of fstat() on a directory, between program_enter and program_leave. It stays as it is if the directory cannot be
 * listed. */
void directory_times_hide_own_changes(int fd, struct stat *st);

#endif
