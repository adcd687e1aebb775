/* schema - the objects that sqlite_schema lists, and how they differ between two versions. */
#ifndef DUST_TOOLS_CHANGES_ROWS_SCHEMA_H
#define DUST_TOOLS_CHANGES_ROWS_SCHEMA_H

#include "tools/dust/changes/rows/change.h"
#include "tools/dust/changes/rows/tree_walk.h"

struct schema_object {
    char *type, *name, *table_name, *sql;
    uint32_t root;               /* 0 unless it is a table that has pages */
    bool is_implied;             /* SQLite or a virtual table has made it */
    bool has_internal_rows;      /* and they are not the user's data */
    struct db_table *table;      /* NULL until schema_object_table is called */
    struct schema_object *other; /* the same object in the other version, or NULL; set by db_schema_match */

    const struct schema_object *owner; /* the virtual table that has made it, or NULL */

    /* The virtual table whose data it holds in a form that only the module can read, or NULL. The index of a full-text table
     * that keeps its text has none, because that text shows every change. */
    const struct schema_object *storage_of;
    enum storage_kind storage_kind;
};

struct db_schema {
    struct schema_object *objects; /* in the order of sqlite_schema, without the indexes of constraints */
    struct schema_object **by_name;
    size_t n;
};

/* It uses `walk`, and sets the parents of the pages unless `parents` is NULL. */
int db_schema_load(const struct db_file *f, struct tree_walk *walk, const struct page_parents *parents,
    struct db_schema **out, struct err *e);
void db_schema_free(struct db_schema *s);

int schema_object_table(struct schema_object *o, int encoding, const struct db_table **out, struct err *e);

/* Pairs the objects by name, and recognizes a table that was renamed. `f` is the new version. */
int db_schema_match(struct db_schema *before, struct db_schema *after, const struct db_file *f,
    const struct marks *marks, struct err *e);

/* After db_schema_match. With `hides_storage`, a table that certainly is a virtual table's storage counts as internal. */
int db_schema_report(const struct db_schema *before, const struct db_schema *after, bool shows_internal,
    bool hides_storage, const struct change_sink *sink, struct err *e);

#endif
