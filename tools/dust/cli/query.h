/* query - single values from a connection, and what its errors mean to whoever called the command. */
#ifndef DUST_TOOLS_DUST_QUERY_H
#define DUST_TOOLS_DUST_QUERY_H

#include <sqlite3.h>
#include <stdbool.h>
#include <stdint.h>

#include "tools/dust/common/statement.h"

#define STALE "PRAGMA dust_consistency = stale"

/* Complain about what this connection was last told. */
int complain_sql(sqlite3 *db, const char *what);

/* The same for a failed open, whose handle can run no statement. */
int complain_open(sqlite3 *db, const char *what);

/* The exit code for an error of SQLite's. */
int exit_code(int rc);

/* One value, as text, by sqlite3_malloc; NULL on failure (the connection knows why) and for NULL. arg may be NULL. */
char *one_text(sqlite3 *db, const char *sql, const char *arg);

/* Print the text that this gives, or complain. An exit code. */
int print_answer(sqlite3 *db, const char *sql, const char *arg);

/* If a member's failure to start is about its key file, this says so without naming the database, and returns true. */
bool complain_of_key_file(const char *failure);

#endif
