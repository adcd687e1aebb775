/* links - finds the file that a caller's open would reach through symbolic links. A link to a database can have any name but
 * that of a shared library. Any thread. */
#ifndef DUST_TOOLS_VIEW_LINKS_H
#define DUST_TOOLS_VIEW_LINKS_H

#include "tools/dust/run/view/caller.h"

/* While the path ends in a symbolic link, it is replaced by the link's target. It stays a path of the caller's, for
 * caller_resolve. Returns whether it has changed. */
bool links_follow(const struct caller *c, int dirfd, char path[PATH_MAX]);

/* As links_follow and then caller_resolve, under the restrictions of openat2(2). False: the open would fail, or it leads to a file
 * that has no path in this process. */
bool links_resolve_restricted(const struct caller *c, int dirfd, char path[PATH_MAX], int flags, uint64_t resolve);

#endif
