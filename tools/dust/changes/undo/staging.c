#include "tools/dust/changes/undo/staging.h"

#include <string.h>

#include "tools/dust/changes/diff/script_text.h"
#include "tools/dust/changes/diff/value_text.h"
#include "tools/dust/common/text.h"
#include "tools/dust/common/utf8.h"

struct side {
    const char *table;
    sqlite3_stmt *insert; /* NULL in a script */
};

struct stage {
    struct attempt *attempt;
    const struct changed_table *table;
    struct side now, old;
};

/* Appends an INSERT that stages one row, with its values as literals. */
static void append_insert(
    sqlite3_str *out, struct attempt *a, const struct side *side, const struct row *row, int64_t n, bool has_id)
{
    sqlite3_str_appendf(out,
        has_id ? "INSERT INTO temp.%s VALUES(%lld, %lld, 0" : "INSERT INTO temp.%s VALUES(%lld, NULL, 0", side->table,
        (long long)n, (long long)row->rowid);
    for (unsigned i = 0; i < row->table->n_columns; i++) {
        if (!row->table->columns[i].is_generated) {
            sqlite3_str_appendall(out, ", ");
            append_exact(out, &row->values[i], a->live.encoding, a->parser);
        }
    }
    sqlite3_str_appendall(out, ");");
}

static int bind_value(sqlite3_stmt *stmt, int i, const struct sql_value *v)
{
    switch (v->type) {
    case SQLITE_INTEGER:
        return sqlite3_bind_int64(stmt, i, v->integer);
    case SQLITE_FLOAT:
        return sqlite3_bind_double(stmt, i, v->real);
    case SQLITE_TEXT:
        return sqlite3_bind_text64(stmt, i, (const char *)v->bytes, v->size, SQLITE_STATIC, SQLITE_UTF8);
    case SQLITE_BLOB:
        return sqlite3_bind_blob64(stmt, i, v->bytes, v->size, SQLITE_STATIC);
    default:
        return sqlite3_bind_null(stmt, i);
    }
}

/* Decides whether all values of the row stay exact when they are bound. SQLite replaces half a surrogate pair, U+FFFE
 * and U+FFFF when it converts a bound text to UTF-16. */
static bool can_be_bound(const struct row *row, int encoding)
{
    for (unsigned i = 0; encoding != SQLITE_UTF8 && i < row->table->n_columns; i++) {
        const struct sql_value *v = &row->values[i];

        if (v->type == SQLITE_TEXT &&
            (!is_utf8(v->bytes, v->size) || memmem(v->bytes, v->size, "\xef\xbf\xbe", 3) != NULL ||
                memmem(v->bytes, v->size, "\xef\xbf\xbf", 3) != NULL)) {
            return false;
        }
    }
    return true;
}

static void insert_bound(struct attempt *a, sqlite3_stmt *insert, const struct row *row, int64_t n, bool has_id)
{
    int rc = has_id ? sqlite3_bind_int64(insert, 2, row->rowid) : sqlite3_bind_null(insert, 2), place = 3;

    sqlite3_bind_int64(insert, 1, n);
    for (unsigned i = 0; rc == SQLITE_OK && i < row->table->n_columns; i++) {
        if (!row->table->columns[i].is_generated) {
            rc = bind_value(insert, place++, &row->values[i]);
        }
    }
    if (rc != SQLITE_OK || sqlite3_step(insert) != SQLITE_DONE) {
        attempt_fail(a);
    }
    sqlite3_reset(insert);
}

/* Puts a row into a temporary table, or adds the statement for that to the script. `row` may be NULL. */
static void stage_row(struct attempt *a, const struct side *side, const struct row *row, int64_t n, bool has_id)
{
    sqlite3_str *text;

    if (row == NULL || a->rv != DUST_OK) {
        return;
    }
    if (a->script != NULL) {
        sqlite3_str_appendall(a->script, sqlite3_str_length(a->script) != 0 ? " " : "");
        append_insert(a->script, a, side, row, n, has_id);
        return;
    }
    if (can_be_bound(row, a->live.encoding)) {
        insert_bound(a, side->insert, row, n, has_id);
        return;
    }

    /* Binding would change one of the texts, so this row is written with literals. */
    text = sqlite3_str_new(NULL);
    append_insert(text, a, side, row, n, has_id);
    attempt_run(a, "%s", attempt_keep(a, text));
}

/* Stages both rows of one change. */
static int stage_change(void *user, const struct row_change *change, uint64_t place, struct err *e)
{
    struct stage *s = user;
    struct attempt *a = s->attempt;
    bool keeps_rowid = change->before != NULL && change->after != NULL && s->table->altered == NULL &&
                       change->before->rowid == change->after->rowid;

    /* The changeset leads backwards, so its `before` is the row as the transaction left it. */
    stage_row(a, &s->now, change->before, (int64_t)place + 1, true);
    stage_row(a, &s->old, change->after, (int64_t)place + 1, !keeps_rowid);
    if (a->rv != DUST_OK || a->script == NULL) {
        return a->rv;
    }

    /* Both rows share a line of the script, so that the user can leave a change out by deleting one line. */
    sqlite3_str_appendall(a->script, "\n");
    return script_flush(a->script, e);
}

/* Creates one of the two temporary tables, and prepares its INSERT unless this is a script. */
static void open_side(struct side *side, struct attempt *a, const char *table, const struct row_layout *layout)
{
    side->table = table;
    attempt_temp_table(a, table,
        attempt_text(
            a, "n INTEGER PRIMARY KEY, id, state, %s", row_layout_join(a, layout, STORED_COLUMNS, layout, "c#", ", ")));
    if (a->script == NULL) {
        side->insert = attempt_prepare(a, "INSERT INTO temp.%s VALUES(?, ?, 0, %s)", table,
            row_layout_join(a, layout, STORED_COLUMNS, layout, "?", ", "));
    }
}

void stage_rows(
    struct attempt *a, const struct changed_table *t, const struct row_layout *now, const struct row_layout *old)
{
    struct stage s = {.attempt = a, .table = t};

    open_side(&s.now, a, attempt_text(a, "dust_now_%u", staging_number(a, t)), now);
    open_side(&s.old, a, attempt_text(a, "dust_old_%u", staging_number(a, t)), old);
    if (a->rv == DUST_OK && a->script != NULL) {
        print_line("-- The rows of %s: a number, the rowid, 0, and then %s.", t->name,
            row_layout_join(a, old, STORED_COLUMNS, old, "@", ", "));
    }
    if (a->rv == DUST_OK) {
        a->rv = changeset_read(a->set, t, stage_change, &s, a->e);
    }
    sqlite3_finalize(s.now.insert);
    sqlite3_finalize(s.old.insert);
}
