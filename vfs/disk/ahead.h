/* ahead - what a connection that reads app.db from one page to the next will want, read at once.
 *
 * A system call for each page is most of what a scan costs whose pages are not in SQLite's cache. What was read ahead
 * counts as long as the store's generation is the one that it was read in (store.c): until then no page that is looked up
 * in app.db changes there.
 *
 * Used by one thread at a time. */
#ifndef DUST_VFS_AHEAD_H
#define DUST_VFS_AHEAD_H

#include <stdbool.h>

#include "vfs/store/store.h"

struct ahead { /* begins as zeros */
    uint8_t *pages;
    uint32_t first, n; /* in `pages` */
    uint32_t next;     /* if this one is asked for, it goes on */
    uint64_t gen;
};

/* Read page pgno of app.db, of `size` bytes, by `read`. Returns what that does. */
int ahead_read(struct ahead *a, struct store *s, store_base_fn read, void *ctx, uint32_t pgno, uint32_t size, void *buf);

/* Forget what was read. Was there anything? */
bool ahead_drop(struct ahead *a);

void ahead_deinit(struct ahead *a);

#endif
