/* Rows with a rowid are merged in its order. The order of a table WITHOUT ROWID depends on collations that only the
 * application may have, so its rows are paired by a hash of the key, and then put back into the order in which they were
 * found. So are those of a table with rowids that is to be paired by its declared key. */
#include "tools/dust/changes/rows/table_diff.h"

#include <string.h>

#define LOOK_AHEAD 8u
#define LONG_CHAIN 64U  /* overflow pages, from which on it pays to ask whether a chain has kept them */
#define FEW_CHANGED 32U /* pages of a transaction, up to which it does */
#define CELL_BITS 16    /* a cell's place is its page's number, and then its index in so many bits */
#define NEW_SIDE ((uint64_t)1 << 63)

enum { KEY_HASH = 0, KEY_NUMBER = 2, KEY_PLACE };           /* the words of an item in `by_key` */
enum { ORDER_IS_KEPT, ORDER_NUMBER, ORDER_OLD, ORDER_NEW }; /* and in `in_order` */

void table_diff_free(struct table_diff *d)
{
    numbers_free(&d->columns.old);
    subtrees_free(&d->subtrees);
    tree_walk_free(&d->old);
    tree_walk_free(&d->new);
    record_free(&d->old_record);
    record_free(&d->new_record);
    btree_page_free(&d->old_page);
    btree_page_free(&d->new_page);
}

/* Decides whether it is certain, without reading more, that two cells are the same row with the same values. */
static bool is_stored_alike(const struct table_diff *d, const struct btree_cell *old, const struct btree_cell *new)
{
    return d->is_same_layout && old->rowid == new->rowid && old->size == new->size &&
           old->local_size == new->local_size && old->overflow == new->overflow &&
           (old->overflow == 0 || !is_dirty(d->pair->marks, old->overflow)) &&
           memcmp(old->local, new->local, old->local_size) == 0;
}

/* Decodes two cells with the same key, and reports them unless their values are equal. One may be NULL, for an insert
 * or a delete. */
static int report(struct table_diff *d, const struct btree_cell *old, const struct btree_cell *new, struct err *e)
{
    const struct table_pair *p = d->pair;
    struct row_change change = {p->name, old != NULL ? &d->old_record.row : NULL,
        new != NULL ? &d->new_record.row : NULL, p->is_internal, false, p->virtual_table};
    bool is_equal = false;
    int rv;

    if (p->has_changed != NULL && *p->has_changed) {
        return DUST_OK;
    }
    rv = old != NULL ? record_decode(&d->old_record, p->before.table, old, e) : DUST_OK;
    if (rv == DUST_OK && new != NULL) {
        rv = record_decode(&d->new_record, p->after.table, new, e);
    }
    if (rv == DUST_OK && old != NULL && new != NULL) {
        rv = column_map_compare(&d->columns, change.before, change.after, &is_equal, e);
        change.is_renumbered = is_equal && p->shows_renumbered && old->rowid != new->rowid;
    }
    if (p->has_changed != NULL) {
        *p->has_changed = !is_equal;
        return rv;
    }
    return rv == DUST_OK && (!is_equal || change.is_renumbered) ? p->sink->row(p->sink->user, &change, e) : rv;
}

static int begin_walks(struct table_diff *d, const struct page_parents *parents, struct err *e)
{
    int rv = tree_walk_begin(&d->old, e);

    d->new.parents = parents;
    return rv == DUST_OK ? tree_walk_begin(&d->new, e) : rv;
}

/* ---- by rowid ---- */

/* Decides whether the walks' rows, which have the same rowid, are the same row. They may not be, because SQLite reuses
 * rowids and a rebuild renumbers them. */
static int check_same_row(struct table_diff *d, bool *is_same, struct err *e)
{
    const struct table_pair *p = d->pair;
    int rv;

    *is_same = true;
    if (!db_table_has_separate_key(p->after.table) || is_stored_alike(d, &d->old.cell, &d->new.cell)) {
        return DUST_OK;
    }
    rv = record_decode(&d->old_record, p->before.table, &d->old.cell, e);
    if (rv != DUST_OK) {
        return rv;
    }
    rv = record_decode(&d->new_record, p->after.table, &d->new.cell, e);
    if (rv != DUST_OK) {
        return rv;
    }
    return declared_key_compare(&d->old_record.row, &d->new_record.row, is_same, e);
}

/* Moves `w` to the rowid of `other`, or past it, and says whether that is the same row. */
static int seek(struct table_diff *d, struct tree_walk *w, struct tree_walk *other, bool *is_found, struct err *e)
{
    int64_t rowid = other->cell.rowid;
    int rv = DUST_OK;

    *is_found = false;
    while (rv == DUST_OK && w->has_cell && w->cell.rowid < rowid) {
        rv = tree_walk_next(w, e);
    }
    if (rv != DUST_OK || !w->has_cell || w->cell.rowid != rowid) {
        return rv;
    }

    /* Most rows of a changed page are unchanged, so both walks pass over the equal ones that follow. */
    if (d->is_same_layout) {
        tree_walk_skip_equal(w, other);
    }
    return check_same_row(d, is_found, e);
}

/* Makes the first pass over the two trees, which reports the old rows that the new tree lacks. */
static int report_deleted_rowids(struct table_diff *d, struct err *e)
{
    int rv = begin_walks(d, NULL, e);

    while (rv == DUST_OK && d->old.has_cell) {
        bool is_kept;

        rv = seek(d, &d->new, &d->old, &is_kept, e);
        if (rv == DUST_OK && !is_kept) {
            rv = report(d, &d->old.cell, NULL, e);
        }
        if (rv == DUST_OK) {
            rv = tree_walk_next(&d->old, e);
        }
    }
    return rv;
}

/* Decides whether a page may be in the old cell's chain. A free page has the parent that it once had, so it may seem to be. */
static int may_be_in_chain(const struct table_diff *d, uint32_t page, bool *yes, struct err *e)
{
    const struct page_parents *parents = d->pair->parents;
    const struct btree_cell *cell = &d->old.cell;
    int rv = DUST_OK;

    for (uint32_t left = btree_cell_overflow_pages(cell);
         rv == DUST_OK && left != 0 && page != 0 && page != cell->overflow; left--) {
        rv = parents->get(parents->user, page, &page, e);
    }
    *yes = page == cell->overflow;
    return rv;
}

/* Decides whether a changed page may have been a link of the old cell's chain that now leads elsewhere. */
static int may_be_relinked(const struct table_diff *d, uint32_t page, bool *yes, struct err *e)
{
    uint8_t old[4], new[4];
    int rv = may_be_in_chain(d, page, yes, e);

    if (rv != DUST_OK || !*yes || page > d->new.file->n_pages) {
        return rv;
    }
    rv = db_file_read(d->old.file, page, 0, old, sizeof old, e);
    if (rv == DUST_OK) {
        rv = db_file_read(d->new.file, page, 0, new, sizeof new, e);
    }
    *yes = rv != DUST_OK || memcmp(old, new, sizeof old) != 0;
    return rv;
}

/* Finds out, without reading the chain, whether a long value that was written in place certainly has the same overflow
 * pages as before. It does if no changed page of the chain has another link. */
static int has_kept_chain(const struct table_diff *d, bool *yes, struct err *e)
{
    const struct btree_cell *old = &d->old.cell, *new = &d->new.cell;
    const struct marks *marks = d->pair->marks;
    unsigned n_changed = 0;
    int rv = DUST_OK;

    *yes = btree_cell_overflow_pages(old) >= LONG_CHAIN && old->overflow == new->overflow && old->size == new->size &&
           marks->n_pages != 0;
    for (size_t i = 0; rv == DUST_OK && *yes && i < marks->dirty.n; i++) {
        uint32_t page = (uint32_t)marks->dirty.at[i];
        bool is_relinked = false;

        if ((marks_of(marks, page) & PAGE_CHANGED) != 0) {
            rv = may_be_relinked(d, page, &is_relinked, e);
            n_changed++;
        }
        *yes = !is_relinked && n_changed <= FEW_CHANGED;
    }
    return rv;
}

/* Makes the second pass, which reports the inserts and updates, and records the parents of the new tree's pages. */
static int report_other_rowids(struct table_diff *d, struct err *e)
{
    int rv = begin_walks(d, d->pair->parents, e);

    while (rv == DUST_OK && d->new.has_cell) {
        bool existed, is_alike, has_same_chain;

        rv = seek(d, &d->old, &d->new, &existed, e);
        is_alike = existed && is_stored_alike(d, &d->old.cell, &d->new.cell);
        has_same_chain = is_alike;
        if (rv == DUST_OK && existed && !is_alike) {
            rv = has_kept_chain(d, &has_same_chain, e);
        }
        if (rv == DUST_OK) {
            /* An unchanged row may have moved to another leaf, which is then the parent of its first overflow page. */
            rv = tree_walk_adopt_overflow(&d->new, has_same_chain, e);
        }
        if (rv == DUST_OK && !is_alike) {
            rv = report(d, existed ? &d->old.cell : NULL, &d->new.cell, e);
        }
        if (rv == DUST_OK) {
            rv = tree_walk_next(&d->new, e);
        }
    }
    return rv;
}

/* ---- by primary key ---- */

/* Adds the row's declared key to a hash. Several rows can have a key with NULL in it, so their rowid counts too. */
static int hash_key(const struct row *row, crypto_generichash_state *hash, struct err *e)
{
    const struct sql_value rowid = {.type = SQLITE_INTEGER, .integer = row->rowid};
    bool has_null = false;

    for (unsigned i = 0; i < row->table->n_declared_key; i++) {
        const struct sql_value *v = &row->values[row->table->declared_key[i]];
        int rv = sql_value_hash(v, hash, e);

        if (rv != DUST_OK) {
            return rv;
        }
        has_null = has_null || v->type == SQLITE_NULL;
    }
    return has_null ? sql_value_hash(&rowid, hash, e) : DUST_OK;
}

/* Notes the walk's row as one that may have changed, and moves on. */
static int set_aside(struct table_diff *d, struct tree_walk *w, uint64_t number, struct err *e)
{
    const struct db_table *table = w == &d->old ? d->pair->before.table : d->pair->after.table;
    struct sort_item item = {{[KEY_NUMBER] = number | (w == &d->new ? NEW_SIDE : 0),
        [KEY_PLACE] = (uint64_t)w->cell.page << CELL_BITS | w->cell.index}};
    crypto_generichash_state hash;
    int rv = record_decode(&d->old_record, table, &w->cell, e);

    if (rv != DUST_OK) {
        return rv;
    }

    /* The hash fills the first two words, so sorting puts the old and the new row of a key side by side. */
    crypto_generichash_init(&hash, NULL, 0, 2 * sizeof *item.words);
    rv = hash_key(&d->old_record.row, &hash, e);
    crypto_generichash_final(&hash, (uint8_t *)&item.words[KEY_HASH], 2 * sizeof *item.words);
    if (rv == DUST_OK) {
        rv = sorter_add(&d->by_key, &item, e);
    }
    if (rv == DUST_OK) {
        rv = tree_walk_adopt_overflow(w, false, e);
    }
    return rv == DUST_OK ? tree_walk_next(w, e) : rv;
}

/* Is the present row of `other` among the next few in the page of `w`? The answer only saves work. */
static bool comes_soon(const struct table_diff *d, const struct tree_walk *w, const struct tree_walk *other)
{
    struct btree_cell cell;

    for (unsigned i = 1; i <= LOOK_AHEAD; i++) {
        if (btree_page_cell(tree_walk_page(w), w->cell.index + i, &cell, NULL) != DUST_OK) {
            return false;
        }
        if (is_stored_alike(d, &cell, &other->cell)) {
            return true;
        }
    }
    return false;
}

static int skip_both(struct table_diff *d, struct err *e)
{
    int rv = tree_walk_adopt_overflow(&d->new, true, e);

    if (rv == DUST_OK) {
        rv = tree_walk_next(&d->old, e);
    }
    return rv == DUST_OK ? tree_walk_next(&d->new, e) : rv;
}

/* Walks both trees, and sorts the rows that may have changed by the hashes of their keys. */
static int collect_keys(struct table_diff *d, struct err *e)
{
    int rv = begin_walks(d, d->pair->parents, e);

    for (uint64_t number = 0; rv == DUST_OK && (d->old.has_cell || d->new.has_cell); number++) {
        bool has_both = d->old.has_cell && d->new.has_cell, takes_old = d->old.has_cell, takes_new = d->new.has_cell;

        if (has_both && is_stored_alike(d, &d->old.cell, &d->new.cell)) {
            rv = skip_both(d, e);
            continue;
        }
        if (has_both) {
            /* After an insert or a delete, one walk waits for the other, so that equal rows meet again and need no
             * hash. */
            takes_old = !comes_soon(d, &d->new, &d->old);
            takes_new = !takes_old || !comes_soon(d, &d->old, &d->new);
        }
        rv = takes_old ? set_aside(d, &d->old, number, e) : DUST_OK;
        if (rv == DUST_OK && takes_new) {
            rv = set_aside(d, &d->new, number, e);
        }
    }
    return rv == DUST_OK ? sorter_sort(&d->by_key, e) : rv;
}

/* Queues one change for the second sort, which puts the deletes first and restores the order of the walks. */
static int add_in_order(struct table_diff *d, const struct sort_item *old, const struct sort_item *new, struct err *e)
{
    const struct sort_item item = {{[ORDER_IS_KEPT] = new != NULL,
        [ORDER_NUMBER] = (new != NULL ? new : old)->words[KEY_NUMBER],
        [ORDER_OLD] = old != NULL ? old->words[KEY_PLACE] : 0,
        [ORDER_NEW] = new != NULL ? new->words[KEY_PLACE] : 0}};

    return sorter_add(&d->in_order, &item, e);
}

/* Turns the sorted keys into changes: an old and a new item with one hash are a pair, and any other is a delete or an
 * insert. Of two items with one key, the old one comes first. */
static int pair_keys(struct table_diff *d, struct err *e)
{
    struct sort_item old = {{0}}, item;
    bool has_old = false;
    int rv = DUST_OK;

    while (rv == DUST_OK && (rv = sorter_next(&d->by_key, &item, e)) == DUST_OK) {
        bool is_new = (item.words[KEY_NUMBER] & NEW_SIDE) != 0;
        bool is_pair = has_old && is_new && memcmp(old.words, item.words, 2 * sizeof *item.words) == 0;

        rv = has_old && !is_pair ? add_in_order(d, &old, NULL, e) : DUST_OK;
        if (rv == DUST_OK && is_new) {
            rv = add_in_order(d, is_pair ? &old : NULL, &item, e);
        }
        has_old = !is_new;
        old = item;
    }
    if (rv == DUST_NOTFOUND) {
        rv = has_old ? add_in_order(d, &old, NULL, e) : DUST_OK;
    }
    sorter_clear(&d->by_key);
    return rv == DUST_OK ? sorter_sort(&d->in_order, e) : rv;
}

/* Reads the cell at a place that set_aside has noted. The page is kept for the next call. */
static int load_cell(
    struct btree_page *page, const struct tree_walk *w, uint64_t place, struct btree_cell *out, struct err *e)
{
    uint32_t number = (uint32_t)(place >> CELL_BITS);
    int rv = page->number != number ? btree_page_load(page, w->file, number, w->has_rowids, e) : DUST_OK;

    return rv == DUST_OK ? btree_page_cell(page, place & ((1u << CELL_BITS) - 1), out, e) : rv;
}

static int report_item(struct table_diff *d, const struct sort_item *item, struct err *e)
{
    uint64_t old_place = item->words[ORDER_OLD], new_place = item->words[ORDER_NEW];
    struct btree_cell old, new;
    int rv = old_place != 0 ? load_cell(&d->old_page, &d->old, old_place, &old, e) : DUST_OK;

    if (rv == DUST_OK && new_place != 0) {
        rv = load_cell(&d->new_page, &d->new, new_place, &new, e);
    }
    return rv == DUST_OK ? report(d, old_place != 0 ? &old : NULL, new_place != 0 ? &new : NULL, e) : rv;
}

/* Reports the changed rows of a table whose rows are paired by their declared key. */
static int report_keys(struct table_diff *d, struct err *e)
{
    struct sort_item item;
    int rv = collect_keys(d, e), found = DUST_OK;

    if (rv == DUST_OK) {
        rv = pair_keys(d, e);
    }

    /* These buffers may still hold pages of an earlier comparison. */
    d->old_page.number = d->new_page.number = 0;
    while (rv == DUST_OK && (found = sorter_next(&d->in_order, &item, e)) == DUST_OK) {
        rv = report_item(d, &item, e);
    }
    sorter_clear(&d->by_key);
    sorter_clear(&d->in_order);
    return rv == DUST_OK && found != DUST_NOTFOUND ? found : rv;
}

/* ---- the table ---- */

/* Sets a walk up for one side of the comparison. */
static void set_up_walk(
    struct tree_walk *w, const struct table_side *side, const struct numbers *tops, const struct table_diff *d)
{
    w->file = side->file;
    w->has_rowids = side->table != NULL && side->table->has_rowid;
    w->tops = tops;
    w->marks = d->is_same_layout ? d->pair->marks : NULL;
}

/* Narrows the two trees down to where they can differ, and reports those rows, by key or by rowid. One side may be
 * without a table. */
static int compare_trees(
    struct table_diff *d, const struct table_side *before, const struct table_side *after, struct err *e)
{
    const struct table_pair *p = d->pair;
    bool has_both = before->table != NULL && after->table != NULL;
    bool has_rowids =
        (before->table == NULL || before->table->has_rowid) && (after->table == NULL || after->table->has_rowid);
    const struct tree_pair trees = {
        before->file, after->file, before->root, after->root, has_rowids, d->is_same_layout};
    int rv = subtrees_find(&d->subtrees, &trees, p->marks, e);

    if (rv == DUST_OK && after->root != 0) {
        rv = p->parents->set(p->parents->user, after->root, 0, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    set_up_walk(&d->old, before, &d->subtrees.old_tops, d);
    set_up_walk(&d->new, after, &d->subtrees.new_tops, d);
    if (!has_rowids || (has_both && p->pairs_by_declared_key &&
                           (db_table_has_separate_key(before->table) || db_table_has_separate_key(after->table)))) {
        return report_keys(d, e);
    }
    rv = report_deleted_rowids(d, e);
    return rv == DUST_OK ? report_other_rowids(d, e) : rv;
}

/* Compares the two versions of one table, of which either may be missing, and reports the rows that differ. */
int table_diff_run(struct table_diff *d, const struct table_pair *pair, struct err *e)
{
    const struct table_side *before = &pair->before, *after = &pair->after;
    const struct table_side no_before = {before->file, NULL, 0}, no_after = {after->file, NULL, 0};
    bool has_both = before->table != NULL && after->table != NULL;
    int rv = has_both ? column_map_set(&d->columns, before->table, after->table, e) : DUST_OK;

    if (rv != DUST_OK) {
        return rv;
    }
    d->pair = pair;
    d->is_same_layout = has_both && d->columns.is_same_layout && before->file->encoding == after->file->encoding;
    if (has_both && (pair->pairs_by_declared_key ? d->columns.has_same_declared_key : d->columns.has_same_key)) {
        return compare_trees(d, before, after, e);
    }

    /* Without a common key no row has a partner, so all old rows are deletes and all new ones inserts. */
    rv = before->table != NULL ? compare_trees(d, before, &no_after, e) : DUST_OK;
    return rv == DUST_OK && after->table != NULL ? compare_trees(d, &no_before, after, e) : rv;
}
