/* soundness - checks a database that some other program has made. Any thread. */
#ifndef DUST_TOOLS_COMMON_SOUNDNESS_H
#define DUST_TOOLS_COMMON_SOUNDNESS_H

#include <sqlite3.h>

/* Returns SQLITE_ROW, after which the statement's first column is "ok" or the first finding. It is to be finalized in any case. */
int soundness_check(sqlite3 *db, sqlite3_stmt **check);

/* For sqlite3_collation_needed. */
void soundness_invent_collation(void *ctx, sqlite3 *db, int encoding, const char *name);

#endif
