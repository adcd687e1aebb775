#include "tools/dust/http/sql/body.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tools/dust/common/utf8.h"

#define SPACES " \t\r\n\f\v"
#define EXAMPLE "[\"SELECT 1\"]"
#define NUMBER_SHOWN_MAX 40

/* The tree is walked twice: first to check and measure it, and then to copy it. */
struct decoder {
    struct body *body;
    bool copying;
    size_t n_items, n_values, n_bytes;
    size_t statement; /* the one being decoded, counted from 1; 0 before the first */
    char *error;
};

static bool refuse(struct decoder *d, const char *text)
{
    if (d->statement == 0) {
        snprintf(d->error, BODY_ERROR_MAX, "%s", text);
    } else {
        snprintf(d->error, BODY_ERROR_MAX, "%s (statement %zu)", text, d->statement);
    }
    return false;
}

/* Room for n bytes and a NUL, or NULL while measuring. */
static char *take_bytes(struct decoder *d, size_t n)
{
    char *room = d->copying ? d->body->bytes + d->n_bytes : NULL;

    d->n_bytes += n + 1;
    if (room != NULL) {
        room[n] = '\0';
    }
    return room;
}

static const char *keep_bytes(struct decoder *d, const char *bytes, size_t n)
{
    char *room = take_bytes(d, n);

    return room != NULL ? memcpy(room, bytes, n) : NULL;
}

static void add_item(struct decoder *d, const struct json_value *sql)
{
    size_t size = sql->size;
    const char *kept = keep_bytes(d, sql->text, size);

    if (d->copying) {
        d->body->items[d->n_items] = (struct item){.sql = kept, .size = size, .values = d->body->values + d->n_values};
    }
    d->n_items++;
}

static void add_value(struct decoder *d, struct value v)
{
    if (d->copying) {
        d->body->values[d->n_values] = v;
        d->body->items[d->n_items - 1].n_values++;
    }
    d->n_values++;
}

/* ---- values ---- */

static bool is_number(const struct json_value *json)
{
    return json_is(json, JSON_INTEGER) || json_is(json, JSON_REAL) || json_is(json, JSON_OVERFLOW);
}

static bool decode_real(struct decoder *d, const struct json_value *json, struct value *v)
{
    if (json->kind == JSON_OVERFLOW) {
        char text[100];

        snprintf(text, sizeof text, "invalid number %.*s: it is too large for a 64-bit real",
            json->size < NUMBER_SHOWN_MAX ? (int)json->size : NUMBER_SHOWN_MAX, json->text);
        return refuse(d, text);
    }
    v->type = VALUE_REAL;
    v->real = json->kind == JSON_REAL ? json->real : (double)json->integer;
    return true;
}

static void decode_text(struct decoder *d, const struct json_value *json, struct value *v)
{
    v->type = VALUE_TEXT;
    v->size = json->size;
    v->bytes = keep_bytes(d, json->text, v->size);
}

static unsigned hex_digit(char c)
{
    return (unsigned)(c <= '9' ? c - '0' : (c | 0x20) - 'a' + 10);
}

/* Decodes a string of the form x'HEX' as a blob. Returns false if it has another form. */
static bool decode_hex(struct decoder *d, const struct json_value *json, struct value *v)
{
    const char *text = json->text, *hex = text + strspn(text, SPACES), *end;
    size_t digits;
    char *room;

    if ((hex[0] != 'x' && hex[0] != 'X') || hex[1] != '\'') {
        return false;
    }
    hex += 2;
    digits = strspn(hex, "0123456789abcdefABCDEF");
    if (digits % 2 != 0 || hex[digits] != '\'') {
        return false;
    }

    /* Only spaces may follow. The size is compared because the string may contain a NUL. */
    end = hex + digits + 1;
    if (end + strspn(end, SPACES) != text + json->size) {
        return false;
    }
    v->type = VALUE_BLOB;
    v->size = (uint32_t)(digits / 2);
    v->bytes = room = take_bytes(d, v->size);
    for (size_t i = 0; room != NULL && i < v->size; i++) {
        room[i] = (char)(hex_digit(hex[2 * i]) << 4 | hex_digit(hex[2 * i + 1]));
    }
    return true;
}

/* Decodes an array of numbers from 0 to 255 as a blob. */
static bool decode_bytes(struct decoder *d, const struct json_value *array, struct value *v)
{
    char *room;

    v->type = VALUE_BLOB;
    v->size = array->size;
    v->bytes = room = take_bytes(d, v->size);
    for (const struct json_value *json = json_first(array); json != NULL; json = json_next(array, json)) {
        int64_t byte = json_is(json, JSON_INTEGER) ? json->integer : -1;

        if (byte < 0 || byte > UINT8_MAX) {
            return refuse(d, "unsupported type in a byte array: expected whole numbers from 0 to 255");
        }
        if (room != NULL) {
            *room++ = (char)byte;
        }
    }
    return true;
}

/* Converts one JSON value to a parameter of the last item. `name` is NULL for a positional one. */
static bool decode_value(struct decoder *d, const char *name, const struct json_value *json)
{
    struct value v = {.name = name != NULL ? keep_bytes(d, name, strlen(name)) : NULL};
    bool good = true;

    switch (json->kind) {
    case JSON_NULL:
        break;
    case JSON_BOOLEAN:
    case JSON_INTEGER:
        v.type = VALUE_INTEGER;
        v.integer = json->integer;
        break;
    case JSON_REAL:
    case JSON_OVERFLOW:
        good = decode_real(d, json, &v);
        break;
    case JSON_STRING:
        if (!decode_hex(d, json, &v)) {
            decode_text(d, json, &v);
        }
        break;
    case JSON_ARRAY:
        good = decode_bytes(d, json, &v);
        break;
    default:
        good = refuse(d, "unsupported type object: a parameter cannot be an object; send it as a string");
        break;
    }
    add_value(d, v);
    return good;
}

/* ---- rqlite's form ---- */

/* Decodes one element after the SQL: an object of named parameters, or else a positional one. */
static bool decode_parameter(struct decoder *d, const struct json_value *json)
{
    if (!json_is(json, JSON_OBJECT)) {
        return decode_value(d, NULL, json);
    }
    for (const struct json_value *key = json_first(json); key != NULL; key = json_next(json, key)) {
        if (!decode_value(d, key->text, json_value_of(key))) {
            return false;
        }
    }
    return true;
}

/* Decodes rqlite's array, in which each element is a SQL string, or an array of one and its parameters. */
static bool decode_rqlite(struct decoder *d, const struct json_value *root)
{
    for (const struct json_value *json = json_first(root); json != NULL; json = json_next(root, json)) {
        const struct json_value *sql = json_is(json, JSON_ARRAY) ? json_first(json) : json;

        d->statement++;
        if (!json_is(sql, JSON_STRING)) {
            return refuse(d, "invalid request: expected a SQL string, or an array that begins with one");
        }
        add_item(d, sql);
        for (const struct json_value *p = sql; sql != json && (p = json_next(json, p)) != NULL;) {
            if (!decode_parameter(d, p)) {
                return false;
            }
        }
    }
    return true;
}

/* ---- hqt/dust's form ---- */

/* NULL unless `object` is an object with such a member. */
static const struct json_value *member(const struct json_value *object, const char *key, enum json_kind kind)
{
    const struct json_value *json = json_member(object, key);

    return json_is(json, kind) ? json : NULL;
}

/* Decodes a parameter of hqt/dust's form, which is an object whose one key names the type. */
static bool decode_hqt_parameter(struct decoder *d, const struct json_value *parameter)
{
    const struct json_value *key =
        json_is(parameter, JSON_OBJECT) && parameter->size == 1 ? json_first(parameter) : NULL;
    const struct json_value *json = key != NULL ? json_value_of(key) : NULL;
    const char *type = key != NULL ? key->text : "";
    struct value v = {0};

    if (json_is(json, JSON_INTEGER) && strcmp(type, "Integer") == 0) {
        return decode_value(d, NULL, json);
    }
    if (json_is(json, JSON_STRING) && strcmp(type, "Text") == 0) {
        /* The type is explicit here, so x'00' stays a text. */
        decode_text(d, json, &v);
    } else if (is_number(json) && strcmp(type, "Real") == 0) {
        if (!decode_real(d, json, &v)) {
            return false;
        }
    } else {
        return refuse(
            d, "invalid request: a parameter must be like {\"Integer\":1}, {\"Real\":1.5} or {\"Text\":\"a\"}");
    }
    add_value(d, v);
    return true;
}

/* Decodes the object "request" of hqt/dust's form into items and their parameters. */
static bool decode_hqt(struct decoder *d, const struct json_value *request)
{
    const struct json_value *transaction = member(request, "transaction", JSON_BOOLEAN);
    const struct json_value *statements = member(request, "statements", JSON_ARRAY);

    if (transaction == NULL || statements == NULL) {
        return refuse(d, "invalid request: \"request\" needs the boolean \"transaction\" and the array \"statements\"");
    }
    d->body->is_hqt = true;
    d->body->transaction = transaction->integer != 0;
    for (const struct json_value *s = json_first(statements); s != NULL; s = json_next(statements, s)) {
        const struct json_value *sql = member(s, "sql", JSON_STRING);
        const struct json_value *parameters = member(s, "parameters", JSON_ARRAY);

        d->statement++;
        if (sql == NULL || parameters == NULL) {
            return refuse(d, "invalid request: a statement needs the string \"sql\" and the array \"parameters\"");
        }
        add_item(d, sql);
        for (const struct json_value *p = json_first(parameters); p != NULL; p = json_next(parameters, p)) {
            if (!decode_hqt_parameter(d, p)) {
                return false;
            }
        }
    }
    return true;
}

/* ---- the whole body ---- */

static bool decode(struct decoder *d, const struct json_value *root)
{
    const struct json_value *request = member(root, "request", JSON_OBJECT);

    if (request != NULL) {
        return decode_hqt(d, request);
    }
    if (!json_is(root, JSON_ARRAY)) {
        return refuse(d, "invalid request: expected an array of statements, such as " EXAMPLE);
    }
    return decode_rqlite(d, root);
}

/* Allocates one block for the items, the values and the bytes. */
static bool allocate(struct body *b, size_t n_items, size_t n_values, size_t n_bytes)
{
    b->memory = n_items * sizeof *b->items + n_values * sizeof *b->values + n_bytes + 1;
    b->items = malloc(b->memory);
    if (b->items == NULL) {
        return false;
    }
    b->n_items = n_items;
    b->values = (struct value *)(b->items + n_items);
    b->bytes = (char *)(b->values + n_values);
    return true;
}

static char first_character(const char *text)
{
    text = utf8_after_mark(text);
    return text[strspn(text, SPACES)];
}

bool body_is_object(const char *text)
{
    return first_character(text) == '{';
}

/* Copies the statements and their parameters into the body at `out`. */
static unsigned copy_body(const struct json_value *root, void *out, char error[BODY_ERROR_MAX])
{
    struct body decoded = {0};
    struct decoder d = {.body = &decoded, .error = error};

    /* The first walk checks and measures. The second copies, and so cannot fail. */
    if (!decode(&d, root)) {
        return BODY_BAD_REQUEST;
    }
    if (!allocate(&decoded, d.n_items, d.n_values, d.n_bytes)) {
        return parsing_no_memory(error);
    }
    d = (struct decoder){.body = &decoded, .copying = true, .error = error};
    decode(&d, root);
    *(struct body *)out = decoded;
    return 0;
}

unsigned body_from_json(
    struct body *b, const char *text, size_t n, struct json_limits limits, char error[BODY_ERROR_MAX])
{
    const char *advice = isalpha((unsigned char)first_character(text)) ? ". Put SQL in an array, such as " EXAMPLE : "";

    return parsing_decode(text, n, limits, advice, copy_body, b, error);
}

/* Makes a body of one item from plain SQL text. */
unsigned body_from_sql(struct body *b, const char *sql, size_t n, char error[BODY_ERROR_MAX])
{
    size_t valid = utf8_valid_size(sql, n);
    struct body decoded = {0};

    if (valid != n) {
        struct text_place place = utf8_place(sql, valid);

        snprintf(error, BODY_ERROR_MAX,
            "invalid request: line %zu, column %zu: the SQL is not UTF-8; convert it, or write the bytes as x'00ff'",
            place.line, place.column);
        return BODY_BAD_REQUEST;
    }
    if (!allocate(&decoded, 1, 0, n)) {
        return parsing_no_memory(error);
    }
    memcpy(decoded.bytes, sql, n);
    decoded.bytes[n] = '\0';
    decoded.items[0] = (struct item){.sql = decoded.bytes, .size = n, .values = decoded.values};
    *b = decoded;
    return 0;
}

void body_free(struct body *b)
{
    free(b->items);
    *b = (struct body){0};
}
