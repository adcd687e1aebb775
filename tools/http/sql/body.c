#include "tools/http/sql/body.h"

#include <ctype.h>
#include <inttypes.h>
#include <json-c/json.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tools/common/utf8.h"

#define SPACES " \t\r\n\f\v"
#define EXAMPLE "[\"SELECT 1\"]"
#define BAD_REQUEST 400u
#define TOO_LARGE 413u
#define UNAVAILABLE 503u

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

static void add_item(struct decoder *d, struct json_object *sql)
{
    size_t size = (size_t)json_object_get_string_len(sql);
    const char *kept = keep_bytes(d, json_object_get_string(sql), size);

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

static bool decode_real(struct decoder *d, struct json_object *json, struct value *v)
{
    v->type = VALUE_REAL;
    v->real = json_object_get_double(json);
    if (!isfinite(v->real)) {
        char text[100];

        snprintf(
            text, sizeof text, "invalid number %.40s: it is too large for a 64-bit real", json_object_get_string(json));
        return refuse(d, text);
    }
    return true;
}

static void decode_text(struct decoder *d, struct json_object *json, struct value *v)
{
    v->type = VALUE_TEXT;
    v->size = (uint32_t)json_object_get_string_len(json);
    v->bytes = keep_bytes(d, json_object_get_string(json), v->size);
}

static unsigned hex_digit(char c)
{
    return (unsigned)(c <= '9' ? c - '0' : (c | 0x20) - 'a' + 10);
}

/* Returns false if the string is not x'HEX'. */
static bool decode_hex(struct decoder *d, struct json_object *json, struct value *v)
{
    const char *text = json_object_get_string(json), *hex = text + strspn(text, SPACES), *end;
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
    end = hex + digits + 1;
    if (end + strspn(end, SPACES) != text + json_object_get_string_len(json)) {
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

static bool decode_bytes(struct decoder *d, struct json_object *array, struct value *v)
{
    char *room;

    v->type = VALUE_BLOB;
    v->size = (uint32_t)json_object_array_length(array);
    v->bytes = room = take_bytes(d, v->size);
    for (size_t i = 0; i < v->size; i++) {
        struct json_object *json = json_object_array_get_idx(array, i);
        int64_t byte = json_object_is_type(json, json_type_int) ? json_object_get_int64(json) : -1;

        if (byte < 0 || byte > UINT8_MAX) {
            return refuse(d, "unsupported type in a byte array: expected whole numbers from 0 to 255");
        }
        if (room != NULL) {
            room[i] = (char)byte;
        }
    }
    return true;
}

static bool decode_value(struct decoder *d, const char *name, struct json_object *json)
{
    struct value v = {.name = name != NULL ? keep_bytes(d, name, strlen(name)) : NULL};
    bool good = true;

    switch (json_object_get_type(json)) {
    case json_type_null:
        break;
    case json_type_boolean:
    case json_type_int:
        v.type = VALUE_INTEGER;
        v.integer = json_object_get_int64(json);
        break;
    case json_type_double:
        good = decode_real(d, json, &v);
        break;
    case json_type_string:
        if (!decode_hex(d, json, &v)) {
            decode_text(d, json, &v);
        }
        break;
    case json_type_array:
        good = decode_bytes(d, json, &v);
        break;
    case json_type_object:
        good = refuse(d, "unsupported type object: a parameter cannot be an object; send it as a string");
        break;
    }
    add_value(d, v);
    return good;
}

/* ---- rqlite's form ---- */

static bool decode_parameter(struct decoder *d, struct json_object *json)
{
    struct json_object_iter it;

    if (!json_object_is_type(json, json_type_object)) {
        return decode_value(d, NULL, json);
    }
    json_object_object_foreachC(json, it)
    {
        if (!decode_value(d, it.key, it.val)) {
            return false;
        }
    }
    return true;
}

static bool decode_rqlite(struct decoder *d, struct json_object *root)
{
    for (size_t i = 0; i < json_object_array_length(root); i++) {
        struct json_object *json = json_object_array_get_idx(root, i);
        size_t n = json_object_is_type(json, json_type_array) ? json_object_array_length(json) : 0;
        struct json_object *sql = n > 0 ? json_object_array_get_idx(json, 0) : json;

        d->statement++;
        if (!json_object_is_type(sql, json_type_string)) {
            return refuse(d, "invalid request: expected a SQL string, or an array that begins with one");
        }
        add_item(d, sql);
        for (size_t k = 1; k < n; k++) {
            if (!decode_parameter(d, json_object_array_get_idx(json, k))) {
                return false;
            }
        }
    }
    return true;
}

/* ---- hqt/dust's form ---- */

/* NULL unless `object` is an object with such a member. */
static struct json_object *member(struct json_object *object, const char *key, enum json_type type)
{
    struct json_object *json = NULL;

    json_object_object_get_ex(object, key, &json);
    return json_object_is_type(json, type) ? json : NULL;
}

static bool decode_hqt_parameter(struct decoder *d, struct json_object *parameter)
{
    bool single = json_object_is_type(parameter, json_type_object) && json_object_object_length(parameter) == 1;
    struct json_object *json;
    struct value v = {0};

    if (single && (json = member(parameter, "Integer", json_type_int)) != NULL) {
        return decode_value(d, NULL, json);
    }
    if (single && (json = member(parameter, "Text", json_type_string)) != NULL) {
        decode_text(d, json, &v);
    } else if (single && ((json = member(parameter, "Real", json_type_double)) != NULL ||
                             (json = member(parameter, "Real", json_type_int)) != NULL)) {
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

static bool decode_hqt(struct decoder *d, struct json_object *request)
{
    struct json_object *transaction = member(request, "transaction", json_type_boolean);
    struct json_object *statements = member(request, "statements", json_type_array);

    if (transaction == NULL || statements == NULL) {
        return refuse(d, "invalid request: \"request\" needs the boolean \"transaction\" and the array \"statements\"");
    }
    d->body->is_hqt = true;
    d->body->transaction = json_object_get_boolean(transaction);
    for (size_t i = 0; i < json_object_array_length(statements); i++) {
        struct json_object *statement = json_object_array_get_idx(statements, i);
        struct json_object *sql = member(statement, "sql", json_type_string);
        struct json_object *parameters = member(statement, "parameters", json_type_array);

        d->statement++;
        if (sql == NULL || parameters == NULL) {
            return refuse(d, "invalid request: a statement needs the string \"sql\" and the array \"parameters\"");
        }
        add_item(d, sql);
        for (size_t k = 0; k < json_object_array_length(parameters); k++) {
            if (!decode_hqt_parameter(d, json_object_array_get_idx(parameters, k))) {
                return false;
            }
        }
    }
    return true;
}

/* ---- the whole body ---- */

static bool decode(struct decoder *d, struct json_object *root)
{
    struct json_object *request = member(root, "request", json_type_object);

    if (request != NULL) {
        return decode_hqt(d, request);
    }
    if (!json_object_is_type(root, json_type_array)) {
        return refuse(d, "invalid request: expected an array of statements, such as " EXAMPLE);
    }
    return decode_rqlite(d, root);
}

static unsigned no_memory(char error[BODY_ERROR_MAX])
{
    snprintf(error, BODY_ERROR_MAX, "the server has no memory for this request: send fewer statements at a time");
    return UNAVAILABLE;
}

/* One block holds the items, the values and the bytes. */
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

bool body_is_object(const char *text)
{
    return text[strspn(text, SPACES)] == '{';
}

unsigned body_from_json(
    struct body *b, const char *text, size_t n, struct json_limits limits, char error[BODY_ERROR_MAX])
{
    struct body decoded = {0};
    struct decoder d = {.body = &decoded, .error = error};
    struct json_object *root = NULL;
    char problem[JSON_PROBLEM_MAX];
    unsigned status = 0;

    switch (json_input_parse(text, n, limits, &root, problem)) {
    case JSON_GOOD:
        break;
    case JSON_INVALID:
        snprintf(error, BODY_ERROR_MAX, "invalid JSON body: %s%s", problem,
            isalpha((unsigned char)text[strspn(text, SPACES)]) ? ". Put SQL in an array, such as " EXAMPLE : "");
        return BAD_REQUEST;
    case JSON_TOO_DEEP:
        snprintf(error, BODY_ERROR_MAX,
            "invalid JSON body: it is nested more than %" PRIu64 " levels deep (see --http-max-depth)", limits.depth);
        return BAD_REQUEST;
    case JSON_TOO_MANY_OBJECTS:
        snprintf(error, BODY_ERROR_MAX,
            "the body has more than %" PRIu64 " JSON objects: split the request, or raise --http-max-body",
            limits.objects);
        return TOO_LARGE;
    case JSON_NO_MEMORY:
        return no_memory(error);
    }
    if (!decode(&d, root)) {
        status = BAD_REQUEST;
    } else if (!allocate(&decoded, d.n_items, d.n_values, d.n_bytes)) {
        status = no_memory(error);
    } else {
        d = (struct decoder){.body = &decoded, .copying = true, .error = error};
        decode(&d, root);
        *b = decoded;
    }
    json_object_put(root);
    return status;
}

unsigned body_from_sql(struct body *b, const char *sql, size_t n, char error[BODY_ERROR_MAX])
{
    size_t valid = utf8_valid_size(sql, n);
    struct body decoded = {0};

    if (valid != n) {
        struct text_place place = utf8_place(sql, valid);

        snprintf(error, BODY_ERROR_MAX,
            "invalid request: line %zu, column %zu: the SQL is not UTF-8; convert it, or write the bytes as x'00ff'",
            place.line, place.column);
        return BAD_REQUEST;
    }
    if (!allocate(&decoded, 1, 0, n)) {
        return no_memory(error);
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
