/* unistr - the SQL function unistr(), for a SQLite that is older than 3.50. The sqlite3 shell has used it since
 * then to dump text with control characters. */
#ifndef DUST_TOOLS_COMMON_UNISTR_H
#define DUST_TOOLS_COMMON_UNISTR_H

#include <sqlite3.h>
#include <stdbool.h>

/* Adds the function to the connection, or removes it. Does nothing if SQLite has its own. */
void unistr_provide(sqlite3 *db, bool provide);

#endif
