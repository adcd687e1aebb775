#include "tools/dust/http/backup/load_warnings.h"

#include <stdarg.h>
#include <string.h>

#include "tools/dust/common/statement.h"
#include "tools/dust/http/sql/session.h"

#define SUBSEC_SINCE 3042000

/* Compiling these statements resolves every name in an object's constraints, defaults, indexes and triggers. A table
 * that has the name of a pragma function does not hide the one in `temp`. */
static const char uses_sql[] =
    "SELECT m.type, m.name, CASE WHEN l.type = 'table' THEN printf("
    "    'INSERT INTO \"%w\" DEFAULT VALUES; DELETE FROM \"%w\"; UPDATE \"%w\" SET %s', m.name, m.name, m.name,"
    "    (SELECT group_concat(printf('\"%w\" = NULL', name)) FROM temp.pragma_table_info(m.name)))"
    "    ELSE printf('SELECT * FROM \"%w\"', m.name) END "
    "FROM temp.pragma_table_list l CROSS JOIN sqlite_master m ON m.name = l.name AND m.type <> 'trigger' "
    "WHERE l.schema = 'main' AND l.type <> 'shadow' AND m.name NOT LIKE 'sqlite/_%' ESCAPE '/' ORDER BY m.rowid";

static const char defaults_sql[] =
    "SELECT m.name, c.name, c.dflt_value FROM sqlite_master m CROSS JOIN temp.pragma_table_info(m.name) c "
    "WHERE m.type = 'table' AND m.rootpage > 0 AND (instr(c.dflt_value, '(') OR instr(c.dflt_value, '->'))";

/* Trying a default does not show the modifier in a trigger or a view, or inside coalesce(). */
static const char subsec_sql[] = "SELECT type, name FROM sqlite_master "
                                 "WHERE sql LIKE '%''subsec''%' OR sql LIKE '%''subsecond''%'";

struct survey {
    struct load_warnings *warnings;
    struct session *session;
    sqlite3 *db;
};

__attribute__((format(printf, 2, 3))) static void warn(struct survey *s, const char *format, ...)
{
    struct load_warnings *w = s->warnings;
    char *text = NULL;
    va_list ap;

    va_start(ap, format);
    if (w->n <= LOAD_WARNINGS_MAX) {
        text = sqlite3_vmprintf(w->n < LOAD_WARNINGS_MAX ? format : "further warnings are left out", ap);
    }
    va_end(ap);
    if (text != NULL) {
        w->texts[w->n++] = text;
    }
}

static bool is_fault_of_schema(int rc)
{
    return (rc & 0xff) == SQLITE_ERROR || (rc & 0xff) == SQLITE_AUTH;
}

/* Compiles the statements that use one table or view, without running them, and warns if that fails. */
static void try_uses(struct survey *s, sqlite3_stmt *object)
{
    const char *sql = column_text(object, 2);
    int rc = SQLITE_OK;

    while (rc == SQLITE_OK && *sql != '\0') {
        sqlite3_stmt *stmt = NULL;

        rc = sqlite3_prepare_v2(s->db, sql, -1, &stmt, &sql);
        sqlite3_finalize(stmt);
    }
    if (is_fault_of_schema(rc)) {
        warn(s, "some statements on %s %s will fail with this server's SQLite %s: %s", column_text(object, 0),
            column_text(object, 1), sqlite3_libversion(), session_error(s->session));
    }
}

/* Evaluates a column's default, and warns if it fails or gives NULL. A default that does not compile has been found by
 * try_uses. One that mentions NULL may be meant to give it. */
static void try_default(struct survey *s, sqlite3_stmt *column)
{
    const char *expression = column_text(column, 2);
    char *sql = sqlite3_mprintf("SELECT (%s\n) IS NULL", expression);
    sqlite3_stmt *stmt = NULL;

    if (sql != NULL && sqlite3_prepare_v2(s->db, sql, -1, &stmt, NULL) == SQLITE_OK) {
        int rc = sqlite3_step(stmt);
        bool is_null = rc == SQLITE_ROW && sqlite3_column_int(stmt, 0) && strcasestr(expression, "null") == NULL;

        if (is_null || is_fault_of_schema(rc)) {
            warn(s, "the default of %s.%s, %.200s, %s with this server's SQLite %s: %s", column_text(column, 0),
                column_text(column, 1), expression, is_null ? "is NULL" : "fails", sqlite3_libversion(),
                is_null ? "give the column a value in each INSERT, or change the default" : session_error(s->session));
        }
    }
    sqlite3_finalize(stmt);
    sqlite3_free(sql);
}

static void note_subsec(struct survey *s, sqlite3_stmt *object)
{
    warn(s, "%s %s uses the date modifier 'subsec', which needs SQLite 3.42 and gives NULL with this server's %s",
        column_text(object, 0), column_text(object, 1), sqlite3_libversion());
}

static void for_each_row(struct survey *s, const char *sql, void (*look)(struct survey *, sqlite3_stmt *))
{
    sqlite3_stmt *rows = NULL;
    int rc = sqlite3_prepare_v2(s->db, sql, -1, &rows, NULL);

    while ((rc == SQLITE_OK || rc == SQLITE_ROW) && (rc = sqlite3_step(rows)) == SQLITE_ROW) {
        look(s, rows);
    }
    if (rc != SQLITE_DONE) {
        warn(s, "the schema could not be checked: %s", session_error(s->session));
    }
    sqlite3_finalize(rows);
}

/* Collects and logs a warning for each thing that the loaded schema needs and this SQLite lacks. */
void load_warnings_init(struct load_warnings *w, struct http_database *d)
{
    struct server *server = d->server;
    char error[HTTP_ERROR_MAX];
    struct survey s = {.warnings = w, .session = session_take_for_server(d, SESSION_WRITE, LEVEL_CURRENT, error)};

    w->n = 0;
    if (s.session == NULL) {
        warn(&s, "the schema could not be checked: %s", error);
    } else {
        s.db = session_db(s.session);
        session_limit(s.session, server->options.statement_ms);
        for_each_row(&s, uses_sql, try_uses);
        for_each_row(&s, defaults_sql, try_default);
        if (sqlite3_libversion_number() < SUBSEC_SINCE) {
            for_each_row(&s, subsec_sql, note_subsec);
        }
        session_give(s.session);
    }
    for (size_t i = 0; i < w->n; i++) {
        server_log(server, "warning: after a load: %s", w->texts[i]);
    }
}

void load_warnings_deinit(struct load_warnings *w)
{
    while (w->n > 0) {
        sqlite3_free(w->texts[--w->n]);
    }
}
