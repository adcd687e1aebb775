/* rights - what a process of the program may do by its own user, groups and root directory. Any thread. */
#ifndef DUST_TOOLS_VIEW_RIGHTS_H
#define DUST_TOOLS_VIEW_RIGHTS_H

#include "tools/view/caller.h"

/* May it read and write this file, or create it if it is missing? Always, if it has the identity of this process. */
bool caller_may_write(const struct caller *c, const char *path);

#endif
