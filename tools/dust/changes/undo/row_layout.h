/* row_layout - the columns and the key of a table in one version, and the pieces of SQL that are made from them.
 *
 * In those, `t` is a row of the table, and `s` one of a temporary table that staging.h has filled. */
#ifndef DUST_TOOLS_CHANGES_UNDO_ROW_LAYOUT_H
#define DUST_TOOLS_CHANGES_UNDO_ROW_LAYOUT_H

#include "tools/dust/changes/undo/attempt.h"

struct row_layout {
    const struct db_table *table;
    const char **names;      /* of the columns */
    const char **collations; /* for each column: a COLLATE clause if it is in the key's index, or else "" */
    const char *rowid;       /* a name for the rowid, if that is hidden; otherwise NULL */
};

/* `db` has the table with this definition. `names` may be NULL for those of the definition. False: the attempt has
 * failed. */
bool row_layout_set(
    struct row_layout *s, struct attempt *a, sqlite3 *db, const struct db_table *table, char *const *names);

/* Has the later definition each column of the earlier one, perhaps in another place? */
bool columns_are_kept(
    const struct db_table *earlier, const char *earlier_sql, const struct db_table *later, const char *later_sql);

bool keys_are_same(const struct db_table *one, const struct db_table *other);

/* Joins a text for each of some columns. In `pattern`, @ stands for the quoted name, # for the column's number, ^ for
 * the collation of its namesake in `target`, $ for its name as a text, and ~ for its default. */
enum column_set {
    STORED_COLUMNS, /* those that are not generated */
    KEY_COLUMNS,
    ADDED_COLUMNS /* the stored ones that `target` does not have */
};
const char *row_layout_join(struct attempt *a, const struct row_layout *s, enum column_set set,
    const struct row_layout *target, const char *pattern, const char *separator);

#endif
