/* tree_walk - visits the rows of a table's tree in the order of their keys, without the subtrees that are in both versions. */
#ifndef DUST_TOOLS_CHANGES_ROWS_TREE_WALK_H
#define DUST_TOOLS_CHANGES_ROWS_TREE_WALK_H

#include "tools/dust/changes/rows/marks.h"

/* The pages begin as zeros, and are kept from one walk to the next. */
struct tree_walk {
    const struct db_file *file;
    bool has_rowids;
    const struct numbers *tops;         /* the subtrees to visit, from left to right */
    const struct marks *marks;          /* NULL: no subtree is left out */
    const struct page_parents *parents; /* unless NULL, it gets the parent of each page of the tree that is found */

    bool has_cell;
    struct btree_cell cell;

    size_t next_top;
    uint32_t pages_left; /* a damaged tree can have a page twice, but not more pages than the file */
    unsigned depth;
    struct tree_level {
        struct btree_page page;
        unsigned next; /* on an interior page, children and cells count in turns */
    } levels[BTREE_DEPTH_MAX];
};

/* The caller has set the first five fields. Moves to the first row. */
int tree_walk_begin(struct tree_walk *w, struct err *e);
int tree_walk_next(struct tree_walk *w, struct err *e);
void tree_walk_free(struct tree_walk *w);

/* The page that has the present row. */
static inline const struct btree_page *tree_walk_page(const struct tree_walk *w)
{
    return &w->levels[w->depth - 1].page;
}

/* Both walks must be at the same rowid. Skips the small rows after it that are equal in both pages. */
void tree_walk_skip_equal(struct tree_walk *a, struct tree_walk *b);

/* Sets the parents of the present row's overflow pages. With `is_unchanged`, all but the first are known already. */
int tree_walk_adopt_overflow(const struct tree_walk *w, bool is_unchanged, struct err *e);

#endif
