/* flush_calls - the preloaded libraries' part in making a flush wait for `dust run --files` (flush_request.h).
 *
 * The real call comes first, and then the wait. A write counts as a flush if its descriptor has O_SYNC or O_DSYNC. That is asked of the
 * kernel at the descriptor's first write, and again after a duplication or an open that may have changed it.
 *
 * With the view, only those writes are looked at here, because the view traps the rest (tools/dust/run/view/flushes.h).
 *
 * These functions keep errno, and may run in a signal handler. */
#ifndef DUST_TOOLS_PRELOAD_FLUSH_CALLS_H
#define DUST_TOOLS_PRELOAD_FLUSH_CALLS_H

#include <sys/types.h>

/* Tells the holder how a large file is about to be opened. */
void flush_calls_before_open(int dirfd, const char *path, int flags);

/* Tells it that more than the end of a large file may change; for F_SETFL, only if these flags take O_APPEND away. */
void flush_calls_before_edit(int fd);
void flush_calls_before_new_flags(int fd, int flags);

/* These take the result of an open and of a duplication, and return it. */
int flush_calls_after_open(int fd, int flags);
int flush_calls_after_duplication(int fd);

/* Takes the result of fsync() or fdatasync(). Returns it, or -1 with errno if the file cannot be stored. */
int flush_calls_after_flush(int result, int fd, void *caller);

/* The same for sendfile() and its like, which have written to `fd`. */
ssize_t flush_calls_after_copy(ssize_t result, int fd, void *caller);

#endif
