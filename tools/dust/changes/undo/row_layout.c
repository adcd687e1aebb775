#include "tools/dust/changes/undo/row_layout.h"

#include <string.h>

#include "tools/dust/changes/diff/script_text.h"
#include "tools/dust/changes/diff/value_text.h"

/* In any letter case. -1: there is none. */
static int column_named(const struct db_table *t, const char *name)
{
    for (unsigned i = 0; i < t->n_columns; i++) {
        if (sqlite3_stricmp(t->columns[i].name, name) == 0) {
            return (int)i;
        }
    }
    return -1;
}

/* Reads the collations of the primary key's index, which need not be those of its columns. */
static void read_collations(struct row_layout *s, struct attempt *a, sqlite3 *db)
{
    static const char sql[] = "SELECT x.name, x.coll FROM pragma_index_list(?1, 'main') l, "
                              "pragma_index_xinfo(l.name, 'main') x WHERE l.origin = 'pk' AND x.key";
    sqlite3_stmt *rows = NULL;

    if (sqlite3_prepare_v2(db, sql, -1, &rows, NULL) != SQLITE_OK) {
        a->rv = sql_failure(db, a->e);
        return;
    }
    sqlite3_bind_text(rows, 1, s->table->name, -1, SQLITE_STATIC);
    while (sqlite3_step(rows) == SQLITE_ROW) {
        const char *name = (const char *)sqlite3_column_text(rows, 0);
        int column = name != NULL ? column_named(s->table, name) : -1;

        if (column >= 0) {
            s->collations[column] = attempt_text(a, " COLLATE \"%w\"", sqlite3_column_text(rows, 1));
        }
    }
    if (sqlite3_finalize(rows) != SQLITE_OK) {
        a->rv = sql_failure(db, a->e);
    }
}

/* Fills in a table's layout: its columns' names and collations, and a name for its rowid. */
bool row_layout_set(
    struct row_layout *s, struct attempt *a, sqlite3 *db, const struct db_table *table, char *const *names)
{
    s->table = table;
    s->names = (const char **)attempt_alloc(a, table->n_columns * sizeof *s->names);
    s->collations = (const char **)attempt_alloc(a, table->n_columns * sizeof *s->collations);
    if (a->rv != DUST_OK) {
        return false;
    }
    for (unsigned i = 0; i < table->n_columns; i++) {
        s->names[i] = names != NULL ? names[i] : table->columns[i].name;
        s->collations[i] = "";
    }
    a->rv = name_hidden_rowid(table, &s->rowid, a->e);
    if (a->rv == DUST_OK) {
        read_collations(s, a, db);
    }
    return a->rv == DUST_OK;
}

/* ---- comparing definitions ---- */

/* The end of the comment or the quoted text that begins here, or else the next character. */
static const char *skip(const char *at)
{
    static const char *const pairs[][2] = {
        {"--", "\n"}, {"/*", "*/"}, {"'", "'"}, {"\"", "\""}, {"`", "`"}, {"[", "]"}};

    for (size_t i = 0; i < sizeof pairs / sizeof *pairs; i++) {
        if (strncmp(at, pairs[i][0], strlen(pairs[i][0])) == 0) {
            const char *end = strstr(at + strlen(pairs[i][0]), pairs[i][1]);

            return end != NULL ? end + strlen(pairs[i][1]) : at + strlen(at);
        }
    }
    return at + 1;
}

/* Decides whether ALTER TABLE ADD COLUMN may have added the column, going by the comma and the one blank that it puts
 * before it. It may err towards yes. */
static bool may_be_added(const char *sql, const char *name)
{
    int depth = 0;

    for (const char *at = sql; *at != '\0'; at = skip(at)) {
        depth += (*at == '(') - (*at == ')');
        if (depth == 1 && strncmp(at, ", ", 2) == 0 &&
            sqlite3_strnicmp(at + 2 + strspn(at + 2, "\"'`["), name, (int)strcspn(name, "\"'`[")) == 0) {
            return true;
        }
    }
    return false;
}

/* Decides whether the later column of this name may be another column. A column that was renamed, and another that was
 * added under its name, look like a rebuild that has put a new column in its place. But a rebuild renames the table,
 * which changes the beginning of the text unless the name was quoted. */
static bool may_be_replaced(const struct db_table *earlier, const char *earlier_sql, const struct db_table *later,
    const char *later_sql, unsigned column)
{
    const char *name = earlier->columns[column].name;

    return column_named(later, name) >= (int)earlier->n_columns &&
           column_named(earlier, later->columns[column].name) < 0 &&
           strncmp(earlier_sql, later_sql, strcspn(earlier_sql, "(") + 1) == 0 && may_be_added(later_sql, name);
}

bool columns_are_kept(
    const struct db_table *earlier, const char *earlier_sql, const struct db_table *later, const char *later_sql)
{
    for (unsigned i = 0; i < earlier->n_columns; i++) {
        int place = column_named(later, earlier->columns[i].name);

        if (place < 0 || later->columns[place].is_generated != earlier->columns[i].is_generated ||
            may_be_replaced(earlier, earlier_sql, later, later_sql, i)) {
            return false;
        }
    }
    return true;
}

bool keys_are_same(const struct db_table *one, const struct db_table *other)
{
    for (unsigned i = 0; i < one->n_declared_key; i++) {
        if (!table_has_in_key(other, (unsigned)column_named(other, one->columns[one->declared_key[i]].name))) {
            return false;
        }
    }
    return one->n_declared_key == other->n_declared_key;
}

/* ---- SQL ---- */

static int gather(void *buffer, const uint8_t *bytes, size_t len, struct err *e)
{
    return buffer_append(buffer, bytes, len) ? DUST_OK : out_of_memory(e);
}

/* Appends a column's default as an exact SQL expression. */
static void append_default(sqlite3_str *out, struct attempt *a, const struct sql_value *v)
{
    struct buffer bytes = {.data = NULL};
    struct sql_value whole = *v;

    if (a->rv == DUST_OK && (v->type == SQLITE_TEXT || v->type == SQLITE_BLOB)) {
        a->rv = sql_value_read(v, gather, &bytes, a->e);
        whole.bytes = bytes.len != 0 ? bytes.data : (const uint8_t *)"";
        whole.size = (uint32_t)bytes.len;
    }
    if (a->rv == DUST_OK) {
        append_exact(out, &whole, a->live.encoding, a->parser);
    }
    buffer_free(&bytes);
}

/* Appends `pattern` for one column, with its placeholders replaced as row_layout.h describes. */
static void append_pattern(sqlite3_str *out, struct attempt *a, const struct row_layout *s, unsigned column,
    const char *collation, const char *pattern)
{
    for (const char *p = pattern; *p != '\0'; p++) {
        switch (*p) {
        case '@':
            sqlite3_str_appendf(out, "\"%w\"", s->names[column]);
            break;
        case '#':
            sqlite3_str_appendf(out, "%u", column);
            break;
        case '^':
            sqlite3_str_appendall(out, collation);
            break;
        case '$':
            append_exact_text(out, s->names[column], a->live.encoding);
            break;
        case '~':
            append_default(out, a, &s->table->columns[column].missing);
            break;
        default:
            sqlite3_str_appendchar(out, 1, *p);
        }
    }
}

/* Builds a piece of SQL by filling in `pattern` for each column of a set, with `separator` in between. */
const char *row_layout_join(struct attempt *a, const struct row_layout *s, enum column_set set,
    const struct row_layout *target, const char *pattern, const char *separator)
{
    const struct db_table *d = s->table;
    sqlite3_str *out = sqlite3_str_new(NULL);

    for (unsigned i = 0; i < (set == KEY_COLUMNS ? d->n_declared_key : d->n_columns); i++) {
        unsigned column = set == KEY_COLUMNS ? d->declared_key[i] : i;
        int namesake = column_named(target->table, d->columns[column].name);

        if (d->columns[column].is_generated || (set == ADDED_COLUMNS && namesake >= 0)) {
            continue;
        }
        sqlite3_str_appendall(out, sqlite3_str_length(out) != 0 ? separator : "");
        append_pattern(out, a, s, column, namesake >= 0 ? target->collations[namesake] : "", pattern);
    }
    return attempt_keep(a, out);
}
