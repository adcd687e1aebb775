/* rows - writes a statement's columns, types and rows as members of a JSON object, by rqlite's rules.
 *
 * It stops whenever the output is full, even within a value, so it needs no memory beyond SQLite's current row. */
#ifndef DUST_TOOLS_HTTP_ROWS_H
#define DUST_TOOLS_HTTP_ROWS_H

#include <sqlite3.h>

#include "tools/dust/http/util/output.h"

/* The parameters of a request that shape its results. */
struct shape {
    bool associative, blob_array, qualify_columns, timings, pretty;
    bool raw; /* values are shown as they are stored, whatever the column's type */
};

typedef size_t part_fn(struct output *o, const unsigned char *bytes, size_t size, size_t done);

/* All zeros, except for the first three. */
struct rows {
    sqlite3_stmt *stmt; /* borrowed; it has not been stepped */
    struct output *out;
    struct shape shape;

    bool started, in_list, in_row;
    struct column *columns; /* in the order in which they are written */
    int n_columns, next_column;

    part_fn *part; /* writes the rest of a long value; NULL between values */
    const unsigned char *bytes;
    size_t size, done;
};

/* Returns SQLITE_ROW if the output is full, and must be called again. Otherwise it returns SQLITE_DONE or the
 * statement's error. Either way it has closed every bracket that it opened. */
int rows_write(struct rows *r);

void rows_release(struct rows *r);

#endif
