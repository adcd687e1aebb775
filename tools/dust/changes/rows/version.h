/* version - how the decoder reads one version of a SQLite database, and where it keeps what it knows of its pages. */
#ifndef DUST_TOOLS_CHANGES_ROWS_VERSION_H
#define DUST_TOOLS_CHANGES_ROWS_VERSION_H

#include <stddef.h>
#include <stdint.h>

#include "vfs/util/err.h"

#define VERSION_BLOCK_SIZE 4096u /* the unit in which a caller says what was written, whatever the page size is */

struct db_version {
    uint64_t size; /* in bytes; 0: the database is empty */

    /* The range lies within `size`. */
    int (*read)(void *user, uint64_t offset, void *out, size_t len, struct err *e);
    void *user;
};

/* For each page, the page that points to it. An entry that was never set is 0. */
struct page_parents {
    int (*get)(void *user, uint32_t page, uint32_t *parent, struct err *e);
    int (*set)(void *user, uint32_t page, uint32_t parent, struct err *e);
    void *user;
};

/* The blocks of VERSION_BLOCK_SIZE bytes, counted from 0, in which two versions may differ, apart from their sizes. */
struct written_blocks {
    const uint64_t *at;
    size_t n;
};

#endif
