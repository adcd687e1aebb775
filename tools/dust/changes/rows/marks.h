/* marks - which pages differ between two versions, and which lie above such a page. */
#ifndef DUST_TOOLS_CHANGES_ROWS_MARKS_H
#define DUST_TOOLS_CHANGES_ROWS_MARKS_H

#include "tools/dust/archive/util/buffer.h"
#include "tools/dust/changes/rows/btree.h"

enum page_mark {
    PAGE_CHANGED = 1,
    PAGE_DIRTY = 2,  /* it or a page below it in the old version has changed */
    PAGE_IN_OLD = 4, /* it is not dirty, and was found in the old tree of the table that is being compared */
    PAGE_IN_NEW = 8, /* likewise */
    PAGE_SHARED = PAGE_IN_OLD | PAGE_IN_NEW,
};

/* Begins as zeros. */
struct marks {
    uint8_t *of; /* by the number of the page */
    size_t room;
    uint32_t n_pages;     /* those after these count as changed */
    struct numbers dirty; /* the pages that have marks, */
    struct numbers found; /* so that these can be taken off again */
};

/* Replaces the marks. `written` is as for decoder_compare. */
int marks_set(struct marks *m, const struct db_file *before, const struct db_file *after,
    const struct written_blocks *written, const struct page_parents *parents, struct err *e);
void marks_free(struct marks *m);

static inline unsigned marks_of(const struct marks *m, uint32_t page)
{
    return page <= m->n_pages && m->of != NULL ? m->of[page] : PAGE_CHANGED | PAGE_DIRTY;
}

static inline bool is_dirty(const struct marks *m, uint32_t page)
{
    return (marks_of(m, page) & PAGE_DIRTY) != 0;
}

/* Gives PAGE_IN_OLD or PAGE_IN_NEW to a page that is not dirty. */
int marks_add_found(struct marks *m, uint32_t page, enum page_mark mark, struct err *e);
void marks_forget_found(struct marks *m);

#endif
