/* file_calls - answers the program's calls on descriptors in the filter's ranges.
 *
 * Nothing is remembered about a descriptor. Each call looks up which file it leads to, so fork, exec and dup need no
 * care. SQLite seeks before every write, so those do not advance the offset. Any thread. */
#ifndef DUST_TOOLS_VIEW_FILE_CALLS_H
#define DUST_TOOLS_VIEW_FILE_CALLS_H

#include "tools/dust/run/view/caller.h"
#include "tools/dust/run/view/view_table.h"

/* Returns an answer. */
int64_t file_call(struct view_table *list, const struct caller *c);

#endif
