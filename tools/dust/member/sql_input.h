/* sql_input - checks the SQL of `dust sql` before any of it runs.
 *
 * SQL from a stream is read to its end first, into a file without a name. So a dump that is cut, or is not UTF-8, changes nothing,
 * and a slow sender does not hold the write lock. Memory holds one statement. An int is an exit code. */
#ifndef DUST_TOOLS_DUST_SQL_INPUT_H
#define DUST_TOOLS_DUST_SQL_INPUT_H

#include <stdbool.h>

#include "tools/dust/common/sql_reader.h"
#include "tools/dust/member/sql_intent.h"

#define SQL_INPUT_PLACE_SIZE 300

/* The remedy for a command of the sqlite3 shell. */
#define DOT_COMMAND                                                                                                    \
    "this is a command of the sqlite3 shell, and not SQL. Run the shell with `dust run -- sqlite3 app.db`, or a "      \
    "script with "                                                                                                     \
    "`dust sql app.db < FILE`"

/* What has to be known before the database is opened. */
struct sql_needs {
    enum sql_intent intent;
    bool sets_consistency;
};

struct sql_input {
    const char *name;
    struct sql_reader reader; /* at the first statement */
};

int sql_input_check_argument(const char *sql, struct sql_needs *needs);

/* Reads and checks the stream that the argument names. sql_input_close has to follow, also after a failure. */
int sql_input_open(const char *argument, struct sql_input *in, struct sql_needs *needs);
void sql_input_close(struct sql_input *in);

/* Gets the next statement, or NULL at the end. */
int sql_input_next(struct sql_input *in, const char **sql);

/* The name and the line of that statement, for an error. */
const char *sql_input_place(const struct sql_input *in, char out[SQL_INPUT_PLACE_SIZE]);

#endif
