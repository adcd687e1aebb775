/* columns - relates the columns of a table before a transaction to those after it. */
#ifndef DUST_TOOLS_CHANGES_ROWS_COLUMNS_H
#define DUST_TOOLS_CHANGES_ROWS_COLUMNS_H

#include "tools/dust/archive/util/buffer.h"
#include "tools/dust/changes/rows/change.h"

#define NO_COLUMN UINT64_MAX

/* Begins as zeros. */
struct column_map {
    struct numbers old;         /* for each new column: the old one that it was, or NO_COLUMN */
    bool has_same_declared_key; /* or neither has one */
    bool has_same_key;          /* and the rows are stored by the same key too */
    bool is_same_layout;        /* no record stands for different values in the two */
};

int column_map_set(struct column_map *m, const struct db_table *before, const struct db_table *after, struct err *e);

/* A column that was added counts as changed unless it has its default, if that is known. One that was dropped does not
 * count. */
int column_map_compare(
    const struct column_map *m, const struct row *before, const struct row *after, bool *is_equal, struct err *e);

/* For tables with the same declared key: do the rows have the same values in it, to the byte? */
int declared_key_compare(const struct row *before, const struct row *after, bool *is_equal, struct err *e);

#endif
