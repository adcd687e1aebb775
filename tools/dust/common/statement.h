/* statement - queries of which only the first row matters. */
#ifndef DUST_TOOLS_COMMON_STATEMENT_H
#define DUST_TOOLS_COMMON_STATEMENT_H

#include <sqlite3.h>
#include <stddef.h>
#include <stdint.h>

/* Prepares a statement, binds `text` to its first parameter unless that is NULL, and takes one step. Returns SQLITE_ROW,
 * SQLITE_DONE or an error. The caller finalizes *out in any case. */
static inline int statement_start(sqlite3 *db, const char *sql, const char *text, sqlite3_stmt **out)
{
    int rc = sqlite3_prepare_v2(db, sql, -1, out, NULL);

    if (rc == SQLITE_OK && text != NULL) {
        rc = sqlite3_bind_text(*out, 1, text, -1, SQLITE_TRANSIENT);
    }
    return rc == SQLITE_OK ? sqlite3_step(*out) : rc;
}

/* The first value of the first row, or `or_else` if there is no row or the query fails. */
static inline int64_t one_int(sqlite3 *db, const char *sql, int64_t or_else)
{
    sqlite3_stmt *stmt = NULL;
    int64_t value = statement_start(db, sql, NULL, &stmt) == SQLITE_ROW ? sqlite3_column_int64(stmt, 0) : or_else;

    sqlite3_finalize(stmt);
    return value;
}

/* The text in a column of a statement's row, with "" for NULL. */
static inline const char *column_text(sqlite3_stmt *row, int column)
{
    const char *text = (const char *)sqlite3_column_text(row, column);

    return text != NULL ? text : "";
}

#endif
