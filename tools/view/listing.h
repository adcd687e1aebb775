/* listing - hides dust's own files from a directory listing that no preloaded library sees. The filter traps getdents64 only with a
 * buffer smaller than glibc's, as Go and musl have them.
 *
 * Only the kernel can advance a descriptor's offset. So when there is something to hide, this process reads the directory from
 * that offset, and puts its own descriptor in the place of the caller's. If anything fails, the kernel answers. Any thread. */
#ifndef DUST_TOOLS_VIEW_LISTING_H
#define DUST_TOOLS_VIEW_LISTING_H

#include "tools/view/shown.h"

int64_t listing_call(struct shown_list *list, const struct caller *c);

#endif
