/* The dump has rqlite's form. Where that would not load back to the same content, it has that of the sqlite3 shell: a
 * virtual table is written straight into sqlite_master, and its data goes with the ordinary tables that store it.
 *
 * One query lists the steps of the dump. Each step is a statement, perhaps followed by the rows of a table. */
#include "tools/dust/http/backup/backup_sql.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tools/dust/common/literal.h"

#define BATCH_BYTES (32 << 10)

/* ?1 is the list of tables. `picked` is those tables, with the shadow tables of the virtual ones. */
#define PICKED_SQL                                                                                                     \
    "WITH RECURSIVE list(name, rest) AS (SELECT NULL, ?1 || ',' UNION ALL"                                             \
    "    SELECT trim(substr(rest, 1, instr(rest, ',') - 1)), substr(rest, instr(rest, ',') + 1)"                       \
    "    FROM list WHERE rest <> ''),"                                                                                 \
    "picked(name) AS (SELECT name FROM pragma_table_list WHERE schema = 'main' AND name NOT LIKE 'sqlite/_%' "         \
    "ESCAPE '/'"                                                                                                       \
    "    AND (?1 = '' OR name COLLATE NOCASE IN (SELECT name FROM list) OR type = 'shadow' AND"                        \
    "        rtrim(name, replace(name, '_', '')) COLLATE NOCASE IN (SELECT name || '_' FROM list)))"

/* The columns: a statement; the table whose rows follow it; whether the rows need their rowids. They do if the table
 * may be the content of a full-text index, which refers to them. */
static const char steps_sql[] = PICKED_SQL
    ", objects AS (SELECT rowid AS n, *, type = 'table' AND rootpage = 0 AS is_virtual FROM sqlite_master"
    "    WHERE sql NOT NULL AND tbl_name COLLATE NOCASE IN picked)"
    "SELECT statement, rows_of, with_rowid FROM ("
    "SELECT 0 AS part, 0 AS n, 'PRAGMA foreign_keys=OFF' AS statement, NULL AS rows_of, 0 AS with_rowid"
    " UNION ALL SELECT 1, 0, 'BEGIN TRANSACTION', NULL, 0"
    " UNION ALL SELECT 2, name, sql, name, EXISTS (SELECT 1 FROM objects v WHERE v.is_virtual"
    "        AND v.sql LIKE '%content%' AND instr(lower(v.sql), lower(t.name)))"
    "    FROM objects t WHERE type = 'table' AND NOT is_virtual"
    " UNION ALL SELECT 3, 0, 'PRAGMA writable_schema=ON', NULL, 0 WHERE (SELECT max(is_virtual) FROM objects)"
    " UNION ALL SELECT 4, name, printf('INSERT INTO sqlite_master(type,name,tbl_name,rootpage,sql)"
    "VALUES(''table'',%Q,%Q,0,%Q)', name, name, sql), NULL, 0 FROM objects WHERE is_virtual"
    " UNION ALL SELECT 5, 0, 'PRAGMA writable_schema=RESET', NULL, 0 WHERE (SELECT max(is_virtual) FROM objects)"
    " UNION ALL SELECT 6, 0, NULL, name, 0 FROM sqlite_master WHERE name = 'sqlite_sequence'"
    " UNION ALL SELECT 7 + (type = 'trigger'), n, sql, NULL, 0 FROM objects WHERE type <> 'table'"
    " UNION ALL SELECT 9, 0, 'ANALYZE \"sqlite_master\"', name, 0 FROM sqlite_master WHERE name = 'sqlite_stat1'"
    " UNION ALL SELECT 10, 0, 'PRAGMA user_version=' || user_version, NULL, 0 FROM pragma_user_version"
    "    WHERE user_version AND ?1 = ''"
    " UNION ALL SELECT 11, 0, 'PRAGMA application_id=' || application_id, NULL, 0 FROM pragma_application_id"
    "    WHERE application_id AND ?1 = ''"
    " UNION ALL SELECT 12, 0, 'COMMIT', NULL, 0"
    ") ORDER BY part, n";

/* The names in the list that are no table or view. A list of only commas and spaces counts as such a name. */
static const char unknown_sql[] =
    PICKED_SQL "SELECT name FROM list WHERE name <> '' AND name COLLATE NOCASE NOT IN picked"
               " UNION ALL SELECT ?1 WHERE ?1 <> '' AND NOT EXISTS (SELECT 1 FROM picked)";

enum { STEP_STATEMENT, STEP_TABLE, STEP_WITH_ROWID };

/* The columns that can be inserted, and a name of the rowid that no column has taken. */
static const char columns_sql[] =
    "SELECT group_concat(printf('\"%w\"', name), ','), (SELECT column1 FROM (VALUES('rowid'), ('_rowid_'), ('oid'))"
    "    WHERE column1 COLLATE NOCASE NOT IN (SELECT name FROM pragma_table_xinfo(?1))"
    "    AND NOT (SELECT wr FROM pragma_table_list(?1)))"
    "FROM pragma_table_xinfo(?1) WHERE NOT hidden";

struct dump {
    struct server *server;
    struct session *session;
    sqlite3 *db;
    char *tables;
    sqlite3_stmt *steps, *parser;
    sqlite3_stmt *rows; /* NULL between tables */
    char *insert;       /* the text before each row's values */
    bool is_sequence;   /* the rows are those of sqlite_sequence */
    sqlite3_str *text;  /* produced, and sent up to `sent` */
    int sent;
    bool ended;
    char cause[HTTP_ERROR_MAX]; /* of the first failure */
};

/* Keeps the cause of a failure, which the next call to SQLite would clear, and returns it. */
static const char *note_cause(struct dump *d, int rc)
{
    if (d->cause[0] == '\0') {
        bool is_sessions = (rc & 0xff) == (sqlite3_errcode(d->db) & 0xff);

        snprintf(d->cause, sizeof d->cause, "%s", is_sessions ? session_error(d->session) : sqlite3_errstr(rc));
    }
    return d->cause;
}

/* Prepares a statement, and binds `parameter` if it has one. A NULL for `sql` counts as a lack of memory. */
static int prepare_with(struct dump *d, const char *sql, const char *parameter, sqlite3_stmt **out)
{
    int rc = sql != NULL ? sqlite3_prepare_v2(d->db, sql, -1, out, NULL) : SQLITE_NOMEM;

    if (rc != SQLITE_OK || sqlite3_bind_parameter_count(*out) == 0) {
        return rc;
    }
    return sqlite3_bind_text(*out, 1, parameter, -1, SQLITE_TRANSIENT);
}

/* Returns the query for a table's rows. Of SQLite's own tables, it selects only the rows about the tables that are
 * dumped. */
static char *rows_sql(const char *table, const char *columns, const char *rowid)
{
    if (strcmp(table, "sqlite_sequence") == 0) {
        return sqlite3_mprintf(
            "%s SELECT name, max(seq) FROM sqlite_sequence WHERE name IN picked GROUP BY name", PICKED_SQL);
    }
    if (strcmp(table, "sqlite_stat1") == 0) {
        return sqlite3_mprintf("%s SELECT * FROM sqlite_stat1 WHERE tbl IN picked", PICKED_SQL);
    }
    /* An index could give the rows in another order, and so with other rowids. */
    return sqlite3_mprintf("SELECT %s%s%s FROM \"%w\" NOT INDEXED", rowid, rowid != NULL ? "," : "", columns, table);
}

/* Keeps the reason why a table's query cannot be prepared. SQLite names a missing collation of a primary key only the first time,
 * so this tries each of them. */
static void note_unreadable(struct dump *d, const char *table)
{
    static const char collations_sql[] =
        "SELECT printf('SELECT ''a'' < ''b'' COLLATE \"%w\"', x.coll)"
        " FROM pragma_index_list(?1) l, pragma_index_xinfo(l.name) x WHERE l.origin = 'pk'";
    sqlite3_stmt *collations = NULL;
    char why[400];

    snprintf(why, sizeof why, "%s", sqlite3_errmsg(d->db));
    for (int rc = prepare_with(d, collations_sql, table, &collations);
         rc == SQLITE_OK && sqlite3_step(collations) == SQLITE_ROW;) {
        rc = sqlite3_exec(d->db, (const char *)sqlite3_column_text(collations, 0), NULL, NULL, NULL);
        if (rc != SQLITE_OK) {
            snprintf(why, sizeof why, "%s", sqlite3_errmsg(d->db));
        }
    }
    sqlite3_finalize(collations);
    snprintf(d->cause, sizeof d->cause,
        "the table %.200s cannot be read: %s. Leave out fmt=sql, because a file needs none of the application's "
        "collations or functions",
        table, why);
}

/* Prepares the query for a table's rows, and the beginning of the INSERT that each of them gets. */
static int begin_rows(struct dump *d, const char *table, bool with_rowid)
{
    sqlite3_stmt *info = NULL;
    int rc = prepare_with(d, columns_sql, table, &info);

    if (rc == SQLITE_OK) {
        rc = sqlite3_step(info);
    }
    if (rc == SQLITE_ROW) {
        const char *columns = (const char *)sqlite3_column_text(info, 0);
        const char *rowid = with_rowid ? (const char *)sqlite3_column_text(info, 1) : NULL;
        char *sql = rows_sql(table, columns, rowid);

        sqlite3_free(d->insert);
        d->insert = rowid != NULL ? sqlite3_mprintf("INSERT INTO \"%w\"(%s,%s) VALUES(", table, rowid, columns)
                                  : sqlite3_mprintf("INSERT INTO \"%w\" VALUES(", table);
        d->is_sequence = strcmp(table, "sqlite_sequence") == 0;
        rc = d->insert != NULL ? prepare_with(d, sql, d->tables, &d->rows) : SQLITE_NOMEM;
        sqlite3_free(sql);
    }
    if ((rc & 0xff) == SQLITE_ERROR) {
        note_unreadable(d, table);
    } else if (rc != SQLITE_OK) {
        note_cause(d, rc);
    }
    sqlite3_finalize(info);
    return rc;
}

/* Writes the statement of the dump's next step, and begins its table's rows if it has any. */
static int next_step(struct dump *d)
{
    int rc = sqlite3_step(d->steps);

    if (rc != SQLITE_ROW) {
        d->ended = rc == SQLITE_DONE;
        return d->ended ? SQLITE_OK : rc;
    }
    rc = SQLITE_OK;
    if (sqlite3_column_type(d->steps, STEP_STATEMENT) != SQLITE_NULL) {
        rc = literal_append_statement(d->text, (const char *)sqlite3_column_text(d->steps, STEP_STATEMENT));
    }
    if (rc == SQLITE_OK && sqlite3_column_type(d->steps, STEP_TABLE) != SQLITE_NULL) {
        const char *table = (const char *)sqlite3_column_text(d->steps, STEP_TABLE);

        rc = table != NULL ? begin_rows(d, table, sqlite3_column_int(d->steps, STEP_WITH_ROWID) != 0) : SQLITE_NOMEM;
    }
    return rc;
}

/* Writes the INSERT for the table's next row, or ends the table. */
static int next_row(struct dump *d)
{
    int rc = sqlite3_step(d->rows);

    if (rc != SQLITE_ROW) {
        rc = sqlite3_finalize(d->rows);
        d->rows = NULL;
        return rc;
    }
    if (d->is_sequence) { /* the counters of other tables in the target stay */
        sqlite3_str_appendf(
            d->text, "DELETE FROM \"sqlite_sequence\" WHERE name=%Q;\n", sqlite3_column_text(d->rows, 0));
    }
    rc = SQLITE_OK;
    for (int i = 0; i < sqlite3_column_count(d->rows) && rc == SQLITE_OK; i++) {
        sqlite3_str_appendall(d->text, i == 0 ? d->insert : ",");
        rc = literal_append(d->text, d->rows, i, d->parser);
    }
    sqlite3_str_appendall(d->text, ");\n");
    return rc;
}

/* Replaces the text with about BATCH_BYTES more of the dump. */
static int produce(struct dump *d)
{
    int rc = SQLITE_OK;

    sqlite3_str_reset(d->text);
    d->sent = 0;
    while (rc == SQLITE_OK && !d->ended && sqlite3_str_length(d->text) < BATCH_BYTES) {
        rc = d->rows != NULL ? next_row(d) : next_step(d);
        if (rc == SQLITE_OK) {
            rc = sqlite3_str_errcode(d->text);
        }
    }
    return rc;
}

/* The `read` of a dump's stream. It produces more only when the client has taken all of the text. */
static ssize_t dump_read(void *ctx, char *out, size_t max)
{
    struct dump *d = ctx;
    int rc = d->sent == sqlite3_str_length(d->text) ? produce(d) : SQLITE_OK;
    size_t n = (size_t)(sqlite3_str_length(d->text) - d->sent);

    if (rc != SQLITE_OK) {
        server_log(d->server, "a SQL backup was cut short: %s", note_cause(d, rc));
        return STREAM_FAILED;
    }
    if (n == 0) {
        return STREAM_END;
    }
    n = n < max ? n : max;
    memcpy(out, sqlite3_str_value(d->text) + d->sent, n);
    d->sent += (int)n;
    return (ssize_t)n;
}

static void dump_free(struct dump *d)
{
    sqlite3_finalize(d->rows);
    sqlite3_finalize(d->steps);
    sqlite3_finalize(d->parser);
    sqlite3_free(sqlite3_str_finish(d->text));
    sqlite3_free(d->insert);
    free(d->tables);
    free(d);
}

static void dump_done(void *ctx)
{
    struct session *s = ((struct dump *)ctx)->session;

    dump_free(ctx);
    session_give(s);
}

/* Refuses a list with an unknown name, because the dump would lack what was meant. */
static int check_names(struct dump *d)
{
    sqlite3_stmt *unknown = NULL;
    int rc = prepare_with(d, unknown_sql, d->tables, &unknown);

    if (rc == SQLITE_OK) {
        rc = sqlite3_step(unknown);
    }
    if (rc == SQLITE_ROW) {
        snprintf(d->cause, sizeof d->cause,
            "there is no table or view \"%.200s\" to dump. Check the parameter `tables`",
            (const char *)sqlite3_column_text(unknown, 0));
        rc = SQLITE_NOTFOUND;
    } else if (rc != SQLITE_DONE) {
        note_cause(d, rc);
    }
    sqlite3_finalize(unknown);
    return rc == SQLITE_DONE ? SQLITE_OK : rc;
}

/* Goes through the steps once without their rows, so that a table that cannot be read is named in the reply. */
static int check_tables(struct dump *d)
{
    int rc = SQLITE_OK;

    while (rc == SQLITE_OK && !d->ended) {
        sqlite3_finalize(d->rows);
        d->rows = NULL;
        sqlite3_str_reset(d->text);
        rc = next_step(d);
    }
    if (rc != SQLITE_OK) {
        return rc;
    }
    d->ended = false;
    return sqlite3_reset(d->steps);
}

/* Makes a stream that gives the database, or some of its tables, as SQL text. */
int backup_sql(
    struct server *server, struct session *s, const char *tables, struct stream *out, char cause[HTTP_ERROR_MAX])
{
    struct dump *d = malloc(sizeof *d);
    int rc;

    if (d == NULL) {
        snprintf(cause, HTTP_ERROR_MAX, "out of memory");
        return SQLITE_NOMEM;
    }
    *d = (struct dump){.server = server, .session = s, .db = session_db(s), .text = sqlite3_str_new(NULL)};
    d->tables = strdup(tables != NULL ? tables : "");
    rc = d->tables != NULL ? prepare_with(d, LITERAL_PARSER_SQL, NULL, &d->parser) : SQLITE_NOMEM;
    if (rc == SQLITE_OK) {
        rc = prepare_with(d, steps_sql, d->tables, &d->steps);
    }
    if (rc == SQLITE_OK) {
        rc = check_names(d);
    }
    if (rc == SQLITE_OK) {
        rc = check_tables(d);
    }
    if (rc == SQLITE_OK) {
        /* The first batch is made before the reply, so that an early failure still gets a status. */
        rc = produce(d);
    }
    if (rc != SQLITE_OK) {
        snprintf(cause, HTTP_ERROR_MAX, "%s", note_cause(d, rc));
        dump_free(d);
        return rc;
    }
    *out = (struct stream){dump_read, dump_done, d};
    return SQLITE_OK;
}
