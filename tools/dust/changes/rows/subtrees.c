/* A page that is not dirty heads the same subtree in both versions, provided that it was in a table's tree before. So if it is
 * in both trees of one table, none of its rows has changed. */
#include "tools/dust/changes/rows/subtrees.h"

struct search {
    struct subtrees *s;
    const struct tree_pair *trees;
    struct marks *marks;
    uint64_t pages_left;
    size_t only_new; /* pages that are marked as in the new tree alone */
};

void subtrees_free(struct subtrees *s)
{
    numbers_free(&s->old_tops);
    numbers_free(&s->new_tops);
    for (unsigned i = 0; i < BTREE_DEPTH_MAX; i++) {
        btree_page_free(&s->pages[i]);
    }
}

/* Loads a page into the buffer for its depth, and sets *n to the number of its children, which is 0 for a leaf. */
static int count_children(
    struct search *k, const struct db_file *f, uint32_t page, unsigned depth, unsigned *n, struct err *e)
{
    int rv;

    *n = 0;

    /* These limits end the search in a damaged tree that has a cycle. */
    if (depth == BTREE_DEPTH_MAX || k->pages_left-- == 0) {
        return damaged_page(page, e);
    }
    rv = btree_page_load(&k->s->pages[depth], f, page, k->trees->has_rowids, e);
    if (rv == DUST_OK && !k->s->pages[depth].is_leaf) {
        *n = k->s->pages[depth].n_cells + 1;
    }
    return rv;
}

static int add_tops(struct subtrees *s, uint32_t old, uint32_t new, struct err *e)
{
    return (old == 0 || numbers_add(&s->old_tops, old)) && (new == 0 || numbers_add(&s->new_tops, new))
               ? DUST_OK
               : out_of_memory(e);
}

/* Follows the dirty children of unchanged pages, and adds each changed page or leaf that it reaches to both lists of
 * tops. An interior page that has not changed gives each child the same range of rowids as before. */
// NOLINTNEXTLINE(misc-no-recursion)
static int descend(struct search *k, uint32_t page, unsigned depth, struct err *e)
{
    unsigned n = 0;
    int rv = (marks_of(k->marks, page) & PAGE_CHANGED) == 0 ? count_children(k, k->trees->before, page, depth, &n, e)
                                                            : DUST_OK;

    for (unsigned i = 0; rv == DUST_OK && i < n; i++) {
        uint32_t child;

        rv = btree_page_child(&k->s->pages[depth], i, &child, e);
        if (rv == DUST_OK && is_dirty(k->marks, child)) {
            rv = descend(k, child, depth + 1, e);
        }
    }
    return rv == DUST_OK && n == 0 ? add_tops(k->s, page, page, e) : rv;
}

/* Marks the highest pages of one tree that are not dirty. */
// NOLINTNEXTLINE(misc-no-recursion)
static int mark_clean(struct search *k, enum page_mark side, uint32_t page, unsigned depth, struct err *e)
{
    unsigned n;
    int rv;

    if (!is_dirty(k->marks, page)) {
        k->only_new += side == PAGE_IN_NEW && marks_of(k->marks, page) == 0;
        return marks_add_found(k->marks, page, side, e);
    }
    rv = count_children(k, side == PAGE_IN_OLD ? k->trees->before : k->trees->after, page, depth, &n, e);
    for (unsigned i = 0; rv == DUST_OK && i < n; i++) {
        uint32_t child;

        rv = btree_page_child(&k->s->pages[depth], i, &child, e);
        if (rv == DUST_OK) {
            rv = mark_clean(k, side, child, depth + 1, e);
        }
    }
    return rv;
}

/* Searches a clean subtree of the old tree for pages that were found only in the new tree, and marks them as shared.
 * SQLite does not write to a page that it frees, so the children of such a page can be shared though it is not. */
// NOLINTNEXTLINE(misc-no-recursion)
static int mark_below(struct search *k, uint32_t page, unsigned depth, struct err *e)
{
    unsigned n;
    int rv;

    if (marks_of(k->marks, page) == PAGE_IN_NEW) {
        k->only_new--;
        return marks_add_found(k->marks, page, PAGE_IN_OLD, e);
    }
    rv = count_children(k, k->trees->before, page, depth, &n, e);
    for (unsigned i = 0; rv == DUST_OK && i < n && k->only_new != 0; i++) {
        uint32_t child;

        rv = btree_page_child(&k->s->pages[depth], i, &child, e);
        if (rv == DUST_OK) {
            rv = mark_below(k, child, depth + 1, e);
        }
    }
    return rv;
}

/* Marks the clean subtrees that are in both trees, so that the walks can skip them. */
static int mark_shared(struct search *k, struct err *e)
{
    const struct numbers *found = &k->marks->found;
    int rv = DUST_OK;

    for (size_t i = 0; rv == DUST_OK && i < k->s->old_tops.n; i++) {
        rv = mark_clean(k, PAGE_IN_OLD, (uint32_t)k->s->old_tops.at[i], 0, e);
    }
    for (size_t i = 0; rv == DUST_OK && i < k->s->new_tops.n; i++) {
        rv = mark_clean(k, PAGE_IN_NEW, (uint32_t)k->s->new_tops.at[i], 0, e);
    }

    /* A clean page that was found only in the new tree may lie deeper in the old one, below another clean page. */
    for (size_t i = 0; rv == DUST_OK && i < found->n && k->only_new != 0; i++) {
        rv = marks_of(k->marks, (uint32_t)found->at[i]) == PAGE_IN_OLD ? mark_below(k, (uint32_t)found->at[i], 0, e)
                                                                       : rv;
    }
    return rv;
}

int subtrees_find(struct subtrees *s, const struct tree_pair *trees, struct marks *marks, struct err *e)
{
    struct search k = {s, trees, marks, 2 * (uint64_t)trees->before->n_pages + trees->after->n_pages, 0};
    int rv;

    marks_forget_found(marks);
    s->old_tops.n = s->new_tops.n = 0;

    /* The search can begin below a common root only in a tree with rowids, whose interior pages hold no rows. */
    if (trees->is_same_layout && trees->has_rowids && trees->old_root == trees->new_root) {
        rv = is_dirty(marks, trees->old_root) ? descend(&k, trees->old_root, 0, e) : DUST_OK;
    } else {
        rv = add_tops(s, trees->old_root, trees->new_root, e);
    }
    return rv == DUST_OK && trees->is_same_layout && marks->n_pages != 0 ? mark_shared(&k, e) : rv;
}
