/* sql - a connection that keeps its statements prepared, and its first failure.
 *
 * After a failure, which `error` holds, no statement runs until that is cleared. So a query then seems to have no row, and whoever
 * acts on a missing row has to look at the error first. One thread. */
#ifndef DUST_TOOLS_FILE_REPLICATION_SQL_H
#define DUST_TOOLS_FILE_REPLICATION_SQL_H

#include <sqlite3.h>
#include <stdbool.h>
#include <stdint.h>

#include "tools/dust/run/files/query_plan.h"
#include "vfs/util/err.h"

#define SQL_STATEMENTS_MAX 128

struct sql {
    sqlite3 *db;
    struct err *error;
    struct sql *ahead;           /* its transaction ends before this one's, and it has the same `error`; may be NULL */
    bool has_failed, is_corrupt; /* this connection, since it was opened */
    struct {
        const char *text;
        sqlite3_stmt *stmt;
    } prepared[SQL_STATEMENTS_MAX];
};

bool sql_open(struct sql *c, const char *name, int flags, const char *vfs, struct err *error);
void sql_close(struct sql *c);
bool sql_script(struct sql *c, const char *text);

/* `text` is a literal. Each letter of `types` takes a parameter: i an int64_t, t a text or NULL, k a text that is bound as a blob,
 * b a pointer and a size_t, and n an int64_t and a text that takes its place unless it is NULL.
 * A statement that scans a table has to say why (query_plan.h).
 * Returns the statement at its first row, or NULL. It is reset after its last row, or by sql_end. */
sqlite3_stmt *sql_query(struct sql *c, const char *text, const char *types, ...);
sqlite3_stmt *sql_next(struct sql *c, sqlite3_stmt *stmt);

/* Runs a statement to its first row, and returns the first value there, or 0. */
int64_t sql_run(struct sql *c, const char *text, const char *types, ...);

/* Never NULL. */
const char *sql_text(sqlite3_stmt *stmt, int column);

/* These do nothing within a transaction. */
void sql_begin_read(struct sql *c);
void sql_begin_write(struct sql *c);

/* Commits, or rolls back after a failure. Returns whether there has been none. */
bool sql_end(struct sql *c);

#endif
