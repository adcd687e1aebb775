/* vacuum - PRAGMA page_size on a database with tables counts for VACUUM INTO, but not for VACUUM, as in WAL mode.
 *
 * SQLite keeps one value for both. So the file keeps it from SQLite (vfs/file/pragma.c), and the statement hook passes
 * it on just before a VACUUM INTO. Without the hook, the copy keeps the database's page size. */
#ifndef DUST_EXT_CONN_VACUUM_H
#define DUST_EXT_CONN_VACUUM_H

#include "ext/conn/conn.h"

/* From the statement hook, when `sql` begins to run. */
void vacuum_set_page_size(struct conn *c, const char *sql);

#endif
