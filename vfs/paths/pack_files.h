/* pack_files - the files of a store's packs (tools/dust/run/files/packs.h), which lie beside its index.
 *
 * A member keeps the file of a dropped database, but it deletes that of a dropped pack.
 *
 * Invariant: no dropped pack is deleted while a backup on this machine keeps them. The backup has a shared lock on the index's data
 * directory for that, so the backup's end, or its death, releases them.
 *
 * Failure case: the process ends between the drop and the deletion. The next drop deletes both files.
 *
 * Any thread. */
#ifndef DUST_VFS_UTIL_PACK_FILES_H
#define DUST_VFS_UTIL_PACK_FILES_H

#include <limits.h>
#include <stdbool.h>

/* Calls `visit` for each pack's file beside the index, until it returns something other than 0. Returns that. */
int pack_files_visit(const char *index, int (*visit)(const char *pack, void *ctx), void *ctx);

/* Finds the file that a pack has become by its drop. */
bool pack_files_find_dropped(const char *pack, char out[PATH_MAX]);

/* Deletes the dropped packs of a store, given its index or any of its packs, unless a backup keeps them. */
void pack_files_delete_dropped(const char *part);

/* The dropped packs are kept until the result is closed. It is -1 after a failure, with errno. */
int pack_files_keep_dropped(const char *index);

#endif
