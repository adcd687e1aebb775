/* behind_log - tells the user that what is read from a member may lack commits that are in its log. */
#ifndef DUST_TOOLS_DUST_BEHIND_LOG_H
#define DUST_TOOLS_DUST_BEHIND_LOG_H

#include <sqlite3.h>

/* Call it before reading. It warns once in a process. Returns EXIT_INCOMPLETE if the member may itself have acknowledged
 * such a commit, because it has not caught up since it started; otherwise EXIT_OK. */
int behind_log_warn(sqlite3 *db, const char *path);

#endif
