/* tools/dust/http/sql/body, body_from_json: the body of a data request. The input is the text.
 *
 * What is decoded is written out again by output.h, and must then decode to the same. The SQL also goes through
 * keywords.h, and each text through dates.h. */
#include <math.h>

#include "tests/fuzz/fuzz.h"
#include "tools/dust/common/utf8.h"
#include "tools/dust/http/sql/body.h"
#include "tools/dust/http/util/dates.h"
#include "tools/dust/http/util/keywords.h"
#include "tools/dust/http/util/output.h"

static const struct json_limits limits = {.depth = 6, .objects = 50};

static void check_inside(const struct body *b, const char *bytes, size_t size)
{
    check(bytes >= b->bytes && bytes + size < (const char *)b->items + b->memory && bytes[size] == '\0');
}

static void check_sql(const struct item *item)
{
    char *sql = (char *)exact_copy(item->sql, item->size + 1);
    const char *start = sql_skip_blanks(sql);
    enum sql_kind kind = sql_kind(sql);

    check(start >= sql && start <= sql + item->size && sql_skip_blanks(start) == start);
    check(!sql_is_all(sql, SQL_READ) || kind == SQL_READ);
    check(!sql_inserts_one_row(sql) || sql_is_all(sql, SQL_ROWS));
    check(!sql_is_disallowed_pragma(sql) || kind == SQL_READ || kind == SQL_ALONE);
    free(sql);
}

static void check_date(const struct value *v)
{
    char date[DATE_MAX], again[DATE_MAX];

    if ((v->type == VALUE_TEXT && date_from_text(v->bytes, v->size, date)) ||
        (v->type == VALUE_INTEGER && date_from_integer(v->integer, date))) {
        check(date_from_text(date, strlen(date), again) && strcmp(date, again) == 0);
    }
}

/* Returns false for a text that would not come back as it is. */
static bool write_bytes(struct output *o, const char *text, size_t size, bool is_blob)
{
    const unsigned char *bytes = (const unsigned char *)text;
    size_t done = 0;

    do {
        done = is_blob ? output_numbers_part(o, bytes, size, done) : output_string_part(o, bytes, size, done);
    } while (done < size);
    return is_blob || is_utf8(bytes, size);
}

static bool write_value(struct output *o, const struct body *b, const struct value *v)
{
    bool exact = true;

    if (v->name != NULL) {
        check_inside(b, v->name, strlen(v->name));
        output_open(o, '{');
        output_key(o, v->name);
        exact = is_utf8((const unsigned char *)v->name, strlen(v->name));
    }
    if (v->type == VALUE_NULL) {
        output_literal(o, "null");
    } else if (v->type == VALUE_INTEGER) {
        output_integer(o, v->integer);
    } else if (v->type == VALUE_REAL) {
        check(isfinite(v->real));
        output_real(o, v->real);
    } else {
        check_inside(b, v->bytes, v->size);
        exact = write_bytes(o, v->bytes, v->size, v->type == VALUE_BLOB) && exact;
    }
    if (v->name != NULL) {
        output_close(o, '}');
    }
    return exact;
}

/* In rqlite's form, with a NUL after it. */
static bool write_body(struct output *o, const struct body *b)
{
    bool exact = !b->is_hqt; /* a text of that form may look like a blob */

    output_open(o, '[');
    for (const struct item *item = b->items; item < b->items + b->n_items; item++) {
        check_inside(b, item->sql, item->size);
        check_sql(item);
        output_open(o, '[');
        exact = write_bytes(o, item->sql, item->size, false) && exact;
        for (size_t i = 0; i < item->n_values; i++) {
            exact = write_value(o, b, &item->values[i]) && exact;
            check_date(&item->values[i]);
        }
        output_close(o, ']');
    }
    output_close(o, ']');
    output_literal(o, " ");
    check(!o->failed);
    o->buffer[--o->size] = '\0';
    return exact;
}

static void check_same_value(const struct value *a, const struct value *b)
{
    check(a->name == NULL ? b->name == NULL : b->name != NULL && strcmp(a->name, b->name) == 0);
    if (a->type == VALUE_REAL) { /* a whole one is written without a point */
        check(b->type == VALUE_REAL ? a->real == b->real : b->type == VALUE_INTEGER && a->real == (double)b->integer);
    } else if (a->type == VALUE_TEXT || a->type == VALUE_BLOB) {
        check(a->type == b->type && a->size == b->size && memcmp(a->bytes, b->bytes, a->size) == 0);
    } else {
        check(a->type == b->type && (a->type == VALUE_NULL || a->integer == b->integer));
    }
}

static void check_round_trip(const struct body *b, bool pretty)
{
    struct json_limits roomy = {.depth = limits.depth, .objects = UINT64_MAX};
    struct output o = {.pretty = pretty};
    bool exact = write_body(&o, b);
    char error[BODY_ERROR_MAX];
    struct body again;

    check(body_from_json(&again, o.buffer, o.size, roomy, error) == 0 && again.n_items == b->n_items);
    for (size_t i = 0; exact && i < b->n_items; i++) {
        const struct item *x = &b->items[i], *y = &again.items[i];

        check(x->size == y->size && memcmp(x->sql, y->sql, x->size) == 0 && x->n_values == y->n_values);
        for (size_t k = 0; k < x->n_values; k++) {
            check_same_value(&x->values[k], &y->values[k]);
        }
    }
    body_free(&again);
    output_free(&o);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text = must_alloc(size + 1), error[BODY_ERROR_MAX] = "";
    struct body b;
    unsigned status;

    if (size != 0) {
        memcpy(text, data, size);
    }
    text[size] = '\0';
    memset(&b, 0x5a, sizeof b);
    status = body_from_json(&b, text, size, limits, error);
    if (status == 0) {
        check(strlen(text) == size && b.is_hqt == body_is_object(text) && (b.is_hqt || !b.transaction));
        check_round_trip(&b, size % 2 != 0);
        body_free(&b);
    } else {
        check((status == 400 || status == 413) && error[0] != '\0' && all_are(&b, 0x5a, sizeof b));
    }
    status = body_from_sql(&b, text, size, error);
    check(status == (is_utf8(text, size) ? 0 : 400));
    if (status == 0) {
        check(b.n_items == 1);
        check_round_trip(&b, false);
        body_free(&b);
    }
    free(text);
    return 0;
}
