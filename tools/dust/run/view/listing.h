/* listing - hides dust's own files from a directory listing that no preloaded library sees. The filter traps getdents64 with a
 * buffer smaller than glibc's, as Go and musl have them. For glibc, the open of a directory that has such files gives a descriptor
 * whose reads are trapped. So no signal interrupts its reads of other directories.
 *
 * Only the kernel can advance a descriptor's offset. So when there is something to hide, this process reads the directory from
 * that offset, and puts its own descriptor in the place of the caller's. If anything fails, the kernel answers. Any thread. */
#ifndef DUST_TOOLS_VIEW_LISTING_H
#define DUST_TOOLS_VIEW_LISTING_H

#include "tools/dust/run/view/path_calls.h"
#include "tools/dust/run/view/view_table.h"

/* These answer any open, dup or F_DUPFD in RANGE_DIRECTORY, and getdents64. */
int64_t listing_open(struct view_table *list, const struct caller *c, struct open_call call);
int64_t listing_duplicate(struct view_table *list, const struct caller *c);
int64_t listing_call(struct view_table *list, const struct caller *c);

#endif
