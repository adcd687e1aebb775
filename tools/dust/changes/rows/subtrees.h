/* subtrees - narrows the comparison of a table's two trees down to the pages in which they can differ. */
#ifndef DUST_TOOLS_CHANGES_ROWS_SUBTREES_H
#define DUST_TOOLS_CHANGES_ROWS_SUBTREES_H

#include "tools/dust/changes/rows/marks.h"

/* Begins as zeros. */
struct subtrees {
    struct numbers old_tops, new_tops; /* the rows that differ are under these pages */
    struct btree_page pages[BTREE_DEPTH_MAX];
};

struct tree_pair {
    const struct db_file *before, *after;
    uint32_t old_root, new_root; /* 0: that version does not have the table */
    bool has_rowids;
    bool is_same_layout; /* a record means the same in both, so what is stored alike need not be read */
};

/* Sets the tops, and marks the subtrees below them that are in both trees as PAGE_SHARED. */
int subtrees_find(struct subtrees *s, const struct tree_pair *trees, struct marks *marks, struct err *e);
void subtrees_free(struct subtrees *s);

#endif
