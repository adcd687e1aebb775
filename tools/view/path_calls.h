/* path_calls - answers the program's calls that name a file: open, unlink and rename.
 *
 * SQLite's opens are told from others by their flags, which include O_NOFOLLOW since its version 3.31. They get the
 * view's private files. Any other open of a member's file gets a descriptor for reading only. A process that has loaded
 * dust itself is left to the kernel, and one that may not write to the member's file can at most read the real one.
 *
 * While the member's file is a placeholder (vfs/util/placeholder.h), its path is the program's own until SQLite opens it.
 *
 * A commit to a plain file needs an open like SQLite's. So if the caller cannot be inspected, such an open fails
 * (fail_closed.h), and its other calls are left to the kernel. Any thread. */
#ifndef DUST_TOOLS_VIEW_PATH_CALLS_H
#define DUST_TOOLS_VIEW_PATH_CALLS_H

#include "tools/view/caller.h"
#include "tools/view/shown.h"

/* Each returns an answer. `dirfd` and `path` are as for openat. */
int64_t path_call_open(struct shown_list *list, const struct caller *c, int dirfd, uint64_t path, int flags);
int64_t path_call_unlink(struct shown_list *list, const struct caller *c, int dirfd, uint64_t path);
int64_t path_call_rename(
    struct shown_list *list, const struct caller *c, int from_dirfd, uint64_t from, int to_dirfd, uint64_t to);

#endif
