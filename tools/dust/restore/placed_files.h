/* placed_files - lets a restore into an existing directory be repeated after an interruption.
 *
 * Such a restore moves its databases into place one by one, and then writes out their files. Until it has finished, a list in
 * its work directory says which databases it has brought.
 *
 * Invariant: they are taken back only if none has been changed or has become a member. Otherwise somebody is using them, and the
 * next restore refuses to overwrite them. Files that were written out stay, and the next restore accepts those with the same content.
 *
 * `work` lies directly in the restored directory. One thread at a time. */
#ifndef DUST_TOOLS_DUST_PLACED_FILES_H
#define DUST_TOOLS_DUST_PLACED_FILES_H

#include "tools/dust/archive/core/module.h"

/* Writes the list durably, while the databases are still in `work`. They must not be written to afterwards, except for stores. */
int placed_files_note(const struct restored *r, const char *work, struct err *e);

/* The restore has finished. */
int placed_files_keep(const char *work, struct err *e);

/* Deletes the databases of an unfinished restore, if there is one. */
void placed_files_take_back(const char *work);

#endif
