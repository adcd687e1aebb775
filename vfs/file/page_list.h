/* page_list - a small set of page numbers, in the order in which they were added. */
#ifndef DUST_VFS_FILE_PAGE_LIST_H
#define DUST_VFS_FILE_PAGE_LIST_H

#include <stdbool.h>
#include <stdint.h>

#define PAGE_LIST_MAX 64U

struct page_list {
    uint32_t n;
    uint32_t pages[PAGE_LIST_MAX];
};

static inline bool page_list_has(const struct page_list *list, uint32_t pgno)
{
    for (uint32_t i = 0; i < list->n; i++) {
        if (list->pages[i] == pgno) {
            return true;
        }
    }
    return false;
}

/* False: the list is full. */
static inline bool page_list_add(struct page_list *list, uint32_t pgno)
{
    if (page_list_has(list, pgno)) {
        return true;
    }
    if (list->n == PAGE_LIST_MAX) {
        return false;
    }
    list->pages[list->n++] = pgno;
    return true;
}

#endif
