/* query_plan - finds the queries whose work grows with the number of files.
 *
 * Commits wait for the thread that runs these queries, and a test has too few files to notice a slow one. So a build with assertions
 * has the plan of each statement checked when it is prepared (sql.c). Any table counts as growing unless query_plan.c lists it.
 *
 * It does not see a search over a wide range of an index, a table under an alias, or a script. Any thread. */
#ifndef DUST_TOOLS_FILE_REPLICATION_QUERY_PLAN_H
#define DUST_TOOLS_FILE_REPLICATION_QUERY_PLAN_H

#include <sqlite3.h>
#include <stdbool.h>

/* One of these is in the text of a statement that may scan. */
#define NOT_RECURRING " /* not recurring */" /* it runs at a start, a takeover or a stop, or for a command */
#define FIRST_ROWS " /* first rows */"       /* it reads only the first few rows, in the table's own order */

/* Returns whether the statement scans a growing table without saying so. `step` gets that step of its plan. */
bool query_plan_has_scan(sqlite3 *db, const char *text, char *step, int step_size);

#endif
