/* shortcut - makes a program's calls on a view without a trap, while the view's status page allows that (status_page.h). Part of
 * libdust-retry.
 *
 * Each function returns false if the call has to be made in the usual way. They keep errno, never wait, and can be used in
 * a signal handler. */
#ifndef DUST_TOOLS_PRELOAD_SHORTCUT_H
#define DUST_TOOLS_PRELOAD_SHORTCUT_H

#include <stdbool.h>
#include <sys/types.h>

/* True: the call has succeeded. */
bool shortcut_fcntl(int fd, int command, long argument);
bool shortcut_fstat(int fd, void *out);
bool shortcut_pread(int fd, void *out, size_t n, off_t offset, ssize_t *result);
bool shortcut_pwrite(int fd, const void *bytes, size_t n, off_t offset, ssize_t *result);
bool shortcut_fsync(int fd);

/* Is this number one that a view's database could have? */
bool shortcut_may_be_views(int fd);

#endif
