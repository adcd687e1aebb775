#include "tools/dust/changes/rows/marks.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

struct marking {
    struct marks *marks;
    const struct db_file *before, *after;
    const struct page_parents *parents;
};

void marks_free(struct marks *m)
{
    free(m->of);
    numbers_free(&m->dirty);
    numbers_free(&m->found);
}

static void clear_marks(struct marks *m, struct numbers *pages)
{
    while (pages->n != 0) {
        m->of[pages->at[--pages->n]] = 0;
    }
}

void marks_forget_found(struct marks *m)
{
    clear_marks(m, &m->found);
}

int marks_add_found(struct marks *m, uint32_t page, enum page_mark mark, struct err *e)
{
    assert(!is_dirty(m, page));
    if (m->of[page] == 0 && !numbers_add(&m->found, page)) {
        return out_of_memory(e);
    }
    m->of[page] |= (uint8_t)mark;
    return DUST_OK;
}

/* Compares a page's bytes in the two versions. It skips the file's header, which changes with most transactions and is
 * no part of a tree. */
static int has_changed(const struct marking *k, uint32_t page, bool *yes, struct err *e)
{
    uint32_t size = k->before->page_size, step = size < VERSION_BLOCK_SIZE ? size : VERSION_BLOCK_SIZE;
    uint8_t old[VERSION_BLOCK_SIZE], new[VERSION_BLOCK_SIZE];
    int rv = DUST_OK;

    *yes = false;
    for (uint32_t at = 0; rv == DUST_OK && !*yes && at < size; at += step) {
        uint32_t skip = page == 1 && at == 0 ? DB_FILE_HEADER_SIZE : 0;

        rv = db_file_read(k->before, page, at, old, step, e);
        if (rv == DUST_OK) {
            rv = db_file_read(k->after, page, at, new, step, e);
        }
        *yes = rv == DUST_OK && memcmp(old + skip, new + skip, step - skip) != 0;
    }
    return rv;
}

/* Marks a page as changed, and it and its ancestors as dirty. A page that is in no table has the parent that it once
 * had. That only makes more pages dirty than necessary. */
static int mark_changed(const struct marking *k, uint32_t page, struct err *e)
{
    struct marks *m = k->marks;
    int rv = DUST_OK;

    /* Stop at a dirty page, whose ancestors are marked already. This also ends a cycle of outdated parents. */
    for (uint32_t at = page; rv == DUST_OK && at != 0 && !is_dirty(m, at);) {
        if (!numbers_add(&m->dirty, at)) {
            return out_of_memory(e);
        }
        m->of[at] = PAGE_DIRTY;
        rv = k->parents->get(k->parents->user, at, &at, e);
    }
    m->of[page] |= PAGE_CHANGED;
    return rv;
}

/* Marks those pages from `first` to `last` that differ. A page that was cut off the end has changed, too. */
static int mark_range(const struct marking *k, uint64_t first, uint64_t last, struct err *e)
{
    int rv = DUST_OK;

    for (uint64_t page = first; rv == DUST_OK && page <= last && page <= k->marks->n_pages; page++) {
        bool is_changed = page > k->after->n_pages;

        if ((k->marks->of[page] & PAGE_CHANGED) == 0) {
            rv = is_changed ? DUST_OK : has_changed(k, (uint32_t)page, &is_changed, e);
            if (rv == DUST_OK && is_changed) {
                rv = mark_changed(k, (uint32_t)page, e);
            }
        }
    }
    return rv;
}

static int make_room(struct marks *m, uint32_t n_pages, struct err *e)
{
    if (m->room <= n_pages) {
        free(m->of);
        m->room = (size_t)n_pages + n_pages / 2 + 1;
        m->of = calloc(m->room, 1);
    }
    if (m->of == NULL) {
        m->room = 0;
        return out_of_memory(e);
    }
    m->n_pages = n_pages;
    return DUST_OK;
}

/* Marks the pages that differ between two versions, and the pages above them in their trees. */
int marks_set(struct marks *m, const struct db_file *before, const struct db_file *after,
    const struct written_blocks *written, const struct page_parents *parents, struct err *e)
{
    const struct marking k = {m, before, after, parents};
    uint64_t size = before->page_size;
    int rv;

    clear_marks(m, &m->dirty);
    clear_marks(m, &m->found);
    m->n_pages = 0;

    /* Pages of different formats cannot be compared. With n_pages at 0, every page counts as changed. */
    if (size == 0 || size != after->page_size || before->usable_size != after->usable_size ||
        before->encoding != after->encoding) {
        return DUST_OK;
    }
    rv = make_room(m, before->n_pages, e);
    if (rv == DUST_OK) {
        /* Without a list, compare every page. With one, only the pages that were cut off are missing from it. */
        rv = mark_range(&k, written == NULL ? 1 : (uint64_t)after->n_pages + 1, before->n_pages, e);
    }
    for (size_t i = 0; rv == DUST_OK && written != NULL && i < written->n; i++) {
        uint64_t offset = written->at[i] * VERSION_BLOCK_SIZE;

        rv = mark_range(&k, offset / size + 1, (offset + VERSION_BLOCK_SIZE - 1) / size + 1, e);
    }
    return rv;
}
