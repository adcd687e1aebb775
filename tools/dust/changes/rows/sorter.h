/* sorter - sorts any number of small items in bounded memory, through a temporary file if necessary. */
#ifndef DUST_TOOLS_CHANGES_ROWS_SORTER_H
#define DUST_TOOLS_CHANGES_ROWS_SORTER_H

#include "tools/dust/archive/util/buffer.h"

struct sort_item {
    uint64_t words[4]; /* the first is the most significant */
};

/* Begins as zeros but for `dir`. */
struct sorter {
    const char *dir;
    size_t run_max; /* items that are sorted in memory; 0: the default */

    struct buffer items;
    size_t next;
    bool has_file;
    int fd;
    uint64_t n_written;
    struct sorted_run *runs;
    struct sorted_run **heap;
    size_t n_runs;
};

int sorter_add(struct sorter *s, const struct sort_item *item, struct err *e);

/* Ends the adding. */
int sorter_sort(struct sorter *s, struct err *e);

/* DUST_NOTFOUND, without a text: there is no more. */
int sorter_next(struct sorter *s, struct sort_item *out, struct err *e);

/* Empties it for the next use. */
void sorter_clear(struct sorter *s);

#endif
