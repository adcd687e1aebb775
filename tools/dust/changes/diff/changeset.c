/* The file has, for each change, a byte that says which of the two rows follow. A row is its rowid and its values. A value
 * is a struct spooled, and then the bytes of a text or blob. Only this process reads it. */
#include "tools/dust/changes/diff/changeset.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tools/dust/changes/diff/full_text.h"
#include "tools/dust/changes/diff/virtual.h"
#include "tools/dust/changes/rows/files.h"
#include "tools/dust/common/unnamed_file.h"
#include "vfs/util/fd.h"

enum { HAS_BEFORE = 1, HAS_AFTER = 2 };

struct spooled {
    int32_t type;
    uint32_t size;
    int64_t integer;
    double real;
};

enum pass_kind {
    PASS_SURVEY, /* only notes which tables have changed */
    PASS_CHANGES,
    PASS_REFILL, /* from an empty database */
    PASS_ALTERED /* backwards: the decoder sees the values of an added column, but not those of a dropped one */
};

/* One run of the decoder. */
struct pass {
    struct changeset *set;
    enum pass_kind kind;
    char *table;    /* of the last row */
    bool is_wanted; /* the rows of that table go to the last of the set's tables */
};

/* ---- the schema ---- */

bool table_name_is_chosen(const struct selection *chosen, const char *name)
{
    for (unsigned i = 0; chosen != NULL && name != NULL && i < chosen->n; i++) {
        if (sqlite3_stricmp(chosen->items[i], name) == 0) {
            return true;
        }
    }
    return chosen == NULL;
}

bool table_is_chosen(const struct selection *chosen, const struct db_object *o)
{
    return table_name_is_chosen(chosen, o->table) || (o->owner != NULL && table_name_is_chosen(chosen, o->owner->name));
}

static bool is_listed(const struct changeset *c, const struct db_object *o)
{
    return o->kind != KIND_SHADOW && o->kind != KIND_SQLITE_TABLE && table_is_chosen(c->only_tables, o);
}

bool changeset_drops(const struct changeset *c, const struct db_object *o)
{
    return is_listed(c, o) && !object_stays(&c->from, &c->to, o);
}

bool changeset_creates(const struct changeset *c, const struct db_object *o)
{
    return is_listed(c, o) && !object_stays(&c->to, &c->from, o);
}

bool changeset_changes_index(const struct changeset *c, const struct db_object *o)
{
    return c->is_index_changed[o - c->to.at];
}

const struct changed_table *changeset_table(const struct changeset *c, const char *name)
{
    for (size_t i = 0; i < c->n_tables; i++) {
        if (sqlite3_stricmp(c->tables[i].name, name) == 0) {
            return &c->tables[i];
        }
    }
    return NULL;
}

bool changeset_changes_content(const struct changeset *c, const struct db_objects *all, const struct db_object *index)
{
    for (size_t i = 0; i < all->n; i++) {
        const struct db_object *o = &all->at[i], *target = objects_namesake(&c->to, o);

        if ((changeset_table(c, o->name) != NULL || (target != NULL && changeset_creates(c, target))) &&
            object_reads(all, objects_find(all, index->content), o, VIEW_DEPTH_MAX)) {
            return true;
        }
    }
    return false;
}

bool table_is_prefilled(const struct changed_table *t)
{
    return t->stored->kind == KIND_SQLITE_TABLE ||
           (t->is_created && t->stored->kind == KIND_SHADOW && !object_is_fts_content(t->stored));
}

bool table_is_default_config(const struct changed_table *t)
{
    return table_is_prefilled(t) && t->stored->owner != NULL && t->stored->owner->kind != KIND_VIRTUAL &&
           t->rows.inserts == 1;
}

int name_hidden_rowid(const struct db_table *d, const char **out, struct err *e)
{
    *out = d->n_key == 0 ? db_table_rowid_name(d, true) : NULL;
    if (d->n_key != 0 || *out != NULL) {
        return DUST_OK;
    }
    return err_set(e, DUST_REFUSED,
        "SQL cannot name a row of %s, because its columns hide the rowid. Restore the database with `dust restore`, "
        "and copy the rows from there",
        d->name);
}

/* ---- choosing the tables ---- */

/* Names the columns of a content table as its full-text table does, through which the rows are written. The content
 * table of a full-text table has the rowid, and then the columns under other names. */
static int name_fts_columns(sqlite3 *db, struct changed_table *t, struct err *e)
{
    static const char sql[] = "SELECT 'rowid' UNION ALL SELECT * FROM (SELECT name FROM pragma_table_xinfo(?1) "
                              "WHERE NOT hidden OR name NOT IN (?1, 'docid', 'rank') ORDER BY cid)";
    sqlite3_stmt *names = NULL;
    int rc = sqlite3_prepare_v2(db, sql, -1, &names, NULL), rv = DUST_OK;

    if (rc == SQLITE_OK) {
        rc = sqlite3_bind_text(names, 1, t->name, -1, SQLITE_STATIC);
    }
    for (unsigned i = 0; rv == DUST_OK && i < t->definition->n_columns; i++) {
        if (rc != SQLITE_OK || sqlite3_step(names) != SQLITE_ROW) {
            rv = err_set(e, DUST_REFUSED,
                "cannot write to the full-text table %s: %s. Restore the database with `dust restore`, and copy the "
                "rows with a program that can open the table",
                t->name, sqlite3_errcode(db) == SQLITE_DONE ? "it has locales" : sqlite3_errmsg(db));
        } else if ((t->columns[i] = strdup((const char *)sqlite3_column_text(names, 0))) == NULL) {
            rv = out_of_memory(e);
        }
    }
    sqlite3_finalize(names);
    return rv;
}

/* Sets the names under which SQL writes the table's columns and its hidden rowid. */
static int name_columns(struct changeset *c, struct changed_table *t, struct err *e)
{
    const struct db_table *d = t->definition;

    t->columns = calloc(d->n_columns + 1, sizeof *t->columns);
    if (t->columns == NULL) {
        return out_of_memory(e);
    }
    if (object_is_fts_content(t->stored)) {
        return name_fts_columns(t->is_dropped ? c->from_db : c->to_db, t, e);
    }
    for (unsigned i = 0; i < d->n_columns; i++) {
        if ((t->columns[i] = strdup(d->columns[i].name)) == NULL) {
            return out_of_memory(e);
        }
    }
    return name_hidden_rowid(d, &t->rowid, e);
}

/* For an object of `to`: the table of `from` that an undo has to give this definition back, or NULL. */
static const struct db_object *altered_table(const struct changeset *c, const struct db_object *o)
{
    const struct db_object *other = objects_namesake(&c->from, o);

    if (!c->is_undo || o->kind != KIND_TABLE || other == NULL || other->kind != KIND_TABLE) {
        return NULL;
    }
    return table_is_chosen(c->only_tables, o) && strcmp(other->sql, o->sql) != 0 ? other : NULL;
}

/* Appends an entry for a table, whose rows begin at the present end of the temporary file. */
static int add_table(struct changeset *c, const struct db_object *o, bool is_dropped, struct err *e)
{
    struct changed_table *t = realloc(c->tables, (c->n_tables + 1) * sizeof *t);
    const struct db_object *altered = is_dropped ? NULL : altered_table(c, o);
    int rv;

    if (t == NULL) {
        return out_of_memory(e);
    }
    c->tables = t;
    t += c->n_tables++;
    *t = (struct changed_table){.stored = o, .name = object_is_fts_content(o) ? o->owner->name : o->name};
    t->is_dropped = is_dropped;
    t->is_created = !is_dropped && altered == NULL && !object_stays(&c->to, &c->from, o);
    t->start = (uint64_t)ftello(c->file);
    rv = db_table_define(o->name, o->sql, &t->definition, e);
    if (rv == DUST_OK && altered != NULL) {
        rv = db_table_define_encoded(altered->name, altered->sql, c->from.encoding, &t->altered, e);
    }
    return rv == DUST_OK ? name_columns(c, t, e) : rv;
}

bool changeset_writes(const struct changeset *c, const struct db_object *o)
{
    if (!table_is_chosen(c->only_tables, o)) {
        return false;
    }

    /* A full-text index is derived from its rows, so of its shadow tables only the content and the settings count. */
    if (o->kind == KIND_SHADOW) {
        return o->owner->kind == KIND_VIRTUAL || object_is_fts_content(o) || shadow_has_suffix(o, "_config");
    }
    return o->kind == KIND_TABLE || (!c->is_undo && strcmp(o->name, "sqlite_stat1") == 0);
}

/* Notes a renamed table, and marks it to be refilled. The decoder compares its rows with those under the old name, and
 * so would leave out those that are equal. */
static int on_schema(void *user, const struct schema_change *change, struct err *e)
{
    struct pass *p = user;
    struct changeset *c = p->set;
    const struct db_object *o = objects_find(&c->to, change->name);

    (void)e;
    if (p->kind == PASS_CHANGES && o != NULL && change->old_name != NULL) {
        c->is_refilled[o - c->to.at] = true;
        if (c->renamed == NULL &&
            (table_is_chosen(c->only_tables, o) || table_name_is_chosen(c->only_tables, change->old_name))) {
            c->renamed = o;
        }
    }
    return DUST_OK;
}

static bool stores_rows(const struct db_object *o)
{
    return o->kind == KIND_TABLE || o->kind == KIND_SHADOW || o->kind == KIND_SQLITE_TABLE;
}

/* Decides whether this pass keeps the rows of a table that `to` lacks. Only an undo wants them. */
static bool wants_dropped_table(const struct pass *p, const struct db_object *o)
{
    const struct changeset *c = p->set;

    if (!c->is_undo || o == NULL) {
        return false;
    }
    return changeset_writes(c, o) && !object_stays(&c->from, &c->to, o) && p->kind != PASS_REFILL;
}

/* Decides whether this pass keeps the rows of a table of `to`. A table that is refilled gets its rows from that pass,
 * and from no other. */
static bool wants_table(const struct pass *p, const struct db_object *o)
{
    const struct changeset *c = p->set;
    bool is_refill = p->kind == PASS_REFILL;

    return changeset_writes(c, o) && c->is_refilled[o - c->to.at] == is_refill;
}

/* Notes what follows from a change to an internal table: its virtual table has changed, or one of SQLite's own is
 * written in full. */
static void note_changed_table(struct changeset *c, const struct db_object *o)
{
    if (o->kind == KIND_SHADOW && table_is_chosen(c->only_tables, o)) {
        c->is_index_changed[o->owner - c->to.at] = true;
    }
    if (o->kind == KIND_SQLITE_TABLE) {
        c->is_refilled[o - c->to.at] = true;
    }
}

/* Decides, at a table's first row, whether this pass keeps its rows, and adds an entry if so. */
static int begin_table(struct pass *p, const char *name, struct err *e)
{
    struct changeset *c = p->set;
    const struct db_object *o = objects_find(&c->to, name);
    bool is_dropped = false;
    bool is_altered;

    free(p->table);
    p->table = strdup(name);
    if (p->table == NULL) {
        return out_of_memory(e);
    }

    if (p->kind == PASS_SURVEY) {
        if (o != NULL) {
            c->to.at[(o->owner != NULL ? o->owner : o) - c->to.at].has_changed = true;
        }
        return DUST_OK;
    }

    /* A table that an undo gives its old definition back has a pass of its own, and is left out of the others. */
    is_altered = o != NULL && altered_table(c, o) != NULL;
    if (p->kind == PASS_ALTERED) {
        p->is_wanted = is_altered;
    } else if (is_altered) {
        p->is_wanted = false;
    } else if (o == NULL || !stores_rows(o)) {
        is_dropped = true;
        o = objects_find(&c->from, name);
        p->is_wanted = wants_dropped_table(p, o);
    } else {
        if (p->kind == PASS_CHANGES) {
            note_changed_table(c, o);
        }
        p->is_wanted = wants_table(p, o);
    }
    if (!p->is_wanted) {
        return DUST_OK;
    }
    return add_table(c, o, is_dropped, e);
}

/* ---- the file ---- */

static int file_failure(const struct changeset *c, struct err *e)
{
    return err_sys(e, errno != 0 ? errno : EIO, "cannot use a temporary file in %s", c->temp_dir);
}

static int put(void *set, const uint8_t *bytes, size_t len, struct err *e)
{
    const struct changeset *c = set;

    return fwrite(bytes, 1, len, c->file) == len ? DUST_OK : file_failure(c, e);
}

static int count_bytes(void *size, const uint8_t *bytes, size_t len, struct err *e)
{
    (void)bytes;
    (void)e;
    *(uint32_t *)size += (uint32_t)len;
    return DUST_OK;
}

/* Writes a row to the temporary file. */
static int put_row(struct changeset *c, const struct row *row, struct err *e)
{
    int rv = put(c, (const uint8_t *)&row->rowid, sizeof row->rowid, e);

    for (unsigned i = 0; rv == DUST_OK && i < row->table->n_columns; i++) {
        const struct sql_value *v = &row->values[i];
        struct spooled head = {.type = v->type, .integer = v->integer, .real = v->real};
        bool has_bytes = v->type == SQLITE_TEXT || v->type == SQLITE_BLOB;

        /* The size goes before the bytes. It has to be counted, because a text in UTF-16 is converted as it is read. */
        rv = has_bytes ? sql_value_read(v, count_bytes, &head.size, e) : DUST_OK;
        if (rv == DUST_OK) {
            rv = put(c, (const uint8_t *)&head, sizeof head, e);
        }
        if (rv == DUST_OK && has_bytes) {
            rv = sql_value_read(v, put, c, e);
        }
    }
    return rv;
}

/* Takes a change from the decoder, and writes it to the temporary file if this pass keeps its table. */
static int on_row(void *user, const struct row_change *decoded, struct err *e)
{
    struct pass *p = user;
    struct row_change reversed = {.table = decoded->table, .before = decoded->after, .after = decoded->before};
    const struct row_change *change = p->kind == PASS_ALTERED ? &reversed : decoded;
    struct changeset *c = p->set;
    uint8_t which = (change->before != NULL ? HAS_BEFORE : 0) | (change->after != NULL ? HAS_AFTER : 0);
    const struct db_object *renumbered = decoded->is_renumbered ? objects_find(&c->to, change->table) : NULL;
    int rv;

    if (renumbered != NULL && renumbered->rowid_use == ROWIDS_UNUSED && p->kind != PASS_SURVEY) {
        return DUST_OK;
    }

    /* The decoder reports the rows of a table together, so another name means that the next table begins. */
    rv = p->table == NULL || strcmp(p->table, change->table) != 0 ? begin_table(p, change->table, e) : DUST_OK;

    if (rv != DUST_OK || !p->is_wanted) {
        return rv;
    }
    row_counts_add(&c->tables[c->n_tables - 1].rows, change);
    rv = put(c, &which, 1, e);
    if (rv == DUST_OK && change->before != NULL) {
        rv = put_row(c, change->before, e);
    }
    return rv == DUST_OK && change->after != NULL ? put_row(c, change->after, e) : rv;
}

static bool get(struct changeset *c, void *out, size_t len)
{
    errno = 0;
    return fread(out, 1, len, c->file) == len;
}

/* Reads a row from the temporary file. The bytes of its texts and blobs go to c->row, and the caller sets the pointers
 * to them. */
static int get_row(struct changeset *c, struct row *row, struct sql_value *values, struct err *e)
{
    if (!get(c, &row->rowid, sizeof row->rowid)) {
        return file_failure(c, e);
    }
    for (unsigned i = 0; i < row->table->n_columns; i++) {
        struct spooled head;

        if (!get(c, &head, sizeof head)) {
            return file_failure(c, e);
        }
        if (!buffer_reserve(&c->row, (size_t)head.size + 1)) {
            return out_of_memory(e);
        }
        if (!get(c, c->row.data + c->row.len, head.size)) {
            return file_failure(c, e);
        }
        c->row.len += head.size;
        values[i] = (struct sql_value){
            .type = head.type, .integer = head.integer, .real = head.real, .size = head.size, .encoding = SQLITE_UTF8};
    }
    return DUST_OK;
}

/* Reads the next change from the temporary file. `values` has room for both rows, one after the other. */
static int get_change(
    struct changeset *c, struct row rows[2], struct sql_value *values, struct row_change *out, struct err *e)
{
    size_t n = rows[0].table->n_columns, total = n + rows[1].table->n_columns;
    uint8_t which = 0;
    int rv = get(c, &which, 1) ? DUST_OK : file_failure(c, e);

    c->row.len = 0;
    memset(values, 0, total * sizeof *values);
    out->before = (which & HAS_BEFORE) != 0 ? &rows[0] : NULL;
    out->after = (which & HAS_AFTER) != 0 ? &rows[1] : NULL;
    if (rv == DUST_OK && out->before != NULL) {
        rv = get_row(c, &rows[0], values, e);
    }
    if (rv == DUST_OK && out->after != NULL) {
        rv = get_row(c, &rows[1], values + n, e);
    }

    /* The buffer could move while it grew, so the pointers into it are set only now. */
    for (size_t i = 0, offset = 0; rv == DUST_OK && i < total; offset += values[i++].size) {
        values[i].bytes = c->row.data + offset;
    }
    return rv;
}

/* Reads one table's changes back from the temporary file, and passes each to `take`. */
int changeset_read(struct changeset *c, const struct changed_table *t, take_change_fn take, void *user, struct err *e)
{
    const struct db_table *before = t->altered != NULL ? t->altered : t->definition;
    size_t n = before->n_columns;
    struct sql_value *values = calloc(n + t->definition->n_columns + 1, sizeof *values);
    struct row rows[2] = {{.table = before, .values = values}, {.table = t->definition, .values = values + n}};
    struct row_change change = {.table = t->name};
    int rv = values != NULL ? DUST_OK : out_of_memory(e);

    if (rv == DUST_OK && fseeko(c->file, (off_t)t->start, SEEK_SET) != 0) {
        rv = file_failure(c, e);
    }
    for (uint64_t place = 0; rv == DUST_OK && place < t->rows.inserts + t->rows.updates + t->rows.deletes; place++) {
        rv = get_change(c, rows, values, &change, e);
        if (rv == DUST_OK) {
            rv = take(user, &change, place, e);
        }
    }
    free(values);
    return rv;
}

/* ---- the whole ---- */

static int run_pass(struct changeset *c, enum pass_kind kind, struct err *e)
{
    struct pass p = {.set = c, .kind = kind};
    struct change_sink sink = {on_schema, on_row, &p};
    unsigned flags = COMPARE_SHOWS_INTERNAL | COMPARE_BY_DECLARED_KEY | COMPARE_SHOWS_RENUMBERED;
    int rv = kind == PASS_ALTERED
                 ? compare_files(c->to_path, c->from_path, flags, c->temp_dir, &sink, e)
                 : compare_files(kind == PASS_REFILL ? NULL : c->from_path, c->to_path, flags, c->temp_dir, &sink, e);

    free(p.table);
    return rv;
}

static int open_file(struct changeset *c, struct err *e)
{
    int fd = open_unnamed(c->temp_dir);

    c->file = fd >= 0 ? fdopen(fd, "w+") : NULL;
    if (c->file == NULL) {
        int rv = file_failure(c, e);

        fd_close(fd);
        return rv;
    }
    return DUST_OK;
}

/* Opens both versions, reads their schemas, and decides which tables are refilled. */
static int load_objects(struct changeset *c, struct err *e)
{
    int rv = version_open(c->from_path, &c->from_db, e);

    if (rv == DUST_OK) {
        rv = version_open(c->to_path, &c->to_db, e);
    }
    if (rv == DUST_OK) {
        rv = objects_load(c->from_db, &c->from, e);
    }
    if (rv == DUST_OK) {
        rv = objects_load(c->to_db, &c->to, e);
    }
    c->is_index_changed = calloc(c->to.n + 1, sizeof(bool));
    c->is_refilled = calloc(c->to.n + 1, sizeof(bool));
    if (rv != DUST_OK || c->is_index_changed == NULL || c->is_refilled == NULL) {
        return rv != DUST_OK ? rv : out_of_memory(e);
    }

    /* A table with another definition is dropped and created again, so it needs all its rows, not only the changed
     * ones. */
    for (size_t i = 0; i < c->to.n; i++) {
        const struct db_object *o = &c->to.at[i];

        c->is_refilled[i] =
            objects_namesake(&c->from, o) != NULL && !object_stays(&c->to, &c->from, o) && altered_table(c, o) == NULL;
    }
    return DUST_OK;
}

static bool needs_refill(const struct changeset *c)
{
    for (size_t i = 0; i < c->to.n; i++) {
        if (c->is_refilled[i] && changeset_writes(c, &c->to.at[i])) {
            return true;
        }
    }
    return false;
}

static bool has_altered_table(const struct changeset *c)
{
    for (size_t i = 0; i < c->to.n; i++) {
        if (altered_table(c, &c->to.at[i]) != NULL) {
            return true;
        }
    }
    return false;
}

/* Adds the tables that an undo gives their old definition back. Each gets an entry, also if no row of it has
 * changed. */
static int add_altered_tables(struct changeset *c, struct err *e)
{
    int rv = has_altered_table(c) ? run_pass(c, PASS_ALTERED, e) : DUST_OK;

    for (size_t i = 0; rv == DUST_OK && i < c->to.n; i++) {
        const struct db_object *o = &c->to.at[i];

        if (altered_table(c, o) != NULL && changeset_table(c, o->name) == NULL) {
            rv = add_table(c, o, false, e);
        }
    }
    return rv;
}

/* Finds out what the virtual tables need, if there are any. That decides which rows the other passes keep. */
static int survey(struct changeset *c, struct err *e)
{
    bool has_virtual = false;
    int rv;

    for (size_t i = 0; i < c->to.n; i++) {
        c->to.at[i].has_changed = objects_twin(&c->from, &c->to.at[i]) == NULL;
        has_virtual = has_virtual || object_is_virtual(&c->to.at[i]);
    }
    rv = has_virtual ? run_pass(c, PASS_SURVEY, e) : DUST_OK;
    return rv == DUST_OK ? full_text_plan(c, e) : rv;
}

/* Compares the two versions, and stores every changed row in a temporary file. */
int changeset_load(struct changeset *c, struct err *e)
{
    int rv = load_objects(c, e);

    if (rv == DUST_OK) {
        rv = open_file(c, e);
    }
    if (rv == DUST_OK) {
        rv = survey(c, e);
    }
    if (rv == DUST_OK) {
        rv = run_pass(c, PASS_CHANGES, e);
    }

    /* Some tables are filled anew, such as those that are created again. They need all their rows, and not only the
     * changed ones. */
    if (rv == DUST_OK && needs_refill(c)) {
        rv = run_pass(c, PASS_REFILL, e);
    }
    if (rv == DUST_OK) {
        rv = add_altered_tables(c, e);
    }
    return rv == DUST_OK && fflush(c->file) != 0 ? file_failure(c, e) : rv;
}

/* Frees the changeset, and closes its temporary file and its connections. */
void changeset_free(struct changeset *c)
{
    for (size_t i = 0; i < c->n_tables; i++) {
        struct changed_table *t = &c->tables[i];

        for (size_t j = 0; t->columns != NULL && t->columns[j] != NULL; j++) {
            free(t->columns[j]);
        }
        free((void *)t->columns);
        db_table_free(t->definition);
        db_table_free(t->altered);
    }
    stream_close(c->file);
    free(c->tables);
    free(c->is_index_changed);
    free(c->is_refilled);
    buffer_free(&c->row);
    objects_free(&c->from);
    objects_free(&c->to);
    sqlite3_close(c->from_db);
    sqlite3_close(c->to_db);
}
