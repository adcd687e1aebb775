/* backup_packs - copies the packs that belong to the copy of a store's index (tools/dust/run/files/packs.h).
 *
 * They need not be held at the index's moment: rows are only added to a pack, so a later copy has all that the index refers to. One
 * that is dropped meanwhile is read from the file that the drop leaves (vfs/paths/pack_files.h). */
#ifndef DUST_TOOLS_BACKUP_BACKUP_PACKS_H
#define DUST_TOOLS_BACKUP_BACKUP_PACKS_H

#include "tools/dust/cli/command.h"

/* `copy` is that of `index`, whose dropped packs have been kept since before it was made. Returns an exit code. */
int backup_packs(const struct request *r, const char *index, const char *copy);

#endif
