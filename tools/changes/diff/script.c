/* The order is: drop, create the tables, change the rows, create the rest. The triggers of a changed table are dropped
 * and created again, because what they did is among the changes already.
 *
 * An undo script runs after later writes, perhaps in a shell that ignores errors. So each statement must be safe by itself: it
 * checks the values that it replaces, and an update is never written as a delete and an insert. */
#include "tools/changes/diff/script.h"

#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include "tools/changes/diff/value_text.h"
#include "tools/common/literal.h"

/* The columns that are in a unique index. NULL stands for one that depends on an expression. */
static const char unique_columns_sql[] =
    "SELECT iif(l.partial OR t.hidden, NULL, i.name) FROM pragma_index_list(?1) l, pragma_index_info(l.name) i "
    "LEFT JOIN pragma_table_xinfo(?1) t ON t.cid = i.cid WHERE l.\"unique\"";

struct script {
    struct changeset *set;
    sqlite3_str *text; /* what is not printed yet */
    sqlite3_stmt *parser;

    const struct changed_table *table;
    bool *is_unique; /* for each of its columns: a new value could collide with an old one of another row */
};

static int flush(struct script *s, struct err *e)
{
    size_t n = (size_t)sqlite3_str_length(s->text);

    if (sqlite3_str_errcode(s->text) == SQLITE_TOOBIG) {
        return err_set(e, DUST_TOOBIG, "a row is too large for a SQL statement. Use --json, or `dust restore`");
    }
    if (sqlite3_str_errcode(s->text) != SQLITE_OK) {
        return out_of_memory(e);
    }
    if (n != 0 && fwrite(sqlite3_str_value(s->text), 1, n, stdout) != n) {
        return err_set(e, DUST_CLOSED, "cannot write to standard output");
    }
    sqlite3_str_reset(s->text);
    return DUST_OK;
}

static void statement(struct script *s, const char *format, ...)
{
    va_list ap;

    va_start(ap, format);
    sqlite3_str_vappendf(s->text, format, ap);
    va_end(ap);
    sqlite3_str_appendall(s->text, ";\n");
}

/* ---- rows ---- */

static void append_value(struct script *s, const struct sql_value *v)
{
    append_exact(s->text, v, s->set->to.encoding, s->parser);
}

/* A table may declare ON CONFLICT REPLACE, which would delete a later row. */
static const char *on_conflict(const struct script *s)
{
    return s->set->is_undo ? "OR ABORT " : "";
}

static bool differs(const struct row_change *change, unsigned column)
{
    bool is_equal = false;

    sql_value_compare(&change->before->values[column], &change->after->values[column], &is_equal, NULL);
    return !is_equal && !change->after->table->columns[column].is_generated;
}

/* Is it an update that has to be written as a delete and an insert? */
static bool may_collide(const struct script *s, const struct row_change *change)
{
    if (s->set->is_undo || change->before == NULL || change->after == NULL) {
        return false;
    }
    for (unsigned i = 0; i < change->after->table->n_columns; i++) {
        if (s->is_unique[i] && differs(change, i)) {
            return true;
        }
    }
    return false;
}

/* SQLite reuses hidden rowids, so the unique columns are checked too. */
static bool is_checked(const struct script *s, const struct row_change *change, unsigned column)
{
    const struct db_table *d = change->before->table;

    for (unsigned i = 0; i < d->n_key; i++) {
        if (d->key[i] == column) {
            return false;
        }
    }
    return s->set->is_undo && !d->columns[column].is_generated &&
           (change->after == NULL || differs(change, column) || (s->table->rowid != NULL && s->is_unique[column]));
}

static int finish_with_key(struct script *s, const struct row_change *change, struct err *e)
{
    const struct row *row = change->before;
    const struct db_table *d = row->table;

    if (s->table->rowid != NULL) {
        sqlite3_str_appendf(s->text, " WHERE %s = %lld", s->table->rowid, (long long)row->rowid);
    }
    for (unsigned i = 0; i < d->n_key; i++) {
        sqlite3_str_appendf(s->text, " %s \"%w\" = ", i == 0 ? "WHERE" : "AND", s->table->columns[d->key[i]]);
        append_value(s, &row->values[d->key[i]]);
    }
    for (unsigned i = 0; i < d->n_columns; i++) {
        if (is_checked(s, change, i)) {
            sqlite3_str_appendf(s->text, " AND \"%w\" IS ", s->table->columns[i]);
            append_value(s, &row->values[i]);
        }
    }
    statement(s, "");
    return flush(s, e);
}

static int print_delete(void *user, const struct row_change *change, uint64_t place, struct err *e)
{
    struct script *s = user;

    (void)place;
    if (change->after != NULL && !may_collide(s, change)) {
        return DUST_OK;
    }
    sqlite3_str_appendf(s->text, "DELETE FROM \"%w\"", s->table->name);
    return finish_with_key(s, change, e);
}

static int print_update(void *user, const struct row_change *change, uint64_t place, struct err *e)
{
    struct script *s = user;
    bool is_first = true;

    (void)place;
    if (change->before == NULL || change->after == NULL || may_collide(s, change)) {
        return DUST_OK;
    }
    for (unsigned i = 0; i < change->after->table->n_columns; i++) {
        if (differs(change, i)) {
            sqlite3_str_appendf(s->text, is_first ? "UPDATE %s\"%w\" SET" : ",", on_conflict(s), s->table->name);
            sqlite3_str_appendf(s->text, " \"%w\" = ", s->table->columns[i]);
            append_value(s, &change->after->values[i]);
            is_first = false;
        }
    }
    return is_first ? DUST_OK : finish_with_key(s, change, e);
}

static int print_insert(void *user, const struct row_change *change, uint64_t place, struct err *e)
{
    struct script *s = user;
    const struct changed_table *t = s->table;
    const char *comma = "";

    (void)place;
    if (change->before != NULL && !may_collide(s, change)) {
        return DUST_OK;
    }
    sqlite3_str_appendf(s->text, "INSERT %sINTO \"%w\"(", on_conflict(s), t->name);
    append_columns(s->text, t, true);
    sqlite3_str_appendall(s->text, ") VALUES(");
    for (unsigned i = 0; i < t->definition->n_columns; i++) {
        if (!t->definition->columns[i].is_generated) {
            sqlite3_str_appendall(s->text, comma);
            append_value(s, &change->after->values[i]);
            comma = ", ";
        }
    }
    statement(s, t->rowid != NULL ? ", %lld)" : ")", (long long)change->after->rowid);
    return flush(s, e);
}

static int find_unique_columns(struct script *s, struct err *e)
{
    const struct changed_table *t = s->table;
    sqlite3_stmt *rows = NULL;
    int rc = sqlite3_prepare_v2(s->set->from_db, unique_columns_sql, -1, &rows, NULL);

    rc = rc == SQLITE_OK ? sqlite3_bind_text(rows, 1, t->stored->name, -1, SQLITE_STATIC) : rc;
    while (rc == SQLITE_OK && sqlite3_step(rows) == SQLITE_ROW) {
        const char *name = (const char *)sqlite3_column_text(rows, 0);

        for (unsigned i = 0; i < t->definition->n_columns; i++) {
            s->is_unique[i] = s->is_unique[i] || name == NULL || strcmp(name, t->definition->columns[i].name) == 0;
        }
    }
    return sqlite3_finalize(rows) == SQLITE_OK && rc == SQLITE_OK ? DUST_OK : sql_failure(s->set->from_db, e);
}

/* A new FTS5 table has the row for its version already. Some shells refuse to write to its shadow tables. */
static bool is_default_config(const struct changed_table *t)
{
    return table_is_prefilled(t) && t->stored->owner != NULL && t->stored->owner->kind != KIND_VIRTUAL &&
           t->rows.inserts == 1;
}

static int print_table(struct script *s, const struct changed_table *t, struct err *e)
{
    int rv;

    s->table = t;
    s->is_unique = calloc(t->definition->n_columns + 1, sizeof(bool));
    if (s->is_unique == NULL) {
        return out_of_memory(e);
    }
    if (t->stored->kind == KIND_SQLITE_TABLE) {
        statement(s, "ANALYZE sqlite_schema"); /* which creates it */
    }
    if (table_is_prefilled(t)) {
        statement(s, "DELETE FROM \"%w\"", t->name);
    }
    rv = t->rows.updates != 0 ? find_unique_columns(s, e) : DUST_OK;
    rv = rv == DUST_OK && t->rows.deletes + t->rows.updates != 0 ? changeset_read(s->set, t, print_delete, s, e) : rv;
    rv = rv == DUST_OK && t->rows.updates != 0 ? changeset_read(s->set, t, print_update, s, e) : rv;
    rv = rv == DUST_OK && t->rows.inserts + t->rows.updates != 0 ? changeset_read(s->set, t, print_insert, s, e) : rv;
    free(s->is_unique);
    return rv;
}

/* ---- the schema ---- */

static bool would_fire(const struct changeset *c, const struct db_object *o)
{
    return o->kind == KIND_TRIGGER && changeset_table(c, o->table) != NULL;
}

static void print_drops(struct script *s)
{
    const struct changeset *c = s->set;

    for (int kind = KIND_TRIGGER; kind >= KIND_TABLE; kind--) {
        for (size_t i = 0; i < c->from.n; i++) {
            const struct db_object *o = &c->from.at[i];

            if ((int)o->kind == kind && (changeset_drops(c, o) || would_fire(c, o))) {
                statement(s, "DROP %s \"%w\"", object_keyword(o), o->name);
            }
        }
    }
}

static int print_creates(struct script *s, enum object_kind first, enum object_kind last, struct err *e)
{
    const struct changeset *c = s->set;

    for (enum object_kind kind = first; kind <= last; kind++) {
        for (size_t i = 0; i < c->to.n; i++) {
            const struct db_object *o = &c->to.at[i];

            if (o->kind == kind && (changeset_creates(c, o) || would_fire(c, o)) &&
                literal_append_statement(s->text, o->sql) != SQLITE_OK) {
                return err_set(e, DUST_CORRUPT, "the definition of %s is not a complete statement", o->name);
            }
        }
    }
    return flush(s, e);
}

bool sequence_is_raised(const struct changeset *c, const struct db_object *o)
{
    const struct db_object *old = objects_twin(&c->from, o);

    return o->has_sequence && (old == NULL || !old->has_sequence || old->sequence < o->sequence);
}

static void print_sequence(struct script *s, const struct db_object *o)
{
    const struct changeset *c = s->set;
    const struct db_object *old = objects_twin(&c->from, o);
    const struct changed_table *t = changeset_table(c, o->name);
    bool had_one = old != NULL && old->has_sequence;

    if (c->is_undo && sequence_is_raised(c, o)) {
        statement(s, ADD_SEQUENCE_SQL, o->name, (long long)o->sequence, o->name);
        statement(s, RAISE_SEQUENCE_SQL, (long long)o->sequence, o->name);
    }
    if (c->is_undo ||
        (had_one == o->has_sequence && (!had_one || old->sequence == o->sequence) &&
            (t == NULL || t->rows.inserts + t->rows.updates == 0 || strcasestr(o->sql, "autoincrement") == NULL))) {
        return;
    }
    if (objects_find(&c->to, "sqlite_sequence") != NULL) {
        statement(s, "DELETE FROM sqlite_sequence WHERE name = %Q", o->name);
    }
    if (o->has_sequence) {
        statement(s, "INSERT INTO sqlite_sequence VALUES(%Q, %lld)", o->name, (long long)o->sequence);
    }
}

static void print_rest(struct script *s)
{
    const struct changeset *c = s->set;

    for (size_t i = 0; i < c->to.n; i++) {
        const struct db_object *o = &c->to.at[i];

        if (o->kind == KIND_EXTERNAL_FTS &&
            (changeset_changes_index(c, o) || (c->only_table != NULL && changeset_table(c, o->content) != NULL))) {
            statement(s, REBUILD_SQL, o->name, o->name);
        }
        if (o->kind == KIND_TABLE && table_is_chosen(c->only_table, o)) {
            print_sequence(s, o);
        }
    }
    for (size_t i = 0; c->only_table == NULL && i < N_PRAGMAS; i++) {
        if (c->from.pragmas[i] != c->to.pragmas[i]) {
            statement(s, "PRAGMA %s = %d", pragma_names[i], c->to.pragmas[i]);
        }
    }
}

static int print_all(struct script *s, struct err *e)
{
    struct changeset *c = s->set;
    int rv;

    statement(s, "PRAGMA foreign_keys = OFF");
    statement(s, "BEGIN IMMEDIATE");
    print_drops(s);
    rv = print_creates(s, KIND_TABLE, KIND_VIRTUAL, e);
    for (size_t i = 0; rv == DUST_OK && i < c->n_tables; i++) {
        rv = !c->tables[i].is_dropped && !is_default_config(&c->tables[i]) ? print_table(s, &c->tables[i], e) : DUST_OK;
    }
    rv = rv == DUST_OK ? print_creates(s, KIND_INDEX, KIND_TRIGGER, e) : rv;
    if (rv != DUST_OK) {
        return rv;
    }
    print_rest(s);
    statement(s, "COMMIT");
    return flush(s, e);
}

int script_print(struct changeset *c, struct err *e)
{
    struct script s = {.set = c, .text = sqlite3_str_new(NULL)};
    int rc = sqlite3_prepare_v2(c->to_db, LITERAL_PARSER_SQL, -1, &s.parser, NULL);
    int rv = rc == SQLITE_OK ? print_all(&s, e) : sql_failure(c->to_db, e);

    sqlite3_finalize(s.parser);
    sqlite3_free(sqlite3_str_finish(s.text));
    return rv;
}
