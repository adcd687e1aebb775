#include "tools/dust/changes/rows/decoder.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tools/dust/changes/rows/schema.h"
#include "tools/dust/changes/rows/table_diff.h"

struct decoder {
    struct marks marks;
    struct table_diff tables;
    struct tree_walk walk;
    const char *changed_virtual; /* the virtual table that this comparison has last reported, or NULL */
};

/* One call of decoder_compare. */
struct comparison {
    struct decoder *decoder;
    struct tracked_db *db;
    struct db_file before, after;
    const struct change_sink *sink;
    const struct db_schema *new_schema; /* if the schema has changed; db->schema is then the old one */
};

struct decoder *decoder_new(const char *temp_dir)
{
    struct decoder *d = sodium_init() >= 0 ? calloc(1, sizeof *d) : NULL;

    if (d != NULL) {
        d->tables.by_key.dir = d->tables.in_order.dir = temp_dir;
    }
    return d;
}

void decoder_free(struct decoder *d)
{
    if (d != NULL) {
        marks_free(&d->marks);
        table_diff_free(&d->tables);
        tree_walk_free(&d->walk);
        free(d);
    }
}

void tracked_db_release(struct tracked_db *db)
{
    db_schema_free(db->schema);
    db->schema = NULL;
}

static bool is_opaque(const struct tracked_db *db, const struct schema_object *o)
{
    return db->take_storage != NULL && o->storage_of != NULL;
}

/* Decides whether the object is a table whose rows are reported. Only these tables are compared, and only their pages
 * have parents. */
static bool is_tracked(const struct tracked_db *db, const struct schema_object *o)
{
    return o != NULL && o->root != 0 && (db->shows_internal || !o->has_internal_rows || is_opaque(db, o));
}

/* ---- scanning ---- */

/* Walks one table's whole tree, to record the parent of each of its pages. */
static int scan_table(struct tree_walk *w, uint32_t root, struct err *e)
{
    uint64_t top = root;
    const struct numbers tops = {&top, 1, 1};
    uint8_t type = 0;
    int rv = db_file_read(w->file, root, 0, &type, 1, e);

    /* The page types of a tree with rowids are odd, so the table's definition is not needed. */
    w->has_rowids = (type & 1) != 0;
    w->tops = &tops;
    if (rv == DUST_OK) {
        rv = w->parents->set(w->parents->user, root, 0, e);
    }
    if (rv == DUST_OK) {
        rv = tree_walk_begin(w, e);
    }
    while (rv == DUST_OK && w->has_cell) {
        rv = tree_walk_adopt_overflow(w, false, e);
        if (rv == DUST_OK) {
            rv = tree_walk_next(w, e);
        }
    }
    w->tops = NULL;
    return rv;
}

int decoder_scan(struct decoder *d, struct tracked_db *db, const struct db_version *latest, struct err *e)
{
    struct db_file file;
    int rv = db_file_open(&file, latest, e);

    tracked_db_release(db);
    if (rv == DUST_OK) {
        rv = db_schema_load(&file, &d->walk, &db->parents, &db->schema, e);
    }
    for (size_t i = 0; rv == DUST_OK && i < db->schema->n; i++) {
        rv = is_tracked(db, &db->schema->objects[i]) ? scan_table(&d->walk, db->schema->objects[i].root, e) : DUST_OK;
    }
    db->has_parents = rv == DUST_OK;
    return rv;
}

/* ---- comparing ---- */

/* Reports a change of the storage `o`, which is a table of `schema`. */
static int report_storage(const struct comparison *c, const struct db_schema *schema, const struct schema_object *o,
    enum storage_kind kind, struct err *e)
{
    const char *virtual = o->storage_of->name;
    const char **names = (const char **)calloc(schema->n, sizeof *names);
    struct storage_change change = {kind == STORAGE_IN_DOUBT ? o->name : virtual, virtual, kind, names, 0};
    int rv;

    if (names == NULL) {
        return out_of_memory(e);
    }
    if (kind == STORAGE_IN_DOUBT) {
        names[change.n_names++] = virtual;
    } else {
        c->decoder->changed_virtual = virtual;
        for (size_t i = 0; i < schema->n; i++) {
            const struct schema_object *other = schema->by_name[i];

            if (other->storage_of == o->storage_of && other->storage_kind == kind) {
                names[change.n_names++] = other->name;
            }
        }
    }
    rv = c->db->take_storage(c->sink->user, &change, e);
    free((void *)names);
    return rv;
}

/* Compares a table that is or may be a virtual table's storage. Its rows are read only until one differs, and not at all
 * if the virtual table has just been reported. `named` is `old` or its successor. */
static int compare_storage(const struct comparison *c, struct table_pair *pair, const struct schema_object *old,
    const struct schema_object *named, struct err *e)
{
    const char *reported = c->decoder->changed_virtual;

    /* A table that was the user's until this transaction keeps its own name in the report. */
    enum storage_kind kind = old != NULL && old->storage_of == NULL ? STORAGE_IN_DOUBT : named->storage_kind;
    bool was_reported = kind != STORAGE_IN_DOUBT && reported != NULL && strcmp(reported, named->storage_of->name) == 0;
    bool has_changed = was_reported;
    int rv;

    pair->has_changed = &has_changed;
    rv = table_diff_run(&c->decoder->tables, pair, e);
    pair->has_changed = NULL;
    if (rv != DUST_OK || !has_changed || was_reported) {
        return rv;
    }
    return report_storage(c, named == old ? c->db->schema : c->new_schema, named, kind, e);
}

/* Reports the changed rows of one table. `old` is NULL for a created table, and `new` for a dropped one. */
static int compare_table(
    const struct comparison *c, struct schema_object *old, struct schema_object *new, struct err *e)
{
    struct table_pair pair = {.before.file = &c->before,
        .after.file = &c->after,
        .pairs_by_declared_key = c->db->pairs_by_declared_key,
        .shows_renumbered = c->db->shows_renumbered,
        .marks = &c->decoder->marks,
        .parents = &c->db->parents,
        .sink = c->sink};
    const struct schema_object *named;
    int rv;

    old = is_tracked(c->db, old) ? old : NULL;
    new = is_tracked(c->db, new) ? new : NULL;
    named = new != NULL ? new : old;

    /* A change anywhere in a tree makes its root dirty. So a table with the same clean root and definition is
     * unchanged. */
    if (named == NULL || (old != NULL && new != NULL && old->root == new->root && !is_dirty(pair.marks, old->root) &&
                             (old == new || strcmp(old->sql, new->sql) == 0))) {
        return DUST_OK;
    }
    pair.name = named->name;
    pair.is_internal = named->has_internal_rows;
    pair.virtual_table = named->owner != NULL ? named->owner->name : NULL;
    pair.before.root = old != NULL ? old->root : 0;
    pair.after.root = new != NULL ? new->root : 0;
    rv = old != NULL ? schema_object_table(old, c->before.encoding, &pair.before.table, e) : DUST_OK;
    if (rv == DUST_OK && new != NULL) {
        rv = schema_object_table(new, c->after.encoding, &pair.after.table, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    return is_opaque(c->db, named) ? compare_storage(c, &pair, old, named, e)
                                   : table_diff_run(&c->decoder->tables, &pair, e);
}

/* Compares the tables of two matched schemas, by merging the two lists in the order of their names. */
static int compare_tables(
    const struct comparison *c, const struct db_schema *before, const struct db_schema *after, struct err *e)
{
    size_t i = 0, k = 0;
    int rv = DUST_OK;

    while (rv == DUST_OK && (i < before->n || k < after->n)) {
        if (i < before->n && (k == after->n || strcmp(before->by_name[i]->name, after->by_name[k]->name) <= 0)) {
            /* A table that still exists is compared when its new name comes up. */
            rv = before->by_name[i]->other == NULL ? compare_table(c, before->by_name[i], NULL, e) : DUST_OK;
            i++;
        } else {
            rv = compare_table(c, after->by_name[k]->other, after->by_name[k], e);
            k++;
        }
    }
    return rv;
}

static int report_pragma(const struct comparison *c, const char *name, int32_t old, int32_t new, struct err *e)
{
    char before[64], after[64];
    const struct schema_change change = {"pragma", name, "", NULL, before, after};

    if (old == new) {
        return DUST_OK;
    }
    snprintf(before, sizeof before, "PRAGMA %s = %d", name, (int)old);
    snprintf(after, sizeof after, "PRAGMA %s = %d", name, (int)new);
    return c->sink->schema(c->sink->user, &change, e);
}

static int report_pragmas(const struct comparison *c, struct err *e)
{
    int rv = report_pragma(c, "application_id", c->before.application_id, c->after.application_id, e);

    return rv == DUST_OK ? report_pragma(c, "user_version", c->before.user_version, c->after.user_version, e) : rv;
}

static int compare_in_same_schema(const struct comparison *c, struct err *e)
{
    const struct db_schema *schema = c->db->schema;
    int rv = report_pragmas(c, e);

    for (size_t i = 0; rv == DUST_OK && i < schema->n; i++) {
        rv = compare_table(c, schema->by_name[i], schema->by_name[i], e);
    }
    return rv;
}

/* Handles a transaction that has changed sqlite_schema: loads the new schema, reports how it differs, and then the
 * rows. */
static int compare_in_new_schema(struct comparison *c, struct err *e)
{
    struct db_schema *old = c->db->schema, *new;
    int rv = db_schema_load(&c->after, &c->decoder->walk, &c->db->parents, &new, e);

    if (rv != DUST_OK) {
        return rv;
    }
    c->new_schema = new;
    rv = db_schema_match(old, new, &c->after, &c->decoder->marks, e);
    if (rv == DUST_OK) {
        rv = db_schema_report(old, new, c->db->shows_internal, c->db->take_storage != NULL, c->sink, e);
    }
    if (rv == DUST_OK) {
        rv = report_pragmas(c, e);
    }
    if (rv == DUST_OK) {
        rv = compare_tables(c, old, new, e);
    }
    db_schema_free(old);
    c->db->schema = new;
    return rv;
}

/* Finds the pages that differ between two versions, and reports the changes of the schema and the rows in them. */
int decoder_compare(struct decoder *d, struct tracked_db *db, const struct db_version *before,
    const struct db_version *after, const struct written_blocks *written, const struct change_sink *sink, struct err *e)
{
    struct comparison c = {.decoder = d, .db = db, .sink = sink};
    int rv = db->has_parents ? DUST_OK : decoder_scan(d, db, before, e);

    d->changed_virtual = NULL;
    if (rv == DUST_OK) {
        rv = db_file_open(&c.before, before, e);
    }
    if (rv == DUST_OK) {
        rv = db_file_open(&c.after, after, e);
    }
    if (rv == DUST_OK && db->schema == NULL) {
        rv = db_schema_load(&c.before, &d->walk, NULL, &db->schema, e);
    }
    if (rv == DUST_OK) {
        rv = marks_set(&d->marks, &c.before, &c.after, written, &db->parents, e);
    }
    if (rv == DUST_OK) {
        /* Page 1 is the root of sqlite_schema, so the schema is unchanged unless that page is dirty. */
        rv = is_dirty(&d->marks, 1) ? compare_in_new_schema(&c, e) : compare_in_same_schema(&c, e);
    }

    /* A comparison that has failed may have updated only some of the parents. */
    db->has_parents = rv == DUST_OK;
    if (rv != DUST_OK) {
        tracked_db_release(db);
    }
    return rv;
}
