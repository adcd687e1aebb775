#include "tools/dust/http/libsql/dialect.h"

#include <stdio.h>
#include <string.h>

#include "tools/dust/common/statement.h"
#include "vfs/util/text_match.h"

bool dialect_begins_read_only(const char *sql)
{
    return SQL_BEGINS_WITH(sql, "BEGIN", "READONLY") || SQL_BEGINS_WITH(sql, "BEGIN", "TRANSACTION", "READONLY") ||
           SQL_BEGINS_WITH(sql, "BEGIN", "DEFERRED IMMEDIATE EXCLUSIVE", "TRANSACTION", "READONLY");
}

bool dialect_is_rollback(const char *sql)
{
    return sql_kind(sql) == SQL_END && SQL_BEGINS_WITH(sql, "ROLLBACK");
}

static bool has_only_pragmas(const char *sql)
{
    for (sql = sql_skip_blanks(sql); *sql != '\0'; sql = sql_next_statement(sql)) {
        if (!SQL_BEGINS_WITH(sql, "PRAGMA")) {
            return false;
        }
    }
    return true;
}

bool dialect_only_sets(const struct pipeline *p)
{
    if (p->baton != NULL || !p->closes) {
        return false;
    }
    for (const struct stream_request *request = p->requests; request < p->requests + p->n_requests; request++) {
        for (size_t i = 0; i < request->n_steps; i++) {
            if (request->steps[i].item.sql != NULL && !has_only_pragmas(request->steps[i].item.sql)) {
                return false;
            }
        }
    }
    return true;
}

int dialect_check_lost_keys_off(sqlite3 *db, struct failure *failure)
{
    static const char sql[] = "SELECT t.name FROM main.sqlite_master t, pragma_foreign_key_list(t.name) k "
                              "WHERE t.type = 'table' AND (k.on_delete NOT IN ('NO ACTION', 'RESTRICT') "
                              "OR k.on_update NOT IN ('NO ACTION', 'RESTRICT'))";
    sqlite3_stmt *stmt = NULL;
    int rc = statement_start(db, sql, NULL, &stmt);

    if (rc == SQLITE_ROW) {
        failure_set(failure, CODE_UNSUPPORTED,
            "PRAGMA foreign_keys=OFF would end with this request, and later ones could then delete or change rows of "
            "\"%.200s\" through its foreign key. Send it together with the statements that need it, as migrate() and "
            "executeMultiple() do. With Drizzle, use `drizzle-kit generate` and `migrate` instead of `push`",
            column_text(stmt, 0));
    }
    sqlite3_finalize(stmt);
    return rc;
}

static const char *missing_feature(const char *sql, const char *error)
{
    bool is_syntax = strstr(error, "syntax error") != NULL;

    if (is_syntax && SQL_BEGINS_WITH(sql, "ALTER", "TABLE") && strcasestr(sql, "ALTER COLUMN") != NULL) {
        return "ALTER COLUMN ... TO. Rebuild the table instead. With Drizzle, generate migrations in the dialect "
               "sqlite";
    }
    if (has_prefix_any_case(error, "no such function: vector") ||
        has_prefix_any_case(error, "no such function: libsql_vector") ||
        has_prefix_any_case(error, "no such table: vector_top_k")) {
        return "vector search";
    }
    if (SQL_BEGINS_WITH(sql, "CREATE") && strcasestr(error, "RANDOM") != NULL &&
        strcasestr(sql, "RANDOM ROWID") != NULL) {
        return "RANDOM ROWID";
    }
    return is_syntax && SQL_BEGINS_WITH(sql, "CREATE", "FUNCTION") ? "CREATE FUNCTION" : NULL;
}

void dialect_explain(const char *sql, struct failure *failure)
{
    const char *feature = missing_feature(sql, failure->text);
    size_t n = strlen(failure->text);

    if (feature != NULL) {
        snprintf(failure->text + n, sizeof failure->text - n, ". dust runs SQLite, and only libSQL has %s", feature);
    }
}
