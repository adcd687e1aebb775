#include "tools/dust/common/sql_dump.h"

#include <string.h>

#include "tools/dust/common/statement.h"
#include "vfs/util/sql_scan.h"
#include "vfs/util/text_match.h"

#define VIRTUAL_TABLE_ROW "(type,name,tbl_name,rootpage,sql)VALUES('table',"

static const char create_sequence[] =
    "CREATE TABLE \"dust load\"(id INTEGER PRIMARY KEY AUTOINCREMENT); DROP TABLE \"dust load\"";

/* Makes every connection read the schema again. */
static const char touch_schema[] = "CREATE VIEW \"dust load\" AS SELECT 1; DROP VIEW \"dust load\"";

static bool run(const struct dump_target *t, const char *sql)
{
    return t->run(t->ctx, sql);
}

static bool schema_parses(const struct dump_target *t)
{
    if (!run(t, "PRAGMA writable_schema = RESET")) {
        return false;
    }
    if (sqlite3_exec(t->db, "SELECT 1 FROM sqlite_master LIMIT 0", NULL, NULL, NULL) != SQLITE_OK) {
        t->fail(t->ctx, NULL);
        return false;
    }
    return true;
}

/* Checks that the row just written into sqlite_master declares one new virtual table, and that the schema still parses.
 * SQLite does not check a row that is written into sqlite_master, and a bad one would make the whole database
 * unreadable. */
static bool new_row_is_sound(const struct dump_target *t)
{
    sqlite3_stmt *fault = NULL;
    int rc = statement_start(t->db,
        "SELECT printf('table %s already exists', old.name) FROM sqlite_master old, sqlite_master new"
        "    WHERE new.rowid = last_insert_rowid()"
        "    AND old.rowid <> new.rowid AND old.type <> 'trigger' AND old.name = new.name COLLATE NOCASE "
        "UNION ALL SELECT 'only a virtual table can be written into sqlite_master, and one at a time; use CREATE'"
        "    FROM sqlite_master WHERE rowid = last_insert_rowid()"
        "    AND (changes() <> 1 OR rootpage IS NOT 0 OR (sql LIKE 'CREATE VIRTUAL TABLE %') IS NOT 1)",
        NULL, &fault);

    if (rc == SQLITE_ROW) {
        t->fail(t->ctx, (const char *)sqlite3_column_text(fault, 0));
    } else if (rc != SQLITE_DONE) {
        t->fail(t->ctx, NULL);
    }
    sqlite3_finalize(fault);
    return rc == SQLITE_DONE && schema_parses(t);
}

/* Runs the INSERT into sqlite_master by which a dump declares a virtual table. */
static bool declare_virtual_table(const struct dump_target *t, const char *sql)
{
    int was_writable = 0;
    bool ok;

    if (t->allow_shadow_tables != NULL) {
        t->allow_shadow_tables(t->ctx);
    }
    sqlite3_db_config(t->db, SQLITE_DBCONFIG_WRITABLE_SCHEMA, -1, &was_writable);

    /* The savepoint keeps the row from being committed before it has been checked. */
    if (!run(t, "SAVEPOINT dust_load") || !run(t, touch_schema)) {
        return false;
    }
    sqlite3_db_config(t->db, SQLITE_DBCONFIG_WRITABLE_SCHEMA, 1, NULL);
    ok = run(t, sql);
    sqlite3_db_config(t->db, SQLITE_DBCONFIG_WRITABLE_SCHEMA, 0, NULL);
    ok = ok && new_row_is_sound(t) && run(t, "RELEASE dust_load");
    sqlite3_db_config(t->db, SQLITE_DBCONFIG_WRITABLE_SCHEMA, was_writable, NULL);
    return ok;
}

static bool has_table(const struct dump_target *t, const char *name)
{
    return sqlite3_table_column_metadata(t->db, "main", name, NULL, NULL, NULL, NULL, NULL, NULL) == SQLITE_OK;
}

/* Does the statement begin with these words and then this table's name, perhaps in quotes? */
static bool acts_on(const char *sql, const char *words, const char *table)
{
    if (!has_prefix_any_case(sql, words)) {
        return false;
    }
    sql += strlen(words);
    sql += *sql == '"' || *sql == '\'';
    return has_prefix_any_case(sql, table) && strchr("\"'(; \r\n", sql[strlen(table)]) != NULL;
}

/* Makes sure that sqlite_sequence exists. A dump can use sqlite_sequence before any table has caused it to exist. SQL
 * cannot create it by name. */
static bool need_sequence(const struct dump_target *t)
{
    return has_table(t, "sqlite_sequence") || run(t, create_sequence);
}

/* Decides whether the statement fills a table of statistics that this database lacks. Only some builds of SQLite keep
 * and use them. */
static bool is_unused_statistic(const struct dump_target *t, const char *sql)
{
    static const char *const tables[] = {"sqlite_stat2", "sqlite_stat3", "sqlite_stat4"};

    for (size_t i = 0; i < sizeof tables / sizeof tables[0]; i++) {
        if (acts_on(sql, "INSERT INTO ", tables[i])) {
            return !has_table(t, tables[i]);
        }
    }
    return false;
}

/* Some shells write an infinite value as Inf, which SQLite would take for a column. Only an INSERT of plain values is changed. */
static bool insert_with_infinity(const struct dump_target *t, const char *sql)
{
    sqlite3_str *text = sqlite3_str_new(NULL);
    const char *copied = sql;
    bool is_in_values = false, ok;
    char *changed;

    for (struct token k = token_at(sql); k.n != 0 && !sql_word_is(k.at, k.n, "select on returning");
         k = token_at(sql_skip_space(k.at + k.n))) {
        if (is_in_values && token_is(k, "Inf")) {
            sqlite3_str_appendf(text, "%.*s9e999", (int)(k.at - copied), copied);
            copied = k.at + k.n;
        }
        is_in_values = is_in_values || token_is(k, "values");
    }
    sqlite3_str_appendall(text, copied);
    changed = sqlite3_str_finish(text);
    if (changed == NULL) {
        t->fail(t->ctx, "out of memory");
        return false;
    }
    ok = run(t, changed);
    sqlite3_free(changed);
    return ok;
}

bool sql_dump_run(const struct dump_target *t, const char *sql)
{
    if (is_unused_statistic(t, sql)) {
        return true;
    }
    if (has_prefix_any_case(sql, "INSERT INTO sqlite_master" VIRTUAL_TABLE_ROW) ||
        has_prefix_any_case(sql, "INSERT INTO sqlite_schema" VIRTUAL_TABLE_ROW)) {
        return declare_virtual_table(t, sql);
    }
    if (acts_on(sql, "CREATE TABLE IF NOT EXISTS ", "sqlite_sequence") ||
        acts_on(sql, "CREATE TABLE ", "sqlite_sequence")) {
        return need_sequence(t);
    }
    if (acts_on(sql, "DELETE FROM ", "sqlite_sequence") || acts_on(sql, "INSERT INTO ", "sqlite_sequence")) {
        return need_sequence(t) && run(t, sql);
    }
    if (has_prefix(sql, "INSERT INTO ") && (strstr(sql, "Inf,") != NULL || strstr(sql, "Inf)") != NULL)) {
        return insert_with_infinity(t, sql);
    }
    return run(t, sql);
}

bool sql_dump_ends_with_errors(const char *last_comments)
{
    return has_prefix_any_case(last_comments, " -- due to errors");
}
