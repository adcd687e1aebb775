#include "tools/dust/changes/rows/record.h"

#include <math.h>
#include <string.h>

#define START_MAX (256u << 10) /* more than any header; what follows is read when it is needed */

enum serial_type { SERIAL_FLOAT = 7, SERIAL_ZERO, SERIAL_ONE, SERIAL_BLOB = 12 };

/* A record that is being read. */
struct fields {
    struct record *record;
    const uint8_t *bytes;
    uint32_t n_bytes; /* of its start, which are at hand */
    uint32_t offset;  /* of the next field's content */
};

void record_free(struct record *r)
{
    buffer_free(&r->start);
    buffer_free(&r->values);
}

/* Decodes the next field, which is a big-endian integer or real of `size` bytes. */
static int read_number(struct fields *f, uint64_t type, uint32_t size, struct sql_value *out, struct err *e)
{
    uint8_t bytes[8];
    uint64_t bits;
    int rv = DUST_OK;

    if (f->offset + size <= f->n_bytes) {
        memcpy(bytes, f->bytes + f->offset, size);
    } else if ((rv = payload_read(&f->record->payload, f->offset, bytes, size, e)) != DUST_OK) {
        return rv;
    }

    /* Begin with all bits set for a negative integer, to extend its sign. */
    bits = bytes[0] >= 0x80 ? UINT64_MAX : 0;
    for (uint32_t i = 0; i < size; i++) {
        bits = bits << 8 | bytes[i];
    }
    if (type == SERIAL_FLOAT) {
        memcpy(&out->real, &bits, sizeof bits);

        /* SQLite reads a stored NaN as NULL. */
        out->type = isnan(out->real) ? SQLITE_NULL : SQLITE_FLOAT;
    } else {
        *out = (struct sql_value){.type = SQLITE_INTEGER, .integer = (int64_t)bits};
    }
    return rv;
}

/* Decodes the next field, which has this serial type, and moves past its content. */
static int read_field(struct fields *f, uint64_t type, struct sql_value *out, struct err *e)
{
    struct payload *payload = &f->record->payload;
    uint64_t size = record_field_size(type);
    int rv = DUST_OK;

    *out = (struct sql_value){.type = SQLITE_NULL};
    if (size > payload->cell.size - f->offset) {
        return damaged_page(payload->cell.page, e);
    }
    if (type >= SERIAL_BLOB) {
        /* A value that ends beyond the loaded bytes gets no pointer, and is read from the payload when needed. */
        *out = (struct sql_value){.type = type % 2 == 0 ? SQLITE_BLOB : SQLITE_TEXT,
            .size = (uint32_t)size,
            .encoding = payload->cell.file->encoding,
            .bytes = f->offset + size <= f->n_bytes ? f->bytes + f->offset : NULL,
            .payload = payload,
            .offset = f->offset};
    } else if (size != 0) {
        rv = read_number(f, type, (uint32_t)size, out, e);
    } else if (type == SERIAL_ZERO || type == SERIAL_ONE) {
        *out = (struct sql_value){.type = SQLITE_INTEGER, .integer = type == SERIAL_ONE};
    }
    f->offset += (uint32_t)size;
    return rv;
}

/* Reads at most *n fields, and sets *n to how many there are. */
static int read_fields(struct fields *f, struct sql_value *out, unsigned *n, struct err *e)
{
    uint64_t header_size = 0, type = 0;
    size_t at = varint_get(f->bytes, f->bytes + f->n_bytes, &header_size);
    uint32_t page = f->record->payload.cell.page;
    unsigned i = 0;
    int rv = at != 0 && at <= header_size && header_size <= f->n_bytes ? DUST_OK : damaged_page(page, e);

    /* A record begins with a header of serial types. The contents follow it, in the same order. */
    f->offset = (uint32_t)header_size;
    for (; rv == DUST_OK && i < *n && at < header_size; i++) {
        size_t size = varint_get(f->bytes + at, f->bytes + header_size, &type);

        at += size;
        rv = size != 0 ? read_field(f, type, &out[i], e) : damaged_page(page, e);
    }
    *n = i;
    return rv;
}

/* Copies the beginning of a record that has overflow pages into one buffer, so that its header is contiguous. */
static int load_start(struct fields *f, struct err *e)
{
    struct record *r = f->record;

    f->n_bytes = r->payload.cell.size < START_MAX ? r->payload.cell.size : START_MAX;
    if (!buffer_reserve(&r->start, f->n_bytes)) {
        return out_of_memory(e);
    }
    f->bytes = r->start.data;
    return payload_read(&r->payload, 0, r->start.data, f->n_bytes, e);
}

/* Decodes a cell's record into one value for each column of the table. */
int record_decode(struct record *r, const struct db_table *table, const struct btree_cell *cell, struct err *e)
{
    struct fields f = {r, cell->local, cell->local_size, 0};
    unsigned n_fields = db_table_fields(table);
    struct sql_value *fields, *values;
    int rv;

    if (!buffer_reserve(&r->values, ((size_t)n_fields + table->n_columns) * sizeof *fields)) {
        return out_of_memory(e);
    }
    fields = (struct sql_value *)(void *)r->values.data;
    values = fields + n_fields;
    r->payload = (struct payload){.cell = *cell};
    r->row = (struct row){table, cell->rowid, values};
    rv = cell->overflow != 0 ? load_start(&f, e) : DUST_OK;
    if (rv == DUST_OK) {
        rv = read_fields(&f, fields, &n_fields, e);
    }
    for (unsigned i = 0; rv == DUST_OK && i < table->n_columns; i++) {
        const struct db_column *column = &table->columns[i];

        /* A record that was written before ALTER TABLE ADD COLUMN lacks the later fields. */
        values[i] = column->field < n_fields ? fields[column->field] : column->missing;

        /* SQLite stores a whole number in a REAL column as an integer, to save space. */
        if (column->is_real && values[i].type == SQLITE_INTEGER) {
            values[i] = (struct sql_value){.type = SQLITE_FLOAT, .real = (double)values[i].integer};
        }
    }

    /* An INTEGER PRIMARY KEY is the rowid. The record has only NULL in its place. */
    if (table->has_rowid && table->n_key != 0) {
        values[table->key[0]] = (struct sql_value){.type = SQLITE_INTEGER, .integer = cell->rowid};
    }
    return rv;
}
