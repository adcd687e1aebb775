/* old_sqlite - keeps a shared SQLite that is too old for dust away from replicated files. It works as usual for all others. Part of
 * libdust-run. */
#ifndef DUST_TOOLS_PRELOAD_OLD_SQLITE_H
#define DUST_TOOLS_PRELOAD_OLD_SQLITE_H

#include <stdbool.h>

/* False: the program's SQLite is new enough, or its opens cannot be checked. One thread at a time. */
bool old_sqlite_restrict(void);

#endif
