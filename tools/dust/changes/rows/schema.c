#include "tools/dust/changes/rows/schema.h"

#include <stdlib.h>
#include <string.h>

#include "tools/dust/changes/rows/record.h"
#include "tools/dust/changes/rows/virtual_table.h"
#include "vfs/util/sql_scan.h"

enum { FIELD_TYPE, FIELD_NAME, FIELD_TABLE, FIELD_ROOT, FIELD_SQL, FIELDS };

void db_schema_free(struct db_schema *s)
{
    if (s == NULL) {
        return;
    }
    for (size_t i = 0; i < s->n; i++) {
        free(s->objects[i].type);
        free(s->objects[i].name);
        free(s->objects[i].table_name);
        free(s->objects[i].sql);
        db_table_free(s->objects[i].table);
    }
    free(s->objects);
    free((void *)s->by_name);
    free(s);
}

int schema_object_table(struct schema_object *o, int encoding, const struct db_table **out, struct err *e)
{
    int rv = o->table == NULL ? db_table_define_encoded(o->name, o->sql, encoding, &o->table, e) : DUST_OK;

    *out = o->table;
    return rv;
}

/* ---- loading ---- */

static int take_text(void *user, const uint8_t *bytes, size_t len, struct err *e)
{
    return buffer_append(user, bytes, len) ? DUST_OK : out_of_memory(e);
}

static int copy_text(const struct sql_value *v, char **out, struct err *e)
{
    struct buffer text = {.data = NULL};
    int rv = sql_value_read(v, take_text, &text, e);

    if (rv == DUST_OK) {
        rv = take_text(&text, (const uint8_t *)"", 1, e);
    }
    *out = (char *)text.data;
    return rv;
}

static bool is_table(const struct schema_object *o)
{
    return strcmp(o->type, "table") == 0;
}

/* Appends a row of sqlite_schema to the schema's objects. Even after a failure, db_schema_free releases what it has
 * copied. */
static int add_object(struct db_schema *s, const struct sql_value fields[FIELDS], uint32_t n_pages, struct err *e)
{
    /* The array grows whenever its length is 0 or a power of two, so it needs no field for its capacity. */
    struct schema_object *o = (s->n & (s->n - 1)) == 0 ? realloc(s->objects, (2 * s->n + 1) * sizeof *o) : s->objects;
    int64_t root = fields[FIELD_ROOT].integer;
    int rv;

    if (o == NULL) {
        return out_of_memory(e);
    }
    s->objects = o;
    o += s->n++;
    *o = (struct schema_object){.root = 0};
    rv = copy_text(&fields[FIELD_TYPE], &o->type, e);
    if (rv == DUST_OK) {
        rv = copy_text(&fields[FIELD_NAME], &o->name, e);
    }
    if (rv == DUST_OK) {
        rv = copy_text(&fields[FIELD_TABLE], &o->table_name, e);
    }
    if (rv == DUST_OK) {
        rv = copy_text(&fields[FIELD_SQL], &o->sql, e);
    }

    /* The root will be walked and the text given to SQLite's parser, so check both here. */
    if (rv == DUST_OK && is_table(o) && root != 0) {
        o->root = (uint32_t)root;
        return root > 1 && root <= n_pages && sqlite3_strnicmp(o->sql, "CREATE TABLE", 12) == 0 ? DUST_OK
                                                                                                : damaged_page(1, e);
    }
    return rv;
}

/* Reads the rows of sqlite_schema with a walk that the caller has set up. */
static int read_objects(struct db_schema *s, struct tree_walk *walk, struct err *e)
{
    struct db_column columns[FIELDS];
    const struct db_table table = {.n_columns = FIELDS, .columns = columns, .has_rowid = true};
    struct record record = {.row.table = NULL};
    int rv = tree_walk_begin(walk, e);

    /* sqlite_schema does not describe itself, so its columns are defined here. */
    for (unsigned i = 0; i < FIELDS; i++) {
        columns[i] = (struct db_column){.field = i, .missing = {.type = SQLITE_NULL}};
    }
    while (rv == DUST_OK && walk->has_cell) {
        rv = tree_walk_adopt_overflow(walk, false, e);
        if (rv == DUST_OK) {
            rv = record_decode(&record, &table, &walk->cell, e);
        }

        /* The index of a constraint has no SQL, and is left out. */
        if (rv == DUST_OK && record.row.values[FIELD_SQL].size != 0) {
            rv = add_object(s, record.row.values, walk->file->n_pages, e);
        }
        if (rv == DUST_OK) {
            rv = tree_walk_next(walk, e);
        }
    }
    record_free(&record);
    return rv;
}

static int compare_names(const void *left, const void *right)
{
    const struct schema_object *a = *(const struct schema_object *const *)left,
                               *b = *(const struct schema_object *const *)right;
    int order = strcmp(a->name, b->name);

    return order != 0 ? order : strcmp(a->type, b->type);
}

static struct schema_object *find(const struct db_schema *s, const struct schema_object *like)
{
    struct schema_object **found = (struct schema_object **)bsearch(
        (const void *)&like, (const void *)s->by_name, s->n, sizeof(struct schema_object *), compare_names);

    return found != NULL ? *found : NULL;
}

/* Marks a table that is named like the storage of a module that is not SQLite's. If several virtual tables could have made it,
 * a certain one wins, and then the one with the longer name. */
static void mark_foreign_storage(struct schema_object *o, const struct schema_object *virtual)
{
    size_t n = strlen(virtual->name);
    enum storage_verdict verdict = virtual_table_storage(virtual->sql, o->name + n + 1, o->sql);
    bool is_best_guess =
        o->storage_of == NULL || (o->storage_kind == STORAGE_IN_DOUBT && n > strlen(o->storage_of->name));

    if (o->owner == NULL && (verdict == STORAGE_CERTAIN || (verdict == STORAGE_POSSIBLE && is_best_guess))) {
        o->storage_of = virtual;
        o->storage_kind = verdict == STORAGE_CERTAIN ? STORAGE_OF_ROWS : STORAGE_IN_DOUBT;
    }
}

/* Marks a table that one of SQLite's modules has made. */
static void mark_own_table(struct schema_object *o, const struct schema_object *virtual, enum table_role role)
{
    enum fts_content content = virtual_table_parse(virtual->sql).content;
    bool is_opaque = role == ROLE_INDEX && (content == CONTENT_NONE || content == CONTENT_EXTERNAL);

    o->owner = virtual;
    o->is_implied = true;
    o->has_internal_rows = role == ROLE_INDEX;
    o->storage_of = is_opaque ? virtual : NULL;
    o->storage_kind = content == CONTENT_EXTERNAL ? STORAGE_OF_INDEX : STORAGE_OF_ROWS;
}

/* Marks the tables in which this virtual table keeps its data. */
static void mark_shadow_tables(const struct db_schema *s, const struct schema_object *virtual)
{
    for (size_t i = 0; i < s->n; i++) {
        struct schema_object *o = &s->objects[i];
        enum table_role role =
            o->root != 0 ? virtual_table_role(virtual->name, virtual->sql, o->name, o->sql) : ROLE_NONE;

        if (role == ROLE_CONTENT || role == ROLE_INDEX) {
            mark_own_table(o, virtual, role);
        } else if (role == ROLE_UNKNOWN) {
            mark_foreign_storage(o, virtual);
        }
    }
}

/* Sorts the objects by name, and marks those that SQLite or a virtual table has made. */
static int index_objects(struct db_schema *s, struct err *e)
{
    s->by_name = (struct schema_object **)calloc(s->n + 1, sizeof(struct schema_object *));
    if (s->by_name == NULL) {
        return out_of_memory(e);
    }
    for (size_t i = 0; i < s->n; i++) {
        s->by_name[i] = &s->objects[i];
        s->objects[i].is_implied = s->objects[i].has_internal_rows =
            sqlite3_strnicmp(s->objects[i].name, "sqlite_", 7) == 0;
    }
    qsort((void *)s->by_name, s->n, sizeof(struct schema_object *), compare_names);
    for (size_t i = 0; i < s->n; i++) {
        /* A table without a root page is a virtual table. */
        if (is_table(&s->objects[i]) && s->objects[i].root == 0) {
            mark_shadow_tables(s, &s->objects[i]);
        }
    }
    return DUST_OK;
}

/* Reads the objects of sqlite_schema straight from its tree, whose root is page 1. */
int db_schema_load(const struct db_file *f, struct tree_walk *walk, const struct page_parents *parents,
    struct db_schema **out, struct err *e)
{
    uint64_t root = 1;
    const struct numbers tops = {&root, f->n_pages != 0, 1};
    struct db_schema *s = calloc(1, sizeof *s);
    int rv;

    *out = NULL;
    if (s == NULL) {
        return out_of_memory(e);
    }
    walk->file = f;
    walk->has_rowids = true;
    walk->tops = &tops;
    walk->marks = NULL;
    walk->parents = parents;
    rv = read_objects(s, walk, e);
    walk->tops = NULL;
    if (rv == DUST_OK) {
        rv = index_objects(s, e);
    }
    if (rv != DUST_OK) {
        db_schema_free(s);
        return rv;
    }
    *out = s;
    return DUST_OK;
}

/* ---- comparing ---- */

/* Returns the end of the name that begins here, which may be in quotes. */
static const char *after_name(const char *at)
{
    return at + (sql_is_quote(*at) ? token_at(at).n : strcspn(at, " \t\r\n(),."));
}

/* Decides whether the text begins with exactly this name in double quotes, with any quote in it doubled. */
static bool begins_with_quoted(const char *at, const char *name)
{
    if (*at++ != '"') {
        return false;
    }
    for (; *name != '\0'; name++) {
        if (*at++ != *name || (*name == '"' && *at++ != '"')) {
            return false;
        }
    }
    return at[0] == '"' && at[1] != '"';
}

/* Decides whether the new definition is the old one after a rename. ALTER TABLE puts the new name, in double quotes,
 * wherever the old one was, as in a foreign key to the table itself. */
static bool differs_in_name_only(const struct schema_object *old, const struct schema_object *new)
{
    const char *before = old->sql, *after = new->sql;

    while (*after != '\0') {
        if (begins_with_quoted(after, new->name)) {
            before = after_name(before);
            after = after_name(after);
        } else if (*before++ != *after++) {
            return false;
        }
    }
    return *before == '\0';
}

/* Decides whether a root page is unchanged and has cells. If so, it still belongs to the same table, because DROP TABLE
 * would have emptied it. */
static int has_kept_root(const struct db_file *f, const struct marks *marks, uint32_t root, bool *yes, struct err *e)
{
    uint8_t n_cells[2] = {0};
    int rv =
        root != 0 && (marks_of(marks, root) & PAGE_CHANGED) == 0 ? db_file_read(f, root, 3, n_cells, 2, e) : DUST_OK;

    *yes = n_cells[0] != 0 || n_cells[1] != 0;
    return rv;
}

/* Links two objects as the same one, unless only one of them is the user's. A table of the user's can take the name of
 * one that a virtual table had, and the other way round. */
static void pair(struct schema_object *old, struct schema_object *new)
{
    if (old != NULL && old->other == NULL && old->is_implied == new->is_implied) {
        old->other = new;
        new->other = old;
    }
}

static bool is_unpaired_table(const struct schema_object *o)
{
    return o->other == NULL && o->owner == NULL && is_table(o);
}

/* Looks for the table that `new` was before a rename. Its root alone does not show that, because a new table can reuse
 * the root of a dropped one. */
static void pair_renamed(const struct db_schema *before, struct schema_object *new, bool has_kept_root)
{
    for (size_t i = 0; new->other == NULL &&i < before->n; i++) {
        struct schema_object *old = &before->objects[i];

        if (old->root == new->root && is_unpaired_table(old) && (has_kept_root || differs_in_name_only(old, new))) {
            pair(old, new);
        }
    }
}

/* Pairs a shadow table with the one that has its suffix and its owner. Shadow tables are renamed with their virtual
 * table, and only with it. */
static void pair_shadow(const struct db_schema *before, struct schema_object *new)
{
    for (size_t i = 0; new->other == NULL &&i < before->n; i++) {
        struct schema_object *old = &before->objects[i];

        if (old->owner == new->owner->other && strcmp(strrchr(old->name, '_'), strrchr(new->name, '_')) == 0) {
            pair(old, new);
        }
    }
}

/* Links each object of the new schema with the one that it was in the old schema. */
int db_schema_match(struct db_schema *before, struct db_schema *after, const struct db_file *f,
    const struct marks *marks, struct err *e)
{
    int rv = DUST_OK;

    /* The old schema still has its links from the comparison in which it was the new one. */
    for (size_t i = 0; i < before->n; i++) {
        before->objects[i].other = NULL;
    }
    for (size_t i = 0; i < after->n; i++) {
        pair(find(before, &after->objects[i]), &after->objects[i]);
    }

    /* A table without a namesake may have been renamed. This comes before the shadow tables, which follow their
     * owner. */
    for (size_t i = 0; rv == DUST_OK && i < after->n; i++) {
        bool is_kept;

        if (is_unpaired_table(&after->objects[i])) {
            rv = has_kept_root(f, marks, after->objects[i].root, &is_kept, e);
            pair_renamed(before, &after->objects[i], is_kept);
        }
    }
    for (size_t i = 0; i < after->n; i++) {
        if (after->objects[i].owner != NULL && after->objects[i].owner->other != NULL) {
            pair_shadow(before, &after->objects[i]);
        }
    }
    return rv;
}

static int report(
    const struct schema_object *old, const struct schema_object *new, const struct change_sink *sink, struct err *e)
{
    const struct schema_object *o = new != NULL ? new : old;
    const struct schema_change change = {o->type, o->name, o->table_name,
        old != NULL && strcmp(old->name, o->name) != 0 ? old->name : NULL, old != NULL ? old->sql : NULL,
        new != NULL ? new->sql : NULL};

    return sink->schema(sink->user, &change, e);
}

static bool is_shown(const struct schema_object *o, bool shows_internal, bool hides_storage)
{
    bool is_storage = o->storage_of != NULL && o->storage_kind != STORAGE_IN_DOUBT;

    return shows_internal || !(o->is_implied || (hides_storage && is_storage));
}

/* Reports the objects that were dropped, and then those that were created or changed. An index or a trigger is dropped
 * before its table. */
int db_schema_report(const struct db_schema *before, const struct db_schema *after, bool shows_internal,
    bool hides_storage, const struct change_sink *sink, struct err *e)
{
    int rv = DUST_OK;

    for (size_t i = before->n; rv == DUST_OK && i-- > 0;) {
        const struct schema_object *old = &before->objects[i];

        rv = old->other == NULL && is_shown(old, shows_internal, hides_storage) ? report(old, NULL, sink, e) : DUST_OK;
    }
    for (size_t i = 0; rv == DUST_OK && i < after->n; i++) {
        const struct schema_object *new = &after->objects[i];
        bool is_same = new->other != NULL &&strcmp(new->sql, new->other->sql) == 0;
        bool was_shown = new->other != NULL &&is_shown(new->other, shows_internal, hides_storage);

        rv = !is_same && (was_shown || is_shown(new, shows_internal, hides_storage)) ? report(new->other, new, sink, e)
                                                                                     : DUST_OK;
    }
    return rv;
}
