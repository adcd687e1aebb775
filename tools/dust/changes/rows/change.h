/* change - what the decoder reports. Everything is valid only during the call that gets it. */
#ifndef DUST_TOOLS_CHANGES_ROWS_CHANGE_H
#define DUST_TOOLS_CHANGES_ROWS_CHANGE_H

#include "tools/dust/changes/rows/table.h"

struct row {
    const struct db_table *table;   /* as it was defined in that version */
    int64_t rowid;                  /* if the table has one */
    const struct sql_value *values; /* one for each column */
};

enum storage_kind {
    STORAGE_OF_ROWS,  /* the rows of a virtual table */
    STORAGE_OF_INDEX, /* a full-text index of another table, whose rows are reported */
    STORAGE_IN_DOUBT, /* the table may be a virtual table's storage, or the user's */
};

/* Says that something has changed in tables that only a module can read. */
struct storage_change {
    const char *table; /* the virtual table; in doubt, the table that has changed */
    const char *virtual_table;
    enum storage_kind kind;
    const char *const *names; /* all other tables that it may concern */
    size_t n_names;
};

/* An insert has no `before`, and a delete no `after`. An update keeps the declared key, or the rowid if there is none:
 * a new key is a delete and an insert. */
struct row_change {
    const char *table; /* its name afterwards, unless it was dropped */
    const struct row *before, *after;
    bool is_internal;          /* one of SQLite's own tables, or one in which a virtual table keeps its index */
    bool is_renumbered;        /* only its hidden rowid differs */
    const char *virtual_table; /* the full-text table whose text it is, or NULL */
};

/* A new object has no `before`, and a dropped one no `after`. user_version and application_id have the type "pragma". */
struct schema_change {
    const char *type; /* "table", "index", "view", "trigger" or "pragma" */
    const char *name;
    const char *table;          /* to which it belongs; for a table or a view, itself; empty for a pragma */
    const char *old_name;       /* NULL unless a table was renamed */
    const char *before, *after; /* SQL */
};

/* A function that fails ends the decoding with its error. */
struct change_sink {
    int (*schema)(void *user, const struct schema_change *change, struct err *e);
    int (*row)(void *user, const struct row_change *change, struct err *e);
    void *user;
};

typedef int (*take_storage_fn)(void *user, const struct storage_change *change, struct err *e);

static inline const char *row_change_op(const struct row_change *c)
{
    return c->before == NULL ? "insert" : c->after == NULL ? "delete" : "update";
}

static inline const char *schema_change_op(const struct schema_change *c)
{
    return c->before == NULL ? "create" : c->after == NULL ? "drop" : "alter";
}

#endif
