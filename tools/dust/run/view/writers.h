/* writers - serves a process that writes over a database without dust's library, such as rclone.
 *
 * stat() is not trapped, and such a program may check the size as soon as it has closed the file. So it gets the staging file
 * (tools/dust/run/database_file/staging.h) under a number whose close is trapped. The descriptor is all the state that there is.
 *
 * Invariant: if the file is a sound database and that close succeeds, it has been put back.
 *
 * Failure cases
 *   - The file is refused, or there is no majority: the close fails, and the file is discarded.
 *   - The file is empty or incomplete: the close succeeds, because a copy of the descriptor or another open may bring more.
 *   - No checkpoint can be made: the member's file stays too long, and the member logs why.
 *
 * Any thread. */
#ifndef DUST_TOOLS_VIEW_WRITERS_H
#define DUST_TOOLS_VIEW_WRITERS_H

#include "tools/dust/run/view/caller.h"
#include "tools/dust/run/view/view_table.h"

/* Answers an open with `own`, which is from overwrite_open. */
int64_t writer_give(const struct view_table *list, const struct caller *c, int own, int flags);

/* Answers the close of any descriptor that is not a view's. */
int64_t writer_close(const struct caller *c, int fd);

#endif
