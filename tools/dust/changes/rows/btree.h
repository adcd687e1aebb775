/* btree - the pages and cells of SQLite's file format (https://www.sqlite.org/fileformat2.html). Every offset and size is
 * checked, and what does not fit is DUST_CORRUPT. */
#ifndef DUST_TOOLS_CHANGES_ROWS_BTREE_H
#define DUST_TOOLS_CHANGES_ROWS_BTREE_H

#include <stdbool.h>

#include "tools/dust/changes/rows/version.h"
#include "vfs/util/bytes.h"

#define DB_FILE_HEADER_SIZE 100u
#define BTREE_DEPTH_MAX 20u /* as in SQLite */

/* A version, and what its header says. */
struct db_file {
    const struct db_version *version;
    uint32_t page_size, usable_size, n_pages; /* zeros if it is empty */
    int encoding;
    int32_t user_version, application_id;
};

int db_file_open(struct db_file *f, const struct db_version *version, struct err *e);
int db_file_read(const struct db_file *f, uint32_t page, uint32_t offset, void *out, size_t len, struct err *e);

static inline int damaged_page(uint32_t page, struct err *e)
{
    err_set(e, DUST_CORRUPT, "page %u of the database is damaged. Run PRAGMA integrity_check", page);
    return DUST_CORRUPT;
}

/* Begins as zeros, and can be loaded again and again. */
struct btree_page {
    const struct db_file *file;
    uint32_t number;
    bool is_leaf, has_rowids;
    unsigned n_cells;
    const uint8_t *header, *cell_offsets;
    uint8_t *data;
    uint32_t size;
};

int btree_page_load(struct btree_page *p, const struct db_file *f, uint32_t number, bool has_rowids, struct err *e);
void btree_page_free(struct btree_page *p);

/* Of an interior page, which has n_cells + 1 of them. */
int btree_page_child(const struct btree_page *p, unsigned i, uint32_t *child, struct err *e);

/* A cell that holds a row. It points into its page. */
struct btree_cell {
    const struct db_file *file;
    uint32_t page;
    unsigned index;
    int64_t rowid;
    const uint8_t *local;
    uint32_t size, local_size; /* of its record, and of the part that is in the page */
    uint32_t overflow;         /* the first page with the rest, or 0 */
};

int btree_page_cell(const struct btree_page *p, unsigned i, struct btree_cell *out, struct err *e);

/* Counts the consecutive equal cells of two leaves of a rowid table, starting at cells `i` and `j`. It stops at any
 * record of 128 bytes or more, so none of them has an overflow page. */
unsigned btree_count_equal_cells(const struct btree_page *a, unsigned i, const struct btree_page *b, unsigned j);

static inline uint32_t btree_cell_overflow_pages(const struct btree_cell *c)
{
    return c->overflow == 0 ? 0 : (c->size - c->local_size - 1) / (c->file->usable_size - 4) + 1;
}

int overflow_next(const struct db_file *f, uint32_t page, uint32_t *next, struct err *e);

/* Reads the record of a cell. It begins as zeros but for the cell. */
struct payload {
    struct btree_cell cell;
    uint32_t page, page_offset; /* the overflow page in which the last read began, and where that is in the record */
};

/* The range lies within the record. It is quick if it does not begin before the last one. */
int payload_read(struct payload *p, uint32_t offset, uint8_t *out, uint32_t len, struct err *e);

/* Returns its size, or 0 if it goes beyond `end`. */
static inline size_t varint_get(const uint8_t *p, const uint8_t *end, uint64_t *out)
{
    uint64_t value = 0;

    for (size_t i = 0; i < (size_t)(end - p); i++) {
        value = i < 8 ? value << 7 | (p[i] & 0x7fu) : value << 8 | p[i];
        if (i == 8 || p[i] < 0x80) {
            *out = value;
            return i + 1;
        }
    }
    return 0;
}

#endif
