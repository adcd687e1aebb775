/* deadline - enforces --timeout on calls in which the library would wait longer.
 *
 * The library waits at least 5 s for a leader, 15 s for a host process and 30 s for a membership change, and a client
 * process cannot shorten these waits. So a timer runs during such a call, and ends the process with EXIT_BUSY. A member
 * survives that as it survives a crash. The timer never runs during a commit, whose outcome the user has to learn.
 *
 * Without --timeout these functions do nothing. Main thread only. */
#ifndef DUST_TOOLS_DEADLINE_H
#define DUST_TOOLS_DEADLINE_H

#include <sqlite3.h>

#include "tools/dust/cli/command.h"

/* Start the timer. It starts over if the files of the database `path` have grown, as they do while data is fetched.
 * `why` becomes part of the error message. Both must stay valid. */
void deadline_begin(const struct request *r, const char *path, const char *why);
void deadline_end(void);

/* Start the timer if no leader is known and `stmt` needs one. NULL stands for preparing a statement, which may read the
 * schema. The timer stops by itself when the statement makes progress or begins to commit. */
void deadline_begin_statement(const struct request *r, sqlite3 *db, sqlite3_stmt *stmt);

#endif
