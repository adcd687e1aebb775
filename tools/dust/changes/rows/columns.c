#include "tools/dust/changes/rows/columns.h"

/* Finds a column by its name, or returns NO_COLUMN. The search begins at the index `likely`. */
static uint64_t find_column(const struct db_table *t, const char *name, unsigned likely)
{
    for (unsigned n = 0; n < t->n_columns; n++) {
        unsigned i = (likely + n) % t->n_columns;

        if (sqlite3_stricmp(t->columns[i].name, name) == 0) {
            return i;
        }
    }
    return NO_COLUMN;
}

/* Returns the old index of the new table's column `i`, or NO_COLUMN if it was added. A column was renamed if the one
 * that was in its place is gone. */
static uint64_t find_old(const struct db_table *before, const struct db_table *after, unsigned i)
{
    uint64_t old = before == after ? i : find_column(before, after->columns[i].name, i);

    if (old == NO_COLUMN && i < before->n_columns && find_column(after, before->columns[i].name, i) == NO_COLUMN) {
        return i;
    }
    return old;
}

static bool is_same_declared_key(
    const struct column_map *m, const struct db_table *before, const struct db_table *after)
{
    bool yes = before->n_declared_key == after->n_declared_key;

    for (unsigned i = 0; yes && i < after->n_declared_key; i++) {
        yes = m->old.at[after->declared_key[i]] == before->declared_key[i];
    }
    return yes;
}

/* Decides whether every record stands for the same values under both definitions, and sets m->is_same_layout. */
static int check_layout(
    struct column_map *m, const struct db_table *before, const struct db_table *after, struct err *e)
{
    int rv = DUST_OK;

    m->is_same_layout = m->has_same_key;
    for (unsigned i = 0; rv == DUST_OK && before != after && m->is_same_layout && i < after->n_columns; i++) {
        const struct db_column *new = &after->columns[i],
                               *old = m->old.at[i] != NO_COLUMN ? &before->columns[m->old.at[i]] : NULL;

        if (old == NULL) {
            /* An added column does no harm if its field comes after all those of the old records. */
            m->is_same_layout = new->field >= db_table_fields(before);
        } else if (old->field != new->field || old->is_real != new->is_real) {
            m->is_same_layout = false;
        } else {
            /* A short record stands for the default, so the defaults have to be equal too. */
            rv = sql_value_compare(&old->missing, &new->missing, &m->is_same_layout, e);
        }
    }
    return rv;
}

int column_map_set(struct column_map *m, const struct db_table *before, const struct db_table *after, struct err *e)
{
    m->old.n = 0;
    for (unsigned i = 0; i < after->n_columns; i++) {
        if (!numbers_add(&m->old, find_old(before, after, i))) {
            return out_of_memory(e);
        }
    }
    m->has_same_declared_key = is_same_declared_key(m, before, after);
    m->has_same_key =
        m->has_same_declared_key && before->has_rowid == after->has_rowid && before->n_key == after->n_key;
    return check_layout(m, before, after, e);
}

/* Decides whether a row has the same values before and after, although the table's columns may have changed. */
int column_map_compare(
    const struct column_map *m, const struct row *before, const struct row *after, bool *is_equal, struct err *e)
{
    int rv = DUST_OK;

    *is_equal = true;
    for (size_t i = 0; rv == DUST_OK && *is_equal && i < m->old.n; i++) {
        const struct db_column *column = &after->table->columns[i];

        if (m->old.at[i] != NO_COLUMN) {
            rv = sql_value_compare(&before->values[m->old.at[i]], &after->values[i], is_equal, e);
        } else if (column->field != 0 || column->missing.type == SQLITE_NULL) {
            rv = sql_value_compare(&column->missing, &after->values[i], is_equal, e);
        } else {
            /* A new first column with a default changes every row. Consumers of the feed may rely on that. */
            *is_equal = false;
        }
    }
    return rv;
}

int declared_key_compare(const struct row *before, const struct row *after, bool *is_equal, struct err *e)
{
    const unsigned *old = before->table->declared_key, *new = after->table->declared_key;
    int rv = DUST_OK;

    *is_equal = true;
    for (unsigned i = 0; rv == DUST_OK && *is_equal && i < after->table->n_declared_key; i++) {
        rv = sql_value_compare(&before->values[old[i]], &after->values[new[i]], is_equal, e);
    }
    return rv;
}
