/* The order is: drop, create the tables, change the rows, create the rest. The triggers of a changed table are dropped
 * and created again, because what they did is among the changes already. */
#include "tools/dust/changes/diff/script.h"

#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include "tools/dust/changes/diff/script_text.h"
#include "tools/dust/changes/diff/value_text.h"
#include "tools/dust/common/literal.h"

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

/* Decides whether an update has to set this column. It cannot set a generated one. */
static bool differs(const struct row_change *change, unsigned column)
{
    bool is_equal = false;

    sql_value_compare(&change->before->values[column], &change->after->values[column], &is_equal, NULL);
    return !is_equal && !change->after->table->columns[column].is_generated;
}

/* Decides whether a change is an update that has to be written as a delete and an insert, because another row may still
 * have its new rowid or unique value. */
static bool may_collide(const struct script *s, const struct row_change *change)
{
    if (change->before == NULL || change->after == NULL) {
        return false;
    }
    if (s->table->rowid != NULL && change->before->rowid != change->after->rowid) {
        return true;
    }
    for (unsigned i = 0; i < change->after->table->n_columns; i++) {
        if (s->is_unique[i] && differs(change, i)) {
            return true;
        }
    }
    return false;
}

static bool has_whole_key(const struct row *row)
{
    for (unsigned i = 0; i < row->table->n_declared_key; i++) {
        if (row->values[row->table->declared_key[i]].type == SQLITE_NULL) {
            return false;
        }
    }
    return row->table->n_declared_key != 0;
}

/* Ends a statement with a WHERE clause that selects exactly the old row, and prints it. */
static int finish_with_key(struct script *s, const struct row_change *change, struct err *e)
{
    const struct row *row = change->before;
    const struct db_table *d = row->table;
    const char *word = "WHERE";

    /* A key that is missing or has a NULL does not identify the row, so the rowid has to. */
    if (s->table->rowid != NULL && !has_whole_key(row)) {
        sqlite3_str_appendf(s->text, " WHERE %s = %lld", s->table->rowid, (long long)row->rowid);
        word = "AND";
    }
    for (unsigned i = 0; i < d->n_declared_key; i++, word = "AND") {
        const char *name = s->table->columns[d->declared_key[i]];
        const struct sql_value *v = &row->values[d->declared_key[i]];

        sqlite3_str_appendf(s->text, " %s \"%w\" %s ", word, name, v->type == SQLITE_NULL ? "IS" : "=");
        append_value(s, v);

        /* The first comparison can use the key's index. The second is exact, even if the column's collation is not the
         * key's. */
        if (v->type == SQLITE_TEXT && strcasestr(s->table->stored->sql, "collate") != NULL) {
            sqlite3_str_appendf(s->text, " AND \"%w\" COLLATE BINARY = ", name);
            append_value(s, v);
        }
    }
    statement(s, "");
    return script_flush(s->text, e);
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

/* Prints an UPDATE of the columns that differ, if the change is an update that cannot collide. */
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
            sqlite3_str_appendf(s->text, is_first ? "UPDATE \"%w\" SET" : ",", s->table->name);
            sqlite3_str_appendf(s->text, " \"%w\" = ", s->table->columns[i]);
            append_value(s, &change->after->values[i]);
            is_first = false;
        }
    }
    return is_first ? DUST_OK : finish_with_key(s, change, e);
}

static void append_columns(sqlite3_str *out, const struct changed_table *t)
{
    const char *comma = "";

    for (unsigned i = 0; i < t->definition->n_columns; i++) {
        if (!t->definition->columns[i].is_generated) {
            sqlite3_str_appendf(out, "%s\"%w\"", comma, t->columns[i]);
            comma = ", ";
        }
    }
    if (t->rowid != NULL) {
        sqlite3_str_appendf(out, ", %s", t->rowid);
    }
}

/* Ends an INSERT, with the row's hidden rowid if it has one. */
static void finish_with_rowid(struct script *s, long long rowid)
{
    const struct changed_table *t = s->table;

    if (t->rowid == NULL) {
        statement(s, ")");
    } else if (t->is_created || !db_table_has_separate_key(t->definition)) {
        statement(s, ", %lld)", rowid);
    } else {
        /* Beside a declared key, the rowid may belong to a row that has only been renumbered. The subquery then gives
         * NULL, and the new row gets another. */
        statement(s, ", (SELECT %lld WHERE NOT EXISTS (SELECT 1 FROM \"%w\" WHERE %s = %lld)))", rowid, t->name,
            t->rowid, rowid);
    }
}

/* Prints the INSERT for a new row, or for an update that print_delete has begun with a DELETE. */
static int print_insert(void *user, const struct row_change *change, uint64_t place, struct err *e)
{
    struct script *s = user;
    const struct changed_table *t = s->table;
    const char *comma = "";

    (void)place;
    if (change->before != NULL && !may_collide(s, change)) {
        return DUST_OK;
    }
    sqlite3_str_appendf(s->text, "INSERT INTO \"%w\"(", t->name);
    append_columns(s->text, t);
    sqlite3_str_appendall(s->text, ") VALUES(");
    for (unsigned i = 0; i < t->definition->n_columns; i++) {
        if (!t->definition->columns[i].is_generated) {
            sqlite3_str_appendall(s->text, comma);
            append_value(s, &change->after->values[i]);
            comma = ", ";
        }
    }
    finish_with_rowid(s, change->after->rowid);
    return script_flush(s->text, e);
}

/* Sets s->is_unique for the columns that are in a unique index of the old version. */
static int find_unique_columns(struct script *s, struct err *e)
{
    const struct changed_table *t = s->table;
    sqlite3_stmt *rows = NULL;
    int rc = sqlite3_prepare_v2(s->set->from_db, unique_columns_sql, -1, &rows, NULL);

    if (rc == SQLITE_OK) {
        rc = sqlite3_bind_text(rows, 1, t->stored->name, -1, SQLITE_STATIC);
    }
    while (rc == SQLITE_OK && sqlite3_step(rows) == SQLITE_ROW) {
        const char *name = (const char *)sqlite3_column_text(rows, 0);

        /* Without a name, the index has an expression or a condition, which may depend on any column. */
        for (unsigned i = 0; i < t->definition->n_columns; i++) {
            s->is_unique[i] = s->is_unique[i] || name == NULL || strcmp(name, t->definition->columns[i].name) == 0;
        }
    }
    return sqlite3_finalize(rows) == SQLITE_OK && rc == SQLITE_OK ? DUST_OK : sql_failure(s->set->from_db, e);
}

/* Prints the statements that change the rows of one table. */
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

    /* All deletes come first and all inserts last, so that an old value is gone before another row takes it. */
    rv = t->rows.updates != 0 ? find_unique_columns(s, e) : DUST_OK;
    if (rv == DUST_OK && t->rows.deletes + t->rows.updates != 0) {
        rv = changeset_read(s->set, t, print_delete, s, e);
    }
    if (rv == DUST_OK && t->rows.updates != 0) {
        rv = changeset_read(s->set, t, print_update, s, e);
    }
    if (rv == DUST_OK && t->rows.inserts + t->rows.updates != 0) {
        rv = changeset_read(s->set, t, print_insert, s, e);
    }
    free(s->is_unique);
    return rv;
}

/* ---- the schema ---- */

/* Decides whether the object is a trigger on a table that the script writes to. */
static bool would_fire(const struct changeset *c, const struct db_object *o)
{
    return o->kind == KIND_TRIGGER && changeset_table(c, o->table) != NULL;
}

/* Prints the DROP statements, by kind in the reverse of the order of creation. */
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

            if (o->kind == kind && (changeset_creates(c, o) || would_fire(c, o))) {
                statement(s, "%s%s", o->sql, definition_ending(o));
            }
        }
    }
    return script_flush(s->text, e);
}

/* Prints the statements that give a table its row in sqlite_sequence, if that could be wrong after the script. */
static void print_sequence(struct script *s, const struct db_object *o)
{
    const struct changeset *c = s->set;
    const struct db_object *old = objects_twin(&c->from, o);
    const struct changed_table *t = changeset_table(c, o->name);
    bool had_one = old != NULL && old->has_sequence;

    /* Even an equal sequence is written if the script inserts into the table, because that may raise it. */
    if (had_one == o->has_sequence && (!had_one || old->sequence == o->sequence) &&
        (t == NULL || t->rows.inserts + t->rows.updates == 0 || strcasestr(o->sql, "autoincrement") == NULL)) {
        return;
    }
    if (objects_find(&c->to, "sqlite_sequence") != NULL) {
        statement(s, "DELETE FROM sqlite_sequence WHERE name = %Q", o->name);
    }
    if (o->has_sequence) {
        statement(s, "INSERT INTO sqlite_sequence VALUES(%Q, %lld)", o->name, (long long)o->sequence);
    }
}

/* Decides whether a full-text index with external content has to be rebuilt. */
static bool needs_rebuild(const struct changeset *c, const struct db_object *index)
{
    const struct changed_table *t = changeset_table(c, index->content);

    /* With --table, changes of the index may have been left out. With a separate key, or through a view of such a table,
     * the script may give rows other rowids. */
    return changeset_changes_index(c, index) || changeset_creates(c, index) ||
           (changeset_changes_content(c, &c->to, index) &&
               (c->only_tables != NULL || t == NULL || db_table_has_separate_key(t->definition)));
}

/* Prints what follows the rows: the rebuilds of full-text indexes, the sequences and the pragmas. */
static void print_rest(struct script *s)
{
    const struct changeset *c = s->set;

    for (size_t i = 0; i < c->to.n; i++) {
        const struct db_object *o = &c->to.at[i];

        if (o->kind == KIND_EXTERNAL_FTS && needs_rebuild(c, o)) {
            statement(s, REBUILD_SQL, o->name, o->name);
        }
        if (o->kind == KIND_TABLE && table_is_chosen(c->only_tables, o)) {
            print_sequence(s, o);
        }
    }
    for (size_t i = 0; c->only_tables == NULL && i < N_PRAGMAS; i++) {
        if (c->from.pragmas[i] != c->to.pragmas[i]) {
            statement(s, "PRAGMA %s = %d", pragma_names[i], c->to.pragmas[i]);
        }
    }
}

/* Does the script create the object with a text that a shell might change on its way? */
static bool is_fragile(const struct changeset *c, const struct db_object *o)
{
    return (changeset_creates(c, o) || would_fire(c, o)) && strchr(o->sql, '\n') != NULL;
}

/* Prints checks that roll the script back if a definition of several lines was not stored exactly. */
static void print_verdict(struct script *s)
{
    const struct changeset *c = s->set;
    bool is_needed = false;

    for (size_t i = 0; i < c->to.n; i++) {
        if (!is_fragile(c, &c->to.at[i])) {
            continue;
        }
        if (!is_needed) {
            statement(s, VERDICT_TABLE_SQL, CHANGED_TEXT);
        }
        sqlite3_str_appendall(s->text, VERDICT_SQL);
        append_is_defined(s->text, &c->to.at[i], c->to.encoding);
        statement(s, "");
        is_needed = true;
    }
    if (is_needed) {
        statement(s, DROP_VERDICT_SQL);
    }
}

static int check_definitions(const struct changeset *c, struct err *e)
{
    int rv = DUST_OK;

    for (size_t i = 0; rv == DUST_OK && i < c->to.n; i++) {
        if (changeset_creates(c, &c->to.at[i]) || would_fire(c, &c->to.at[i])) {
            rv = definition_check(&c->to.at[i], e);
        }
    }
    return rv;
}

/* Prints the whole script. */
static int print_all(struct script *s, struct err *e)
{
    struct changeset *c = s->set;

    /* A definition that no script can reproduce is refused before anything is printed. */
    int rv = check_definitions(c, e);

    if (rv != DUST_OK) {
        return rv;
    }

    /* What the actions of foreign keys did is among the changes already. The PRAGMA works only outside a
     * transaction. */
    statement(s, "PRAGMA foreign_keys = OFF");
    statement(s, "BEGIN IMMEDIATE");
    print_drops(s);
    rv = print_creates(s, KIND_TABLE, KIND_VIRTUAL, e);
    for (size_t i = 0; rv == DUST_OK && i < c->n_tables; i++) {
        rv = !table_is_default_config(&c->tables[i]) ? print_table(s, &c->tables[i], e) : DUST_OK;
    }
    if (rv == DUST_OK) {
        /* Triggers are created after the rows have been written, so that they do not fire. */
        rv = print_creates(s, KIND_INDEX, KIND_TRIGGER, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    print_rest(s);
    print_verdict(s);
    statement(s, "COMMIT");

    /* A connection that has a virtual table open does not notice its own writes to the shadow tables. */
    for (size_t i = 0; i < c->to.n; i++) {
        if (c->to.at[i].kind == KIND_VIRTUAL && changeset_changes_index(c, &c->to.at[i])) {
            statement(s, "PRAGMA writable_schema = RESET");
            break;
        }
    }
    return script_flush(s->text, e);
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
