/* table - the columns and the key of a table, from the text of its CREATE TABLE statement, which is not trusted. */
#ifndef DUST_TOOLS_CHANGES_ROWS_TABLE_H
#define DUST_TOOLS_CHANGES_ROWS_TABLE_H

#include "tools/dust/changes/rows/value.h"

struct db_column {
    char *name;
    bool is_generated; /* and stored */
    bool is_real;      /* it has REAL affinity, so an integer in its record stands for a real number */
    unsigned field;    /* its place in the record */

    /* What a record that was written before ALTER TABLE ADD COLUMN stands for, which is the column's default. That is
     * not known for the first field of a table WITHOUT ROWID. */
    struct sql_value missing;
};

struct db_table {
    char *name;
    unsigned n_columns;
    struct db_column *columns; /* in the order of SELECT *, without virtual generated columns, which are not stored */
    bool has_rowid;
    unsigned stored_names, all_names; /* a bit for each name of the rowid that a stored column, or any, has taken */

    /* The INTEGER PRIMARY KEY, or the primary key of a table WITHOUT ROWID, as indexes into `columns`. Any other table
     * has none, and its rows are stored by their rowid. */
    unsigned n_key;
    unsigned *key;

    /* The PRIMARY KEY that the statement declares, in its order and with each column once. It is the same as `key` unless
     * that is empty. Only then can it hold NULL, which any number of rows may have. */
    unsigned n_declared_key;
    unsigned *declared_key;
};

/* Has it a declared key beside its rowid, as with `id TEXT PRIMARY KEY`? */
static inline bool db_table_has_separate_key(const struct db_table *t)
{
    return t->n_key == 0 && t->n_declared_key != 0;
}

/* DUST_CORRUPT: SQLite does not accept the statement. */
int db_table_define(const char *name, const char *sql, struct db_table **out, struct err *e);
void db_table_free(struct db_table *t);

/* For a database that may be in UTF-16. That changes `missing` where a default casts between text and blob. */
int db_table_define_encoded(const char *name, const char *sql, int encoding, struct db_table **out, struct err *e);

/* How many fields of a record are used. A key can have a column twice. */
unsigned db_table_fields(const struct db_table *t);

/* "rowid", or another name for it if a column has taken that one. NULL: columns have taken all three. Virtual generated
 * columns count only `in_sql`. */
const char *db_table_rowid_name(const struct db_table *t, bool in_sql);

static inline bool table_has_in_key(const struct db_table *t, unsigned column)
{
    for (unsigned i = 0; i < t->n_declared_key; i++) {
        if (t->declared_key[i] == column) {
            return true;
        }
    }
    return false;
}

#endif
