/* body - decodes the body of a data request into SQL strings and their parameters. It does no I/O.
 *
 *   rqlite's form     ["SQL", ["SQL", 1, "a"], ["SQL", {"name": 1}]]
 *   hqt/dust's form   {"request": {"transaction": false, "statements": [{"sql": "SQL", "parameters": [{"Real": 1}]}]}}
 *   plain text        SQL
 */
#ifndef DUST_TOOLS_HTTP_BODY_H
#define DUST_TOOLS_HTTP_BODY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "tools/dust/http/sql/parsing.h"
#include "tools/dust/http/util/keywords.h"

#define SQL_HAS_NUL "the SQL contains a NUL character: send such text as a parameter"

enum value_type { VALUE_NULL, VALUE_INTEGER, VALUE_REAL, VALUE_TEXT, VALUE_BLOB };

struct value {
    const char *name; /* without a prefix; NULL for a positional parameter */
    enum value_type type;
    uint32_t size; /* of a text or a blob */
    union {
        int64_t integer;
        double real; /* finite, unless the item is strict */
        const char *bytes;
    };
};

/* One SQL string, which can hold several statements. It gets one result, unless it is empty. */
struct item {
    const char *sql; /* with a NUL after its `size` bytes */
    size_t size;
    const struct value *values;
    size_t n_values;
    bool is_strict; /* script.h; its positional values come first, and a name may have its prefix */
};

/* It owns everything that its items point to. */
struct body {
    struct item *items;
    size_t n_items;
    bool is_hqt, transaction; /* only hqt/dust's form can ask for a transaction */
    size_t memory;            /* bytes allocated */
    struct value *values;
    char *bytes;
};

/* Does the text begin as hqt/dust's form does? */
bool body_is_object(const char *text);

/* Decodes either form of JSON. `text` has a NUL after its n bytes. On failure it returns an HTTP status, with the text
 * for the client in `error`, and there is nothing to free. Otherwise it returns 0. */
unsigned body_from_json(
    struct body *b, const char *text, size_t n, struct json_limits limits, char error[BODY_ERROR_MAX]);

/* The same for plain text, which must be UTF-8. */
unsigned body_from_sql(struct body *b, const char *sql, size_t n, char error[BODY_ERROR_MAX]);

void body_free(struct body *b);

static inline bool body_is_all(const struct body *body, enum sql_kind kind)
{
    for (size_t i = 0; i < body->n_items; i++) {
        if (!sql_is_all(body->items[i].sql, kind)) {
            return false;
        }
    }
    return true;
}

#endif
