/* checkpoint_pragma - PRAGMA wal_checkpoint as it begins to run.
 *
 * SQLite shows a PRAGMA to one file only, and when it is prepared (vfs/file/pragma.c). That leaves out the attached
 * databases, and what is committed before the statement runs. */
#ifndef DUST_EXT_CONN_CHECKPOINT_PRAGMA_H
#define DUST_EXT_CONN_CHECKPOINT_PRAGMA_H

#include "ext/conn/conn.h"

/* If the statement is that PRAGMA, brings the files that it means up to date. If that fails, it is interrupted, because the
 * statement hook has no other way to make it fail. */
void checkpoint_pragma_begin(struct conn *c, const char *sql);

#endif
