#include "tools/dust/changes/rows/tree_walk.h"

void tree_walk_free(struct tree_walk *w)
{
    for (unsigned i = 0; i < BTREE_DEPTH_MAX; i++) {
        btree_page_free(&w->levels[i].page);
    }
}

/* Descends into a page, unless its subtree is in both versions. */
static int enter(struct tree_walk *w, uint32_t page, struct err *e)
{
    if (w->marks != NULL && marks_of(w->marks, page) == PAGE_SHARED) {
        return DUST_OK;
    }
    if (w->depth == BTREE_DEPTH_MAX || w->pages_left == 0) {
        return damaged_page(page, e);
    }
    w->pages_left--;
    w->levels[w->depth].next = 0;
    return btree_page_load(&w->levels[w->depth++].page, w->file, page, w->has_rowids, e);
}

static int enter_child(struct tree_walk *w, const struct btree_page *page, unsigned i, struct err *e)
{
    uint32_t child;
    int rv = btree_page_child(page, i, &child, e);

    if (rv == DUST_OK && w->parents != NULL) {
        rv = w->parents->set(w->parents->user, child, page->number, e);
    }
    return rv == DUST_OK ? enter(w, child, e) : rv;
}

/* Makes cell `i` the walk's present row. */
static int take_cell(struct tree_walk *w, const struct btree_page *page, unsigned i, struct err *e)
{
    int64_t previous = w->cell.rowid;
    int rv = btree_page_cell(page, i, &w->cell, e);

    if (rv != DUST_OK) {
        return rv;
    }

    /* A sound tree has no more pages than the file, and its rowids ascend, which the merge relies on. */
    if (btree_cell_overflow_pages(&w->cell) > w->pages_left ||
        (w->has_rowids && w->has_cell && w->cell.rowid <= previous)) {
        return damaged_page(page->number, e);
    }
    w->pages_left -= btree_cell_overflow_pages(&w->cell);
    w->has_cell = true;
    return DUST_OK;
}

/* Moves to the next row in the order of the keys, or clears has_cell at the end. */
int tree_walk_next(struct tree_walk *w, struct err *e)
{
    int rv = DUST_OK;

    while (rv == DUST_OK && (w->depth != 0 || w->next_top < w->tops->n)) {
        struct tree_level *level;
        unsigned step;

        if (w->depth == 0) {
            rv = enter(w, (uint32_t)w->tops->at[w->next_top++], e);
            continue;
        }
        level = &w->levels[w->depth - 1];
        step = level->next++;

        /* On an interior page, even steps are children and odd ones cells. Those cells are rows only in a tree without
         * rowids. */
        if (step >= (level->page.is_leaf ? level->page.n_cells : 2 * level->page.n_cells + 1)) {
            w->depth--;
        } else if (level->page.is_leaf) {
            return take_cell(w, &level->page, step, e);
        } else if (step % 2 == 0) {
            rv = enter_child(w, &level->page, step / 2, e);
        } else if (!w->has_rowids) {
            return take_cell(w, &level->page, step / 2, e);
        }
    }
    w->has_cell = false;
    return rv;
}

int tree_walk_begin(struct tree_walk *w, struct err *e)
{
    w->has_cell = false;
    w->next_top = w->depth = 0;
    w->pages_left = w->file->n_pages;
    return tree_walk_next(w, e);
}

void tree_walk_skip_equal(struct tree_walk *a, struct tree_walk *b)
{
    struct tree_level *x = &a->levels[a->depth - 1], *y = &b->levels[b->depth - 1];
    unsigned n = btree_count_equal_cells(&x->page, x->next, &y->page, y->next);

    x->next += n;
    y->next += n;
}

/* Records the parent of each overflow page of the present row, which is the page that points to it. */
int tree_walk_adopt_overflow(const struct tree_walk *w, bool is_unchanged, struct err *e)
{
    uint32_t n = btree_cell_overflow_pages(&w->cell), page = w->cell.overflow;
    int rv;

    if (n == 0 || w->parents == NULL) {
        return DUST_OK;
    }
    rv = w->parents->set(w->parents->user, page, w->cell.page, e);
    for (uint32_t i = 1; rv == DUST_OK && !is_unchanged && i < n; i++) {
        uint32_t parent = page;

        rv = overflow_next(w->file, parent, &page, e);
        if (rv == DUST_OK) {
            rv = w->parents->set(w->parents->user, page, parent, e);
        }
    }
    return rv;
}
