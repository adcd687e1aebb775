/* checkpoint_reader - a member's file that is open as a plain one, because the user may only read it.
 *
 * Such a file shows the last checkpoint (ext/member/permission.h). SQLite ignores a PRAGMA that it does not know, so
 * the file itself refuses a PRAGMA dust_consistency that asks for more. Everything else goes to its own methods. */
#ifndef DUST_VFS_CHECKPOINT_READER_H
#define DUST_VFS_CHECKPOINT_READER_H

#include "vfs/file/lib.h"

/* Makes an open file such a file, unless it is one already. If `level` is not NULL, the PRAGMA without a value answers
 * with that constant until a level is set. Returns SQLITE_OK, or SQLITE_NOMEM with the file unchanged. */
int checkpoint_reader_wrap(struct sqlite_lib *lib, sqlite3_file *file, const char *level);

#endif
