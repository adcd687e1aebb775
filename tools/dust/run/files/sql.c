#include "tools/dust/run/files/sql.h"

#include <assert.h>
#include <stdarg.h>
#include <string.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/common/statement.h"
#include "vfs/file/other_members.h"

/* Keeps SQLite's result as the error if it is the first failure. Returns whether there has been none. */
static bool check(struct sql *c, int rc)
{
    bool has_failed = rc != SQLITE_OK && rc != SQLITE_ROW && rc != SQLITE_DONE;

    c->has_failed = c->has_failed || has_failed;
    c->is_corrupt = c->is_corrupt || rc == SQLITE_CORRUPT || rc == SQLITE_NOTADB;
    if (has_failed && c->error->code == DUST_OK) {
        const char *path = c->db != NULL ? sqlite3_db_filename(c->db, "main") : NULL;

        err_set(c->error, (rc & 0xff) == SQLITE_FULL ? DUST_FULL : DUST_AGAIN, "%s: %s",
            path != NULL ? path : "the store of the files", sqlite3_errmsg(c->db));
        strip_extension_prefix(c->error->text);
    }
    return c->error->code == DUST_OK;
}

bool sql_open(struct sql *c, const char *name, int flags, const char *vfs, struct err *error)
{
    *c = (struct sql){.error = error};
    if (!check(c, sqlite3_open_v2(name, &c->db, flags | SQLITE_OPEN_NOMUTEX, vfs))) {
        sql_close(c);
        return false;
    }
    sqlite3_file_control(c->db, "main", FCNTL_NO_READ_LEASE, NULL);
    sqlite3_db_config(c->db, SQLITE_DBCONFIG_ENABLE_TRIGGER, 0, NULL); /* another user may have written the schema */
    sqlite3_db_config(c->db, SQLITE_DBCONFIG_ENABLE_VIEW, 0, NULL);
    sqlite3_db_config(c->db, SQLITE_DBCONFIG_TRUSTED_SCHEMA, 0, NULL);
    return true;
}

void sql_close(struct sql *c)
{
    for (size_t i = 0; i < SQL_STATEMENTS_MAX; i++) {
        sqlite3_finalize(c->prepared[i].stmt);
    }
    sqlite3_close(c->db);
    *c = (struct sql){.error = c->error};
}

bool sql_script(struct sql *c, const char *text)
{
    return check(c, SQLITE_OK) && check(c, sqlite3_exec(c->db, text, NULL, NULL, NULL));
}

#ifndef NDEBUG
static bool scans_growing_table(const struct sql *c, const char *text)
{
    char step[ERR_TEXT_MAX];
    bool has_scan = query_plan_has_scan(c->db, text, step, sizeof step);

    if (has_scan) {
        log_warning("a query grows with the data (%s). Give it an index, or see query_plan.h: %s", step, text);
    }
    return has_scan;
}
#endif

/* Returns the statement for this text, which is prepared at its first use. The text is a literal, so its address
 * identifies it. */
static sqlite3_stmt *prepare(struct sql *c, const char *text)
{
    size_t i = 0;

    while (c->prepared[i].text != NULL && c->prepared[i].text != text) {
        i++;
        assert(i < SQL_STATEMENTS_MAX);
    }
    if (c->prepared[i].text == NULL && check(c, sqlite3_prepare_v2(c->db, text, -1, &c->prepared[i].stmt, NULL))) {
        assert(!scans_growing_table(c, text));
        c->prepared[i].text = text;
    }
    sqlite3_reset(c->prepared[i].stmt);
    return c->prepared[i].stmt;
}

/* Binds the parameters as sql.h describes, and steps the statement to its first row. Returns NULL if there is none. */
static sqlite3_stmt *start(struct sql *c, const char *text, const char *types, va_list values)
{
    sqlite3_stmt *stmt = check(c, SQLITE_OK) ? prepare(c, text) : NULL;

    for (int i = 0; stmt != NULL && types[i] != '\0'; i++) {
        if (types[i] == 'i') {
            check(c, sqlite3_bind_int64(stmt, i + 1, va_arg(values, int64_t)));
        } else if (types[i] == 'n') {
            int64_t number = va_arg(values, int64_t);
            const char *instead = va_arg(values, const char *);

            check(c, instead != NULL ? sqlite3_bind_text(stmt, i + 1, instead, -1, SQLITE_TRANSIENT)
                                     : sqlite3_bind_int64(stmt, i + 1, number));
        } else if (types[i] == 't') {
            check(c, sqlite3_bind_text(stmt, i + 1, va_arg(values, const char *), -1, SQLITE_TRANSIENT));
        } else {
            const char *bytes = va_arg(values, const char *);
            size_t n = types[i] == 'k' ? strlen(bytes) : va_arg(values, size_t);

            /* A null pointer would be bound as NULL, and not as an empty blob. */
            check(c, sqlite3_bind_blob64(stmt, i + 1, n != 0 ? bytes : "", n, SQLITE_TRANSIENT));
        }
    }
    return stmt != NULL ? sql_next(c, stmt) : NULL;
}

sqlite3_stmt *sql_next(struct sql *c, sqlite3_stmt *stmt)
{
    int rc = check(c, SQLITE_OK) ? sqlite3_step(stmt) : SQLITE_DONE;

    if (rc == SQLITE_ROW) {
        return stmt;
    }
    check(c, rc);
    sqlite3_reset(stmt);
    return NULL;
}

sqlite3_stmt *sql_query(struct sql *c, const char *text, const char *types, ...)
{
    sqlite3_stmt *stmt;
    va_list values;

    va_start(values, types);
    stmt = start(c, text, types, values);
    va_end(values);
    return stmt;
}

int64_t sql_run(struct sql *c, const char *text, const char *types, ...)
{
    sqlite3_stmt *stmt;
    va_list values;
    int64_t result;

    va_start(values, types);
    stmt = start(c, text, types, values);
    va_end(values);
    result = stmt != NULL ? sqlite3_column_int64(stmt, 0) : 0;
    sqlite3_reset(stmt);
    return result;
}

const char *sql_text(sqlite3_stmt *stmt, int column)
{
    return column_text(stmt, column);
}

static bool is_in_transaction(const struct sql *c)
{
    return c->db != NULL && !sqlite3_get_autocommit(c->db);
}

void sql_begin_read(struct sql *c)
{
    if (!is_in_transaction(c)) {
        sql_run(c, "BEGIN", "");
    }
}

void sql_begin_write(struct sql *c)
{
    if (!is_in_transaction(c)) {
        sql_run(c, "BEGIN IMMEDIATE", "");
    }
}

/* Resets the open statements, and commits, or rolls back after a failure. */
static void end_transaction(struct sql *c)
{
    for (size_t i = 0; i < SQL_STATEMENTS_MAX; i++) {
        if (sqlite3_stmt_busy(c->prepared[i].stmt)) {
            sqlite3_reset(c->prepared[i].stmt);
        }
    }
    if (is_in_transaction(c)) {
        sql_run(c, "COMMIT", "");
    }

    /* The commit has failed, or did not run because of an earlier failure. */
    if (is_in_transaction(c)) {
        sqlite3_exec(c->db, "ROLLBACK", NULL, NULL, NULL);
    }
}

bool sql_end(struct sql *c)
{
    if (c->ahead != NULL && c->ahead->db != NULL) {
        end_transaction(c->ahead);
    }
    end_transaction(c);
    return check(c, SQLITE_OK);
}
