/* schema - lets the commands that look after a member work whatever its schema is.
 *
 * The commands query temp.dust_status and so on: a user's table hides only the name in `main`. */
#ifndef DUST_TOOLS_DUST_SCHEMA_H
#define DUST_TOOLS_DUST_SCHEMA_H

#include <sqlite3.h>

/* For a connection with schema_ignore_errors: says on stderr if it leaves a definition out. */
void schema_warn_of_errors(sqlite3 *db, const char *path);

#endif
