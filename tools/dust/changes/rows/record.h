/* record - turns the record in a cell into the values of a row. */
#ifndef DUST_TOOLS_CHANGES_ROWS_RECORD_H
#define DUST_TOOLS_CHANGES_ROWS_RECORD_H

#include "tools/dust/archive/util/buffer.h"
#include "tools/dust/changes/rows/btree.h"
#include "tools/dust/changes/rows/change.h"

/* Begins as zeros. The row is valid until the next call, and while the cell's page is loaded. */
struct record {
    struct row row;
    struct payload payload;
    struct buffer start;  /* of a record that has overflow pages */
    struct buffer values; /* of the fields, and then of the columns */
};

int record_decode(struct record *r, const struct db_table *table, const struct btree_cell *cell, struct err *e);
void record_free(struct record *r);

static inline uint64_t record_field_size(uint64_t type)
{
    static const uint8_t sizes[] = {0, 1, 2, 3, 4, 6, 8, 8, 0, 0, 0, 0};

    return type < sizeof sizes ? sizes[type] : (type - sizeof sizes) / 2;
}

#endif
