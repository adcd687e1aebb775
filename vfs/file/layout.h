/* layout - how SQLite's pages lie in dust's. See layout.c. Used under the mutex of the file's connection. */
#ifndef DUST_VFS_FILE_LAYOUT_H
#define DUST_VFS_FILE_LAYOUT_H

#include "vfs/file/file.h"

/* The size of the file's snapshot as SQLite is to see it, in dust's pages: 0 for a placeholder (new_header.h). */
uint32_t layout_visible_pages(struct dfile *f);

/* Is the database still a placeholder? Also true if that cannot be told now. */
bool layout_is_new(struct dfile *f);

/* Is SQLite to act on PRAGMA page_size? */
bool layout_accepts_page_size(struct dfile *f);

/* On a plain file, PRAGMA journal_mode=WAL writes the first page, so that the page size holds for later connections.
 * This does the same for a new database, unless a transaction is open. */
void layout_keep_page_size(struct dfile *f);

/* At the commit point: checks the transaction's header against its parent's, and completes its pages. Sets *n_pages to
 * the size of the new version in dust's pages. */
int layout_finish(struct dfile *f, const uint8_t *parent_header, uint32_t *n_pages, struct err *e);

#endif
