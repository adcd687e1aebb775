/* table_diff - finds the rows in which two versions of one table differ. */
#ifndef DUST_TOOLS_CHANGES_ROWS_TABLE_DIFF_H
#define DUST_TOOLS_CHANGES_ROWS_TABLE_DIFF_H

#include "tools/dust/changes/rows/columns.h"
#include "tools/dust/changes/rows/record.h"
#include "tools/dust/changes/rows/sorter.h"
#include "tools/dust/changes/rows/subtrees.h"
#include "tools/dust/changes/rows/tree_walk.h"

struct table_side {
    const struct db_file *file;
    const struct db_table *table; /* NULL: this version does not have it */
    uint32_t root;
};

struct table_pair {
    struct table_side before, after;
    const char *name;
    bool is_internal;
    bool pairs_by_declared_key, shows_renumbered; /* as in struct tracked_db */
    struct marks *marks;
    const struct page_parents *parents;
    const struct change_sink *sink;
    const char *virtual_table; /* as in struct row_change */

    /* Unless it is NULL, it is set if a row differs, and the sink gets no rows. Once it is set, no values are read. */
    bool *has_changed;
};

/* Working memory. It begins as zeros but for the sorters' directories. */
struct table_diff {
    const struct table_pair *pair;
    bool is_same_layout;
    struct column_map columns;
    struct subtrees subtrees;
    struct tree_walk old, new;
    struct record old_record, new_record;
    struct sorter by_key, in_order;
    struct btree_page old_page, new_page;
};

/* Reports the rows to the sink, and sets the parents of the new tree's pages. */
int table_diff_run(struct table_diff *d, const struct table_pair *pair, struct err *e);
void table_diff_free(struct table_diff *d);

#endif
