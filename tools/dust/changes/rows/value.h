/* value - the value of one column in one row. A long text or blob is not held in memory, but read in pieces. */
#ifndef DUST_TOOLS_CHANGES_ROWS_VALUE_H
#define DUST_TOOLS_CHANGES_ROWS_VALUE_H

#include <sodium.h>
#include <sqlite3.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "vfs/util/err.h"

struct payload;

struct sql_value {
    int type; /* SQLITE_NULL, SQLITE_INTEGER, SQLITE_FLOAT, SQLITE_TEXT or SQLITE_BLOB */
    int64_t integer;
    double real;

    /* The rest is for value.c: use sql_value_read. */
    uint32_t size;        /* of a text or blob, in bytes as it is stored */
    int encoding;         /* of a text: SQLITE_UTF8, SQLITE_UTF16LE or SQLITE_UTF16BE */
    const uint8_t *bytes; /* NULL: it is in `payload`, at `offset` */
    struct payload *payload;
    uint32_t offset;
};

typedef int (*take_bytes_fn)(void *user, const uint8_t *bytes, size_t len, struct err *e);

/* Gives a text or blob to `take`, in pieces that are not empty. Text comes as UTF-8, which may be invalid and may contain
 * NUL; no valid character is split between pieces. Half a surrogate pair comes as three bytes that are not valid. The
 * pieces are cut at the same places wherever the value is stored, and those of a blob at multiples of 3 bytes. */
int sql_value_read(const struct sql_value *v, take_bytes_fn take, void *user, struct err *e);

/* Do they have the same type and the same content? */
int sql_value_compare(const struct sql_value *a, const struct sql_value *b, bool *is_equal, struct err *e);

/* Adds the type and the content to a hash. */
int sql_value_hash(const struct sql_value *v, crypto_generichash_state *hash, struct err *e);

#endif
