/* probes - finds out, once for each copy of SQLite, whether it behaves in the ways that dust relies on and SQLite does not document.
 * The results are in struct sqlite_lib. Until they are, or if they are negative, dust takes the slower way. Any thread. */
#ifndef DUST_EXT_CONN_PROBES_H
#define DUST_EXT_CONN_PROBES_H

#include "vfs/file/lib.h"

/* It opens a connection in memory, which runs the automatic extensions. A call from there does nothing. */
void probes_run(struct sqlite_lib *lib);

#endif
