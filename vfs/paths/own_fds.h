/* own_fds - which of the process's descriptors are dust's. ext/member/close_guard.h keeps the program from closing them.
 *
 *   closed ──opened between own_fds_enter and own_fds_leave──▶ unmarked ──own_fds_mark──▶ marked ──dust closes it──▶ closed
 *
 * The mark is the signal that F_SETSIG stores with an open file, which has no effect without O_ASYNC. It ends with the
 * file, so a number that is used again is never taken for dust's.
 *
 * Invariant: an unmarked descriptor is the program's if no thread was between enter and leave while it was looked at.
 * Failure: an open hangs. It then holds up own_fds_owner for 100 ms, once, and unmarked descriptors count as the program's.
 *
 * Until own_fds_start, nothing is marked. Any thread. errno is left alone. */
#ifndef DUST_VFS_OWN_FDS_H
#define DUST_VFS_OWN_FDS_H

#include <sqlite3.h>
#include <stdbool.h>

enum fd_owner { FD_OWNER_NONE, FD_OWNER_PROGRAM, FD_OWNER_DUST };

/* Call once. `real_close` closes marked descriptors too. False if the process lacks the resources. */
bool own_fds_start(int (*real_close)(int));

/* Between these, the thread opens and closes descriptors for dust. They nest. */
void own_fds_enter(void);
void own_fds_leave(void);
bool own_fds_is_inside(void);

void own_fds_mark(int fd);

/* No higher descriptor has been marked. */
int own_fds_highest(void);

/* Safe in a signal handler. */
enum fd_owner own_fds_owner(int fd);

/* base->xOpen, for a file that dust uses. errno is as that leaves it. */
int own_fds_open_file(sqlite3_vfs *base, const char *path, sqlite3_file *file, int flags, int *out_flags);

#endif
