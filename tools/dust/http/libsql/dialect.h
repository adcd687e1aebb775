/* dialect - where libSQL's clients and tools expect something else than SQLite gives on one connection. */
#ifndef DUST_TOOLS_HTTP_LIBSQL_DIALECT_H
#define DUST_TOOLS_HTTP_LIBSQL_DIALECT_H

#include <sqlite3.h>

#include "tools/dust/http/libsql/failure.h"
#include "tools/dust/http/libsql/pipeline.h"

/* BEGIN [TRANSACTION] READONLY. SQLite would take the last word for the name of an ordinary transaction. */
bool dialect_begins_read_only(const char *sql);

/* A ROLLBACK of the whole transaction. */
bool dialect_is_rollback(const char *sql);

/* Does the pipeline open a stream, set only PRAGMAs, and close it? Then its settings reach no statement. */
bool dialect_only_sets(const struct pipeline *p);

/* For a PRAGMA foreign_keys=OFF that reaches no statement. The client takes the keys to be off, and may go on to delete rows
 * that others refer to. That is harmless only if no foreign key has an action. Returns SQLITE_DONE if so, SQLITE_ROW with
 * the refusal in `failure`, or SQLite's error. */
int dialect_check_lost_keys_off(sqlite3 *db, struct failure *failure);

/* If the statement has failed because only libSQL has what it uses, this adds so to the error. */
void dialect_explain(const char *sql, struct failure *failure);

#endif
