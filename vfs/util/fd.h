/* fd - descriptors 0, 1 and 2 are the program's, also when it has closed them: what it prints would go into our files,
 * and what others send us to its input. (SQLite keeps off them for the same reason: os_unix.c,
 * SQLITE_MINIMUM_FILE_DESCRIPTOR.) */
#ifndef DUST_VFS_FD_H
#define DUST_VFS_FD_H

#include <stdbool.h>
#include <sys/types.h>

/* Put /dev/null where the program has nothing, so that what libraries open does not come there. Any thread. */
void fd_reserve(void);

/* The same file under a number above them: for what was just opened, which is given up if it comes out lower. -1, with
 * errno, if fd is that already, or there is none left. Any thread. */
int fd_high(int fd);

/* Could the program open as many more now, at most FD_LEFT_MAX? Any thread. */
#define FD_LEFT_MAX 32u
bool fd_left(unsigned n);

/* Close all those that are one of these. For a forked child: no lock is taken, and it is done even if the program has as many
 * files open as it may have. */
void fd_close_those(bool (*is_one)(int fd, void *ctx), void *ctx);

/* Write all n bytes at this offset, or at the descriptor's own position. False, with errno: a part may have been written. */
#define FD_POSITION ((off_t)-1)
bool fd_write_all(int fd, const void *bytes, size_t n, off_t offset);

#endif
