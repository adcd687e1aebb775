/* changed_pages - which pages differ between two snapshots of one page store. Any thread; it takes no lock. */
#ifndef DUST_VFS_STORE_CHANGED_PAGES_H
#define DUST_VFS_STORE_CHANGED_PAGES_H

#include <stdbool.h>

#include "vfs/store/store.h"

typedef void (*changed_page_fn)(void *ctx, uint32_t pgno);

/* Both snapshots are pinned. Calls `changed` for each page of `older` that is different in `newer`, in any order, and
 * maybe also for others or more than once. False: the store's host process has gone, and the list is incomplete. */
bool changed_pages(
    struct store *s, const struct snap *older, const struct snap *newer, changed_page_fn changed, void *ctx);

#endif
