#include "tools/dust/changes/undo/attempt.h"

#include <stdarg.h>
#include <string.h>

#include "tools/dust/changes/diff/script_text.h"
#include "tools/dust/common/literal.h"
#include "tools/dust/common/statement.h"

void attempt_begin(struct attempt *a)
{
    *a->outcome = (struct undo_outcome){.n_conflicts = 0};
    a->drops = sqlite3_str_new(NULL);
    a->rv = objects_load(a->db, &a->live, a->e);
    if (a->rv == DUST_OK && sqlite3_prepare_v2(a->set->to_db, LITERAL_PARSER_SQL, -1, &a->parser, NULL) != SQLITE_OK) {
        a->rv = sql_failure(a->set->to_db, a->e);
    }
}

int attempt_end(struct attempt *a)
{
    for (size_t at = 0; at < a->owned.len; at += sizeof(void *)) {
        void *memory;

        memcpy((void *)&memory, a->owned.data + at, sizeof memory);
        sqlite3_free(memory);
    }
    buffer_free(&a->owned);
    sqlite3_free(sqlite3_str_finish(a->drops));
    sqlite3_free(sqlite3_str_finish(a->script));
    sqlite3_finalize(a->parser);
    objects_free(&a->live);
    return a->rv;
}

/* ---- memory ---- */

/* Keeps memory until the attempt ends, and returns it. Once the attempt has failed, it frees the memory and returns
 * NULL. */
static void *own(struct attempt *a, void *memory)
{
    if (a->rv == DUST_OK && (memory == NULL || !buffer_append(&a->owned, (const void *)&memory, sizeof memory))) {
        a->rv = out_of_memory(a->e);
    }
    if (a->rv != DUST_OK) {
        sqlite3_free(memory);
        return NULL;
    }
    return memory;
}

void *attempt_alloc(struct attempt *a, size_t size)
{
    void *memory = own(a, sqlite3_malloc64(size + 1));

    return memory != NULL ? memset(memory, 0, size) : NULL;
}

static const char *format_text(struct attempt *a, const char *format, va_list ap)
{
    const char *text = own(a, sqlite3_vmprintf(format, ap));

    return text != NULL ? text : "";
}

const char *attempt_text(struct attempt *a, const char *format, ...)
{
    const char *text;
    va_list ap;

    va_start(ap, format);
    text = format_text(a, format, ap);
    va_end(ap);
    return text;
}

const char *attempt_keep(struct attempt *a, sqlite3_str *text)
{
    bool is_empty = sqlite3_str_errcode(text) == SQLITE_OK && sqlite3_str_length(text) == 0;
    char *finished = sqlite3_str_finish(text);

    /* sqlite3_str_finish can return NULL for an empty text, which is not a lack of memory. */
    if (is_empty) {
        sqlite3_free(finished);
        return "";
    }
    return own(a, finished) != NULL ? finished : "";
}

const char *attempt_literal(struct attempt *a, const char *text)
{
    sqlite3_str *out = sqlite3_str_new(NULL);

    append_exact_text(out, text, a->live.encoding);
    return attempt_keep(a, out);
}

/* ---- statements ---- */

void attempt_fail(struct attempt *a)
{
    static const char *const missing[] = {
        "no such collation", "no such function", "unknown function", "no such module", "tokenizer"};

    a->rv = sql_failure(a->db, a->e);
    for (size_t i = 0; a->rv == DUST_REFUSED && i < sizeof missing / sizeof *missing; i++) {
        if (strstr(sqlite3_errmsg(a->db), missing[i]) != NULL) {
            err_add(a->e, ". Only your application has that, so print the statements with --sql and run them there");
            break;
        }
    }
}

/* Formats a statement after the attempt's mark, and prepares it. Returns NULL once the attempt has failed. */
static sqlite3_stmt *prepare(struct attempt *a, const char *format, va_list ap)
{
    sqlite3_str *text = sqlite3_str_new(NULL);
    sqlite3_stmt *stmt = NULL;

    sqlite3_str_appendf(text, "%s ", a->mark);
    sqlite3_str_vappendf(text, format, ap);
    if (a->rv == DUST_OK && sqlite3_str_errcode(text) != SQLITE_OK) {
        a->rv = out_of_memory(a->e);
    }
    if (a->rv == DUST_OK && sqlite3_prepare_v2(a->db, sqlite3_str_value(text), -1, &stmt, NULL) != SQLITE_OK) {
        attempt_fail(a);
    }
    sqlite3_free(sqlite3_str_finish(text));
    return stmt;
}

sqlite3_stmt *attempt_prepare(struct attempt *a, const char *format, ...)
{
    sqlite3_stmt *stmt;
    va_list ap;

    va_start(ap, format);
    stmt = prepare(a, format, ap);
    va_end(ap);
    return stmt;
}

/* Formats a statement and runs it. */
static void run(struct attempt *a, const char *format, va_list ap)
{
    sqlite3_stmt *stmt = prepare(a, format, ap);
    int rc = stmt != NULL ? sqlite3_step(stmt) & 0xff : SQLITE_DONE;

    /* A broken constraint is a conflict, unless it has rolled the whole transaction back. */
    if (rc == SQLITE_CONSTRAINT && !sqlite3_get_autocommit(a->db)) {
        conflict(a, "%.300s: %s", sqlite3_sql(stmt) + strlen(a->mark) + 1, sqlite3_errmsg(a->db));
    } else if (rc != SQLITE_DONE) {
        attempt_fail(a);
    }
    sqlite3_finalize(stmt);
}

void attempt_run(struct attempt *a, const char *format, ...)
{
    va_list ap;

    va_start(ap, format);
    if (a->script == NULL) {
        run(a, format, ap);
    } else if (a->rv == DUST_OK) {
        sqlite3_str_vappendf(a->script, format, ap);
        sqlite3_str_appendall(a->script, ";\n");
        a->rv = script_flush(a->script, a->e);
    }
    va_end(ap);
}

void attempt_change(struct attempt *a, const char *format, ...)
{
    va_list ap;

    va_start(ap, format);
    attempt_run(a, "%s%s", a->script != NULL ? "SAVEPOINT undo; " : "", format_text(a, format, ap));
    va_end(ap);
}

void attempt_insert(struct attempt *a, const char *about, const char *format, ...)
{
    va_list ap;

    if (a->script != NULL) {
        attempt_run(a, "DELETE FROM temp.dust_checks WHERE 0"); /* sets changes() to 0 */
    }
    va_start(ap, format);
    attempt_change(a, "%s", format_text(a, format, ap));
    va_end(ap);
    if (a->script != NULL) {
        attempt_expect(a, attempt_text(a, "%s: a statement has failed", about), "changes() > 0");
    }
}

/* Creates a table or another object of the schema from its stored SQL. */
void attempt_create(struct attempt *a, const struct db_object *o)
{
    /* Without "main.", which SQLite does not store, an index or a trigger would go to a temporary table of its table's
     * name. */
    const char *keyword = o->kind == KIND_INDEX || o->kind == KIND_TRIGGER ? strstr(o->sql, object_keyword(o)) : NULL;
    int n = keyword != NULL ? (int)(keyword - o->sql) + (int)strlen(object_keyword(o)) + 1 : 0;
    const char *sql = n > 0 && o->sql[n - 1] == ' ' ? attempt_text(a, "%.*smain.%s", n, o->sql, o->sql + n) : o->sql;
    sqlite3_str *condition;

    if (a->script == NULL) {
        attempt_run(a, "%s", sql);
        return;
    }
    if (a->rv == DUST_OK) {
        a->rv = definition_check(o, a->e);
    }

    /* A shell may change the text, or go on after an error, so the script checks what was stored. */
    attempt_change(a, "%s%s", sql, definition_ending(o));
    condition = sqlite3_str_new(NULL);
    append_is_defined(condition, o, a->live.encoding);
    attempt_expect(a, attempt_text(a, "%s: the %s could not be created, or " CHANGED_TEXT, o->name, o->type), "%s",
        attempt_keep(a, condition));
}

void attempt_drop(struct attempt *a, const struct db_object *o)
{
    attempt_change(a, "DROP %s main.\"%w\"", object_keyword(o), o->name);
    if (a->script != NULL) {
        attempt_expect(a, attempt_text(a, "%s: the %s could not be dropped", o->name, o->type),
            "NOT EXISTS (SELECT 1 FROM main.sqlite_master WHERE type = %Q AND name = %s)", o->type,
            attempt_literal(a, o->name));
    }
}

void attempt_temp_table(struct attempt *a, const char *name, const char *columns)
{
    attempt_change(a, "CREATE TEMP TABLE %s(%s)", name, columns);
    sqlite3_str_appendf(a->drops, "DROP TABLE IF EXISTS temp.%s\n", name);
}

void attempt_drop_temp_tables(struct attempt *a)
{
    const char *line = sqlite3_str_value(a->drops);

    while (line != NULL && *line != '\0') {
        int n = (int)strcspn(line, "\n");

        attempt_run(a, "%.*s", n, line);
        line += n + 1;
    }
}

/* ---- conflicts ---- */

/* Counts a conflict, and keeps its text if it is one of the first. */
void conflict(struct attempt *a, const char *format, ...)
{
    uint64_t i = a->outcome->n_conflicts++;
    char text[ERR_TEXT_MAX];
    va_list ap;

    va_start(ap, format);
    vsnprintf(text, sizeof text, format, ap);
    va_end(ap);
    if (i < CONFLICTS_KEPT) {
        memcpy(a->outcome->conflicts[i], text, sizeof text);
    }

    /* A script learns of conflicts only from its table of checks. */
    if (a->script != NULL) {
        attempt_run(a, "INSERT INTO temp.dust_checks VALUES(%s)", attempt_literal(a, text));
    }
}

void attempt_expect(struct attempt *a, const char *otherwise, const char *condition, ...)
{
    va_list ap;

    va_start(ap, condition);
    attempt_run(a, "INSERT INTO temp.dust_checks SELECT CASE WHEN %s THEN NULL ELSE %s END",
        format_text(a, condition, ap), attempt_literal(a, otherwise));
    va_end(ap);
    a->n_checks++;
}

void attempt_read_conflicts(struct attempt *a)
{
    sqlite3_stmt *rows = attempt_prepare(a, "SELECT conflict FROM temp.dust_checks WHERE conflict NOT NULL");

    while (rows != NULL && sqlite3_step(rows) == SQLITE_ROW) {
        conflict(a, "%s", column_text(rows, 0));
    }
    if (sqlite3_finalize(rows) != SQLITE_OK) {
        attempt_fail(a);
    }
}
