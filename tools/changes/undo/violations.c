/* foreign_key_check does not name the rows of a table WITHOUT ROWID, so of those only the numbers are compared. */
#include "tools/changes/undo/violations.h"

#include <string.h>

static const char references_sql[] = "SELECT DISTINCT s.name, f.\"table\" FROM main.sqlite_schema s, "
                                     "pragma_foreign_key_list(s.name, 'main') f WHERE s.type = 'table' AND s.rootpage";

static const char new_ones_sql[] = "SELECT child, row, parent FROM found GROUP BY child, row, parent, foreign_key "
                                   "HAVING sum(source = ?1) > max(sum(source = ?2), sum(source = ?3))";

int violations_open(sqlite3 **store, struct err *e)
{
    int rc = sqlite3_open_v2("", store, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE, "unix");

    rc = rc == SQLITE_OK ? sqlite3_exec(*store, "BEGIN; CREATE TABLE found(child, row, parent, foreign_key, source)",
                               NULL, NULL, NULL)
                         : rc;
    return rc == SQLITE_OK ? DUST_OK : sql_failure(*store, e);
}

static bool is_affected(const struct changeset *c, const char *child, const char *parent)
{
    const struct changed_table *gains = changeset_table(c, child), *loses = changeset_table(c, parent);

    return (gains != NULL && gains->rows.inserts + gains->rows.updates != 0) ||
           (loses != NULL && loses->rows.deletes + loses->rows.updates != 0);
}

static int check_table(sqlite3_stmt *add, sqlite3 *db, const char *table, bool may_fail, struct err *e)
{
    char *sql = sqlite3_mprintf("PRAGMA main.foreign_key_check(%Q)", table);
    sqlite3_stmt *found = NULL;
    int rc = sql != NULL ? sqlite3_prepare_v2(db, sql, -1, &found, NULL) : SQLITE_NOMEM, rv = DUST_OK;

    while (rv == DUST_OK && found != NULL && (rc = sqlite3_step(found)) == SQLITE_ROW) {
        for (int i = 0; i < 4; i++) {
            sqlite3_bind_value(add, i + 1, sqlite3_column_value(found, i));
        }
        rv = sqlite3_step(add) == SQLITE_DONE ? DUST_OK : sql_failure(sqlite3_db_handle(add), e);
        sqlite3_reset(add);
    }
    /* SQLite cannot enforce a key that does not fit its parent, so no application relies on one. */
    if (rv == DUST_OK && rc != SQLITE_DONE && !may_fail && strstr(sqlite3_errmsg(db), "foreign key mismatch") == NULL) {
        rv = sql_failure(db, e);
    }
    sqlite3_finalize(found);
    sqlite3_free(sql);
    return rv;
}

static int check_affected(sqlite3_stmt *add, sqlite3 *db, const struct changeset *c, bool may_fail, struct err *e)
{
    sqlite3_stmt *references = NULL;
    int rc = sqlite3_prepare_v2(db, references_sql, -1, &references, NULL), rv = DUST_OK;
    char *last = NULL;

    while (rv == DUST_OK && references != NULL && (rc = sqlite3_step(references)) == SQLITE_ROW) {
        const char *child = (const char *)sqlite3_column_text(references, 0);
        const char *parent = (const char *)sqlite3_column_text(references, 1);

        if ((last == NULL || strcmp(last, child) != 0) && is_affected(c, child, parent)) {
            sqlite3_free(last);
            last = sqlite3_mprintf("%s", child);
            rv = last != NULL ? check_table(add, db, last, may_fail, e) : out_of_memory(e);
        }
    }
    rv = rv == DUST_OK && rc != SQLITE_DONE ? sql_failure(db, e) : rv;
    sqlite3_finalize(references);
    sqlite3_free(last);
    return rv;
}

int violations_collect(
    sqlite3 *store, enum violation_source source, sqlite3 *db, const struct changeset *c, struct err *e)
{
    sqlite3_stmt *add = NULL;
    int rc = sqlite3_prepare_v2(store, "INSERT INTO found VALUES(?, ?, ?, ?, ?)", -1, &add, NULL), rv;

    rc = rc == SQLITE_OK ? sqlite3_bind_int(add, 5, source) : rc;
    rv = rc == SQLITE_OK ? check_affected(add, db, c, source == IN_OLD_VERSION, e) : sql_failure(store, e);
    sqlite3_finalize(add);
    return rv;
}

int violations_blame(sqlite3 *store, struct attempt *a, struct err *e)
{
    sqlite3_stmt *rows = NULL;
    int rc = sqlite3_prepare_v2(store, new_ones_sql, -1, &rows, NULL);

    if (rc != SQLITE_OK) {
        return sql_failure(store, e);
    }
    sqlite3_bind_int(rows, 1, WITH_UNDO);
    sqlite3_bind_int(rows, 2, WITHOUT_UNDO);
    sqlite3_bind_int(rows, 3, IN_OLD_VERSION);
    while (sqlite3_step(rows) == SQLITE_ROW) {
        const char *rowid = (const char *)sqlite3_column_text(rows, 1);

        conflict(a, "%s%s%s: a foreign key would refer to a row that %s does not have", sqlite3_column_text(rows, 0),
            rowid != NULL ? " rowid=" : "", rowid != NULL ? rowid : "", sqlite3_column_text(rows, 2));
    }
    return sqlite3_finalize(rows) == SQLITE_OK ? DUST_OK : sql_failure(store, e);
}
