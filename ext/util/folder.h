/* folder - the folder app.db-dust beside a member's database: made and removed, durably. Any thread. */
#ifndef DUST_EXT_FOLDER_H
#define DUST_EXT_FOLDER_H

#include <stdbool.h>

#include "vfs/util/err.h"

/* Make the folder of the database `path`. DUST_EXISTS, DUST_IO, DUST_FULL. */
int folder_make(const char *path, struct err *e);

/* Say why the existing folder of the database `path` is in the way. Returns DUST_EXISTS. */
int folder_refuse(const char *path, struct err *e);

/* Remove all that dust makes in the folder, except the files `host` and `bootstrap`. */
int folder_clear(const char *path, struct err *e);

/* Is another process at work in this folder (app.db-dust)? Not for one that this process has open. */
bool folder_in_use(const char *dir);

/* Remove it, with all that dust makes in it. DUST_IO: it is still there, or a part of it; the text says what to do. e may
 * be NULL. */
int folder_remove(const char *path, struct err *e);

/* As folder_remove, after a failure that *e tells of: when something is left, its text says that as well. */
void folder_undo(const char *path, struct err *e);

/* Can a new database have this name? Not if there is one, or a member's folder, or a journal or WAL that an earlier one has
 * left: SQLite would put what is in it into the new one. DUST_EXISTS, with the name. */
int folder_check_new(const char *path, struct err *e);

/* Flush the names in the folder that `path` is in. */
int folder_flush_parent(const char *path, struct err *e);

#endif
