/* The rows are read up to four times. "Before" is how the transaction left a row, and "after" is what the undo makes it.
 *
 *   1. Each row that is to go or change is compared with the live one, and deleted.
 *   2. If the table has got more columns since, the rows that change were not deleted. They are updated now, which keeps
 *      the values in those columns.
 *   3. The rows are inserted. So no UNIQUE constraint ever sees an old value beside a new one.
 *   4. Rows whose hidden rowid was taken are inserted without one, when all others have theirs back. */
#include "tools/changes/undo/undo_rows.h"

#include <stdlib.h>
#include <string.h>

struct work {
    struct attempt *attempt;
    const struct changed_table *table;
    struct db_table *live; /* NULL: the definition has not changed */
    struct numbers added;  /* the columns of `live` that are new */

    /* Parameter i + 1 is column i, and the one after the last column is the rowid. */
    sqlite3_stmt *select, *delete, *update, *insert;

    struct numbers refused;   /* the places of the changes that were conflicts in step 1 */
    struct numbers displaced; /* and of those that wait for step 4 */
};

/* ---- the table as it is now ---- */

static int column_named(const struct db_table *t, const char *name)
{
    for (unsigned i = 0; i < t->n_columns; i++) {
        if (sqlite3_stricmp(t->columns[i].name, name) == 0) {
            return (int)i;
        }
    }
    return -1;
}

/* Each column must be in its old place, because a new one may have taken the name of one that was renamed. */
static bool is_extension_of(const struct db_table *live, const struct db_table *old, const char *rowid)
{
    bool fits = live->has_rowid == old->has_rowid && live->n_key == old->n_key &&
                (rowid == NULL || column_named(live, rowid) < 0);

    for (unsigned i = 0; fits && i < old->n_key; i++) {
        fits = column_named(live, old->columns[old->key[i]].name) == (int)live->key[i];
    }
    for (unsigned i = 0; fits && i < old->n_columns; i++) {
        fits = column_named(live, old->columns[i].name) == (int)i &&
               live->columns[i].is_generated == old->columns[i].is_generated;
    }
    return fits;
}

/* Sets *why_not if the table cannot take the rows. */
static int compare_definitions(struct work *w, const char **why_not, struct err *e)
{
    const struct changed_table *t = w->table;
    const struct db_object *whole = t->stored->owner != NULL ? t->stored->owner : t->stored;
    const struct db_object *live = objects_namesake(&w->attempt->live, whole);
    int rv;

    if (live == NULL || strcmp(live->sql, whole->sql) == 0) {
        *why_not = live == NULL && !t->is_created ? "the table has been dropped or renamed since" : NULL;
        return DUST_OK;
    }
    *why_not = "the table has been altered since, and not only by adding columns";
    if (live->kind != KIND_TABLE || whole->kind != KIND_TABLE) {
        return DUST_OK;
    }
    rv = db_table_define(live->name, live->sql, &w->live, e);
    if (rv != DUST_OK || !is_extension_of(w->live, t->definition, t->rowid)) {
        return rv;
    }
    *why_not = NULL;
    for (unsigned i = 0; i < w->live->n_columns; i++) {
        const struct db_column *c = &w->live->columns[i];

        if (!c->is_generated && column_named(t->definition, c->name) < 0 && !numbers_add(&w->added, i)) {
            return out_of_memory(e);
        }
    }
    return DUST_OK;
}

/* ---- statements ---- */

enum part { PART_KEY, PART_COLUMNS, PART_ADDED, PART_PARAMETERS, PARTS };

static void write_parts(const struct work *w, sqlite3_str *parts[PARTS])
{
    const struct changed_table *t = w->table;
    const struct db_table *d = t->definition;

    if (t->rowid != NULL) {
        sqlite3_str_appendf(parts[PART_KEY], "%s = ?%u", t->rowid, d->n_columns + 1);
    }
    for (unsigned i = 0; i < d->n_key; i++) {
        sqlite3_str_appendf(
            parts[PART_KEY], "%s\"%w\" = ?%u", i != 0 ? " AND " : "", t->columns[d->key[i]], d->key[i] + 1);
    }
    append_columns(parts[PART_COLUMNS], t, true);
    for (size_t i = 0; i < w->added.n; i++) {
        sqlite3_str_appendf(parts[PART_ADDED], ", \"%w\"", w->live->columns[w->added.at[i]].name);
    }
    for (unsigned i = 0; i < d->n_columns + (t->rowid != NULL); i++) {
        if (i == d->n_columns || !d->columns[i].is_generated) {
            sqlite3_str *out = parts[PART_PARAMETERS];

            sqlite3_str_appendf(out, "%s?%u", sqlite3_str_length(out) != 0 ? ", " : "", i + 1);
        }
    }
}

/* A statement is prepared only if it is needed, because another may need a function that only the application has. */
static int prepare_with(struct work *w, char *const parts[PARTS], struct err *e)
{
    struct attempt *a = w->attempt;
    const struct changed_table *t = w->table;
    const char *key = parts[PART_KEY], *columns = parts[PART_COLUMNS], *parameters = parts[PART_PARAMETERS];
    int rv = attempt_prepare(
        a, &w->select, e, "SELECT %s%s FROM main.\"%w\" WHERE %s", columns, parts[PART_ADDED], t->name, key);

    if (rv == DUST_OK && !t->is_dropped && t->rows.deletes + t->rows.updates != 0) {
        rv = attempt_prepare(a, &w->delete, e, "DELETE FROM main.\"%w\" WHERE %s", t->name, key);
    }
    if (rv == DUST_OK && w->added.n != 0 && t->rows.updates != 0) {
        rv = attempt_prepare(a, &w->update, e, "UPDATE OR ABORT main.\"%w\" SET (%s) = (%s) WHERE %s", t->name, columns,
            parameters, key);
    }
    if (rv == DUST_OK && t->rows.inserts + t->rows.updates != 0) {
        rv = attempt_prepare(
            a, &w->insert, e, "INSERT OR ABORT INTO main.\"%w\"(%s) VALUES(%s)", t->name, columns, parameters);
    }
    return rv;
}

static int prepare_statements(struct work *w, struct err *e)
{
    sqlite3_str *parts[PARTS];
    char *texts[PARTS];
    int rv = DUST_OK;

    for (int i = 0; i < PARTS; i++) {
        parts[i] = sqlite3_str_new(NULL);
    }
    write_parts(w, parts);
    for (int i = 0; i < PARTS; i++) {
        rv = sqlite3_str_errcode(parts[i]) != SQLITE_OK ? out_of_memory(e) : rv;
        texts[i] = sqlite3_str_finish(parts[i]);
    }
    rv = rv == DUST_OK ? prepare_with(w, texts, e) : rv;
    for (int i = 0; i < PARTS; i++) {
        sqlite3_free(texts[i]);
    }
    return rv;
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

/* Returns SQLite's code. The caller resets the statement. */
static int step_with(sqlite3_stmt *stmt, const struct row *row, bool with_rowid)
{
    int n = sqlite3_bind_parameter_count(stmt), rc = SQLITE_OK;

    for (int i = 0; rc == SQLITE_OK && i < n; i++) {
        rc = i < (int)row->table->n_columns ? bind_value(stmt, i + 1, &row->values[i])
             : with_rowid                   ? sqlite3_bind_int64(stmt, i + 1, row->rowid)
                                            : sqlite3_bind_null(stmt, i + 1);
    }
    return rc == SQLITE_OK ? sqlite3_step(stmt) : rc;
}

static int write_row(struct work *w, sqlite3_stmt *stmt, const struct row *row, bool with_rowid, struct err *e)
{
    struct attempt *a = w->attempt;
    int rc = step_with(stmt, row, with_rowid) & 0xff, rv = DUST_OK;

    if (rc == SQLITE_CONSTRAINT && !sqlite3_get_autocommit(a->db)) {
        rv = row_conflict(a, w->table, row, sqlite3_errmsg(a->db), e);
    } else if (rc != SQLITE_DONE) {
        rv = attempt_failure(a, e);
    }
    sqlite3_reset(stmt);
    return rv;
}

/* ---- comparing with the live row ---- */

static bool column_equals(sqlite3_stmt *row, int column, const struct sql_value *expected)
{
    struct sql_value v = {.type = sqlite3_column_type(row, column), .encoding = SQLITE_UTF8};
    bool is_equal = false;

    if (v.type == SQLITE_TEXT || v.type == SQLITE_BLOB) {
        v.bytes = v.type == SQLITE_TEXT ? sqlite3_column_text(row, column) : sqlite3_column_blob(row, column);
        v.size = (uint32_t)sqlite3_column_bytes(row, column);
        v.bytes = v.size != 0 ? v.bytes : (const uint8_t *)"";
    } else if (v.type == SQLITE_INTEGER) {
        v.integer = sqlite3_column_int64(row, column);
    } else if (v.type == SQLITE_FLOAT) {
        v.real = sqlite3_column_double(row, column);
    }
    return (v.size == 0 || v.bytes != NULL) && sql_value_compare(&v, expected, &is_equal, NULL) == DUST_OK && is_equal;
}

/* The first column in which the selected row differs, or NULL. With `in_whole`, new columns must have their defaults. */
static const char *differing_column(const struct work *w, const struct row *row, bool in_whole)
{
    int place = 0;

    for (unsigned i = 0; i < row->table->n_columns; i++) {
        if (!row->table->columns[i].is_generated && !column_equals(w->select, place++, &row->values[i])) {
            return w->table->columns[i];
        }
    }
    place += w->table->rowid != NULL;
    for (size_t i = 0; in_whole && i < w->added.n; i++) {
        const struct db_column *c = &w->live->columns[w->added.at[i]];

        if (!column_equals(w->select, place++, &c->missing)) {
            return c->name;
        }
    }
    return NULL;
}

struct sighting {
    bool exists;
    const char *differing; /* as from differing_column */
};

static int look_up(struct work *w, const struct row *row, bool in_whole, struct sighting *out, struct err *e)
{
    int rc = step_with(w->select, row, true);
    int rv = rc == SQLITE_ROW || rc == SQLITE_DONE ? DUST_OK : attempt_failure(w->attempt, e);

    out->exists = rc == SQLITE_ROW;
    out->differing = out->exists ? differing_column(w, row, in_whole) : NULL;
    sqlite3_reset(w->select);
    return rv;
}

/* ---- the steps ---- */

static int check_and_delete(void *user, const struct row_change *change, uint64_t place, struct err *e)
{
    struct work *w = user;
    char why[ERR_TEXT_MAX] = "the row has been deleted since";
    struct sighting seen;
    int rv;

    if (change->before == NULL) {
        return DUST_OK;
    }
    rv = look_up(w, change->before, change->after == NULL, &seen, e);
    if (rv != DUST_OK || (seen.exists && seen.differing == NULL)) {
        bool is_deleted = !w->table->is_dropped && (change->after == NULL || w->update == NULL);

        return rv == DUST_OK && is_deleted ? write_row(w, w->delete, change->before, true, e) : rv;
    }
    if (seen.exists) {
        snprintf(why, sizeof why, "the row has been changed since, in the column %.200s", seen.differing);
    }
    rv = change->after == NULL || numbers_add(&w->refused, place) ? DUST_OK : out_of_memory(e);
    return rv == DUST_OK ? row_conflict(w->attempt, w->table, change->before, why, e) : rv;
}

static int update(void *user, const struct row_change *change, uint64_t place, struct err *e)
{
    struct work *w = user;

    return change->before != NULL && change->after != NULL && !numbers_contain(&w->refused, place)
               ? write_row(w, w->update, change->after, true, e)
               : DUST_OK;
}

static int insert(void *user, const struct row_change *change, uint64_t place, struct err *e)
{
    struct work *w = user;
    struct sighting seen = {.exists = false};
    int rv;

    if (change->after == NULL || (change->before != NULL && w->update != NULL) || numbers_contain(&w->refused, place)) {
        return DUST_OK;
    }
    rv = change->before == NULL ? look_up(w, change->after, false, &seen, e) : DUST_OK;
    if (rv != DUST_OK || !seen.exists) {
        return rv == DUST_OK ? write_row(w, w->insert, change->after, true, e) : rv;
    }
    if (seen.differing != NULL && w->table->rowid != NULL && w->table->stored->kind == KIND_TABLE) {
        return numbers_add(&w->displaced, place) ? DUST_OK : out_of_memory(e);
    }
    return row_conflict(w->attempt, w->table, change->after,
        seen.differing != NULL ? "another row has taken its key since" : "the row is there again", e);
}

static int insert_displaced(void *user, const struct row_change *change, uint64_t place, struct err *e)
{
    struct work *w = user;

    return numbers_contain(&w->displaced, place) ? write_row(w, w->insert, change->after, false, e) : DUST_OK;
}

static int run_steps(struct work *w, struct err *e)
{
    struct attempt *a = w->attempt;
    const struct changed_table *t = w->table;
    int rv = table_is_prefilled(t) ? attempt_run(a, e, "DELETE FROM main.\"%w\"", t->name) : DUST_OK;

    rv = rv == DUST_OK ? prepare_statements(w, e) : rv;
    rv = rv == DUST_OK && t->rows.deletes + t->rows.updates != 0 ? changeset_read(a->set, t, check_and_delete, w, e)
                                                                 : rv;
    rv = rv == DUST_OK && w->update != NULL ? changeset_read(a->set, t, update, w, e) : rv;
    rv = rv == DUST_OK && w->insert != NULL ? changeset_read(a->set, t, insert, w, e) : rv;
    rv = rv == DUST_OK && w->displaced.n != 0 ? changeset_read(a->set, t, insert_displaced, w, e) : rv;
    a->outcome->new_rowids += w->displaced.n;
    return rv;
}

int undo_rows(struct attempt *a, const struct changed_table *t, struct err *e)
{
    struct work w = {.attempt = a, .table = t};
    const char *why_not;
    int rv = compare_definitions(&w, &why_not, e);

    if (rv == DUST_OK) {
        rv = why_not != NULL ? conflict(a, "%s: %s", t->name, why_not) : run_steps(&w, e);
    }
    sqlite3_finalize(w.select);
    sqlite3_finalize(w.delete);
    sqlite3_finalize(w.update);
    sqlite3_finalize(w.insert);
    numbers_free(&w.added);
    numbers_free(&w.refused);
    numbers_free(&w.displaced);
    db_table_free(w.live);
    return rv;
}
