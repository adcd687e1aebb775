/* rows - what a table or a function of dust's has to say: cells, in memory, and as bytes between processes. */
#ifndef DUST_EXT_ROWS_H
#define DUST_EXT_ROWS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "vfs/ipc/link.h"

struct cell {
    enum { CELL_NULL, CELL_INT, CELL_TEXT, CELL_BLOB } type;
    int64_t i;  /* for a blob, its size */
    char *text; /* malloc */
};

struct rows {
    struct cell *cells;
    unsigned n, room, columns;
    bool nomem; /* something is missing */
    struct cell nowhere[24]; /* what is written to when there is no memory for a row */
};

/* A new row, of NULLs; never NULL itself. `columns` has been set, at most 24. */
struct cell *row_new(struct rows *r);

/* Adds a row of a name and a value, and returns the cell for the value. */
struct cell *row_new_named(struct rows *r, const char *name);

void cell_int(struct cell *c, uint64_t v);

/* The whole number in it, also as text; 0 for none. -1, which no caller takes, for what is no whole number: an address
 * (10.0.0.3:4001) is not the member 10. */
int64_t cell_get_int(const struct cell *c);
void cell_text(struct rows *r, struct cell *c, const char *s);

/* Blobs are only for calls that SQL cannot make. Reading a cell of another type gives bytes that are `bad`. */
void cell_blob(struct rows *r, struct cell *c, const void *bytes, size_t n);
struct unpack cell_get_blob(const struct cell *c);

void rows_free(struct rows *r);

/* Put one row behind n bytes of a buffer of `room`: the bytes then, or 0: it does not fit. */
size_t row_pack(const struct rows *r, unsigned row, uint8_t *buf, size_t n, size_t room);

/* Add the rows in these bytes. False: they are no rows of so many columns, or there is no memory. */
bool rows_unpack(struct rows *r, const uint8_t *buf, size_t n);

#endif
