/* rights - what a process of the program may do by its own user and groups. `dust run` may have more rights, which the
 * process must not get from the view. Any thread. */
#ifndef DUST_TOOLS_VIEW_RIGHTS_H
#define DUST_TOOLS_VIEW_RIGHTS_H

#include "tools/dust/run/view/caller.h"

/* May it read and write this file, or create it if it `is_new`? Always, if it has the user of this process. False also if
 * that cannot be found out. */
bool caller_may_write(const struct caller *c, const char *path, bool is_new);
bool caller_may_read(const struct caller *c, const char *path);

/* May it create and remove names in the directory of this path? */
bool caller_may_change_directory(const struct caller *c, const char *path);

/* This process has created the file for the caller: gives it the owner and the group that the kernel would have. */
void caller_take_ownership(const struct caller *c, const char *path);

/* Opens a file as the caller would, with its user and its umask. Returns this process's descriptor, or -1. */
int caller_open_file(const struct caller *c, const char *path, int flags, mode_t mode);

#endif
