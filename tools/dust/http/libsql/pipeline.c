#include "tools/dust/http/libsql/pipeline.h"

#include <errno.h>
#include <math.h>
#include <sodium.h>
#include <stdalign.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define BLOCK_BYTES ((size_t)4000)

const char *const request_type_names[REQUEST_TYPES] = {
    "close", "get_autocommit", "store_sql", "close_sql", "describe", "sequence", "execute", "batch"};

struct pipeline_block {
    struct pipeline_block *next;
    size_t used, size;
    alignas(uint64_t) char bytes[];
};

struct decoder {
    struct pipeline *pipeline;
    size_t request, step; /* being decoded, counted from 1; 0 outside any */
    unsigned status;
    char *error;
};

/* ---- memory ---- */

/* Returns zeros, or NULL. */
static void *allocate(struct pipeline *p, size_t size)
{
    struct pipeline_block *block = p->blocks;

    size += -size % alignof(uint64_t);
    if (block == NULL || block->size - block->used < size) {
        size_t room = size > BLOCK_BYTES ? size : BLOCK_BYTES;

        block = calloc(1, sizeof *block + room);
        if (block == NULL) {
            return NULL;
        }
        block->size = room;
        block->next = p->blocks;
        p->blocks = block;
    }
    block->used += size;
    return block->bytes + block->used - size;
}

char *pipeline_keep(struct pipeline *p, const char *bytes, size_t size)
{
    char *copy = allocate(p, size + 1);

    return copy != NULL ? memcpy(copy, bytes, size) : NULL;
}

void pipeline_free(struct pipeline *p)
{
    while (p->blocks != NULL) {
        struct pipeline_block *block = p->blocks;

        p->blocks = block->next;
        free(block);
    }
    *p = (struct pipeline){0};
}

/* ---- fields ---- */

static bool refuse(struct decoder *d, const char *problem)
{
    char place[64] = "";

    if (d->step != 0) {
        snprintf(place, sizeof place, " (request %zu, step %zu)", d->request, d->step);
    } else if (d->request != 0) {
        snprintf(place, sizeof place, " (request %zu)", d->request);
    }
    snprintf(d->error, BODY_ERROR_MAX, "invalid request: %s%s", problem, place);
    d->status = BODY_BAD_REQUEST;
    return false;
}

static bool is_allocated(struct decoder *d, const void *memory)
{
    if (memory == NULL) {
        d->status = parsing_no_memory(d->error);
    }
    return memory != NULL;
}

/* Returns NULL for a field that is missing or null. */
static const struct json_value *field(const struct json_value *object, const char *key)
{
    const struct json_value *value = json_member(object, key);

    return json_is(value, JSON_NULL) ? NULL : value;
}

/* For a string that is not data, and so must not be cut short by a NUL. */
static bool is_word(const struct json_value *json)
{
    return json_is(json, JSON_STRING) && strlen(json->text) == json->size;
}

/* Returns the index of the object's "type" among the n names, or n. */
static unsigned type_of(const struct json_value *object, const char *const *names, unsigned n)
{
    const struct json_value *type = field(object, "type");
    unsigned i = is_word(type) ? 0 : n;

    while (i < n && strcmp(type->text, names[i]) != 0) {
        i++;
    }
    return i;
}

/* Checks that each element is an object before memory is taken for it, because others are not limited in number. */
static bool is_list_of_objects(const struct json_value *list)
{
    if (!json_is(list, JSON_ARRAY)) {
        return false;
    }
    for (const struct json_value *json = json_first(list); json != NULL; json = json_next(list, json)) {
        if (!json_is(json, JSON_OBJECT)) {
            return false;
        }
    }
    return true;
}

/* ---- values ---- */

static bool decode_integer(struct decoder *d, const struct json_value *json, struct value *v)
{
    char *end = NULL;

    errno = 0;
    if (is_word(json) && json->size > 0 && strchr("-0123456789", json->text[0]) != NULL) {
        v->integer = strtoll(json->text, &end, 10);
    }
    if (end == NULL || *end != '\0' || errno != 0) {
        return refuse(d, "the \"value\" of an integer must be a string of digits that fits into 64 bits");
    }
    return true;
}

static bool decode_real(struct decoder *d, const struct json_value *json, struct value *v)
{
    if (json_is(json, JSON_REAL)) {
        v->real = json->real;
    } else if (json_is(json, JSON_INTEGER)) {
        v->real = (double)json->integer;
    } else if (json_is(json, JSON_OVERFLOW)) {
        v->real = json->text[0] == '-' ? -HUGE_VAL : HUGE_VAL; /* as a result shows an infinity */
    } else {
        return refuse(d, "the \"value\" of a float must be a number");
    }
    return true;
}

static bool decode_text(struct decoder *d, const struct json_value *json, struct value *v)
{
    if (!json_is(json, JSON_STRING)) {
        return refuse(d, "the \"value\" of a text must be a string");
    }
    v->size = json->size;
    v->bytes = pipeline_keep(d->pipeline, json->text, json->size);
    return is_allocated(d, v->bytes);
}

/* Some clients pad their base64, and others do not. */
static bool decode_blob(struct decoder *d, const struct json_value *json, struct value *v)
{
    size_t room, size;
    unsigned char *bytes;
    int variant;

    if (!is_word(json)) {
        return refuse(d, "a blob needs the string \"base64\"");
    }
    room = (size_t)json->size / 4 * 3 + 3;
    bytes = allocate(d->pipeline, room);
    if (!is_allocated(d, bytes)) {
        return false;
    }
    variant = json->size % 4 == 0 ? sodium_base64_VARIANT_ORIGINAL : sodium_base64_VARIANT_ORIGINAL_NO_PADDING;
    if (sodium_base642bin(bytes, room, json->text, json->size, NULL, &size, NULL, variant) != 0) {
        return refuse(d, "the \"base64\" of a blob is not valid");
    }
    v->bytes = (const char *)bytes;
    v->size = (uint32_t)size;
    return true;
}

static bool decode_value(struct decoder *d, const struct json_value *json, struct value *v)
{
    static const char *const names[] = {[VALUE_NULL] = "null",
        [VALUE_INTEGER] = "integer",
        [VALUE_REAL] = "float",
        [VALUE_TEXT] = "text",
        [VALUE_BLOB] = "blob"};

    v->type = type_of(json, names, sizeof names / sizeof names[0]);
    switch (v->type) {
    case VALUE_NULL:
        return true;
    case VALUE_INTEGER:
        return decode_integer(d, field(json, "value"), v);
    case VALUE_REAL:
        return decode_real(d, field(json, "value"), v);
    case VALUE_TEXT:
        return decode_text(d, field(json, "value"), v);
    case VALUE_BLOB:
        return decode_blob(d, field(json, "base64"), v);
    default:
        return refuse(d, "the \"type\" of a value must be null, integer, float, text or blob");
    }
}

static bool decode_named_value(struct decoder *d, const struct json_value *json, struct value *v)
{
    const struct json_value *name = field(json, "name");

    if (!is_word(name)) {
        return refuse(d, "a named argument needs the string \"name\"");
    }
    v->name = pipeline_keep(d->pipeline, name->text, name->size);
    return is_allocated(d, v->name) && decode_value(d, field(json, "value"), v);
}

/* ---- statements ---- */

static bool decode_arguments(struct decoder *d, const struct json_value *stmt, struct item *item)
{
    static const struct json_value none = {.kind = JSON_ARRAY, .extent = 1};
    const struct json_value *positional = field(stmt, "args"), *named = field(stmt, "named_args");
    struct value *v;

    positional = positional != NULL ? positional : &none;
    named = named != NULL ? named : &none;
    if (!is_list_of_objects(positional) || !is_list_of_objects(named)) {
        return refuse(d, "\"args\" and \"named_args\" must be arrays of objects");
    }
    item->n_values = (size_t)positional->size + named->size;
    item->values = v = allocate(d->pipeline, item->n_values * sizeof *v);
    if (!is_allocated(d, v)) {
        return false;
    }
    for (const struct json_value *json = json_first(positional); json != NULL; json = json_next(positional, json)) {
        if (!decode_value(d, json, v++)) {
            return false;
        }
    }
    for (const struct json_value *json = json_first(named); json != NULL; json = json_next(named, json)) {
        if (!decode_named_value(d, json, v++)) {
            return false;
        }
    }
    return true;
}

static bool decode_id(struct decoder *d, const struct json_value *object, struct step *step)
{
    const struct json_value *id = field(object, "sql_id");

    if (!json_is(id, JSON_INTEGER) || id->integer < INT32_MIN || id->integer > INT32_MAX) {
        return refuse(d, "\"sql_id\" must be a whole number that fits into 32 bits");
    }
    step->sql_id = (int32_t)id->integer;
    return true;
}

static bool decode_sql(struct decoder *d, const struct json_value *object, struct step *step)
{
    const struct json_value *sql = field(object, "sql");

    if (!json_is(sql, JSON_STRING)) {
        return refuse(d, "\"sql\" must be a string");
    }
    step->item.size = sql->size;
    step->item.sql = pipeline_keep(d->pipeline, sql->text, sql->size);
    return is_allocated(d, step->item.sql);
}

static bool decode_sql_or_id(struct decoder *d, const struct json_value *object, struct step *step)
{
    bool has_sql = field(object, "sql") != NULL, has_id = field(object, "sql_id") != NULL;

    if (has_sql == has_id) {
        return refuse(d, "a statement needs either \"sql\" or \"sql_id\"");
    }
    step->item.is_strict = true;
    return has_sql ? decode_sql(d, object, step) : decode_id(d, object, step);
}

static bool decode_statement(struct decoder *d, const struct json_value *stmt, struct step *step)
{
    const struct json_value *wants_rows = field(stmt, "want_rows");

    if (wants_rows != NULL && !json_is(wants_rows, JSON_BOOLEAN)) {
        return refuse(d, "\"want_rows\" must be true or false");
    }
    step->wants_rows = wants_rows == NULL || wants_rows->integer != 0;
    return decode_sql_or_id(d, stmt, step) && decode_arguments(d, stmt, &step->item);
}

/* ---- batches ---- */

static bool allocate_parts(struct decoder *d, struct condition *c, size_t n)
{
    c->n_parts = n;
    c->parts = allocate(d->pipeline, n * sizeof *c->parts);
    return is_allocated(d, c->parts);
}

/* NOLINTNEXTLINE(misc-no-recursion): the parser has limited the depth */
static bool decode_condition(struct decoder *d, const struct json_value *json, struct condition *c)
{
    static const char *const names[CONDITION_TYPES] = {"ok", "error", "not", "and", "or", "is_autocommit"};
    const struct json_value *step = field(json, "step"), *parts = field(json, "conds");
    size_t n = 0;

    c->type = type_of(json, names, CONDITION_TYPES);
    switch (c->type) {
    case IF_OK:
    case IF_ERROR:
        if (!json_is(step, JSON_INTEGER) || (uint64_t)step->integer >= d->step - 1) {
            return refuse(d, "the \"step\" of a condition must be the index of an earlier step");
        }
        c->step = (size_t)step->integer;
        return true;
    case IF_NOT:
        return allocate_parts(d, c, 1) && decode_condition(d, field(json, "cond"), c->parts);
    case IF_AND:
    case IF_OR:
        if (!is_list_of_objects(parts)) {
            return refuse(d, "\"conds\" must be an array of conditions");
        }
        if (!allocate_parts(d, c, parts->size)) {
            return false;
        }
        for (const struct json_value *part = json_first(parts); part != NULL; part = json_next(parts, part)) {
            if (!decode_condition(d, part, &c->parts[n++])) {
                return false;
            }
        }
        return true;
    case IF_AUTOCOMMIT:
        return true;
    default:
        return refuse(d, "the \"type\" of a condition must be ok, error, not, and, or or is_autocommit");
    }
}

/* NOLINTNEXTLINE(misc-no-recursion): as above */
bool condition_holds(const struct condition *c, const struct step *steps, bool is_autocommit)
{
    size_t n_true = 0;

    for (size_t i = 0; i < c->n_parts; i++) {
        n_true += condition_holds(&c->parts[i], steps, is_autocommit);
    }
    switch (c->type) {
    case IF_OK:
        return steps[c->step].has_succeeded;
    case IF_ERROR:
        return steps[c->step].error.code != NULL;
    case IF_NOT:
        return n_true == 0;
    case IF_AND:
        return n_true == c->n_parts;
    case IF_OR:
        return n_true != 0;
    default:
        return is_autocommit;
    }
}

static bool decode_step(struct decoder *d, const struct json_value *json, struct step *step)
{
    const struct json_value *condition = field(json, "condition");

    if (condition != NULL) {
        step->condition = allocate(d->pipeline, sizeof *step->condition);
        if (!is_allocated(d, step->condition) || !decode_condition(d, condition, step->condition)) {
            return false;
        }
    }
    return decode_statement(d, field(json, "stmt"), step);
}

static bool allocate_steps(struct decoder *d, struct stream_request *request, size_t n)
{
    request->n_steps = n;
    request->steps = allocate(d->pipeline, n * sizeof *request->steps);
    return is_allocated(d, request->steps);
}

static bool decode_batch(struct decoder *d, const struct json_value *batch, struct stream_request *request)
{
    const struct json_value *steps = field(batch, "steps");

    if (!is_list_of_objects(steps)) {
        return refuse(d, "\"batch\" needs \"steps\", an array of objects");
    }
    if (!allocate_steps(d, request, steps->size)) {
        return false;
    }
    for (const struct json_value *json = json_first(steps); json != NULL; json = json_next(steps, json)) {
        d->step++;
        if (!decode_step(d, json, &request->steps[d->step - 1])) {
            return false;
        }
    }
    d->step = 0;
    return true;
}

/* ---- the whole body ---- */

/* A cursor has no "type" of its own, and its other fields are those of a batch request. */
static bool decode_request(struct decoder *d, const struct json_value *json, struct stream_request *request)
{
    request->type = d->pipeline->is_cursor ? REQUEST_BATCH : type_of(json, request_type_names, REQUEST_TYPES);
    switch (request->type) {
    case REQUEST_CLOSE:
        d->pipeline->closes = true;
        return true;
    case REQUEST_GET_AUTOCOMMIT:
        return true;
    case REQUEST_STORE_SQL:
        return allocate_steps(d, request, 1) && decode_id(d, json, request->steps) &&
               decode_sql(d, json, request->steps);
    case REQUEST_CLOSE_SQL:
        return allocate_steps(d, request, 1) && decode_id(d, json, request->steps);
    case REQUEST_DESCRIBE:
    case REQUEST_SEQUENCE:
        return allocate_steps(d, request, 1) && decode_sql_or_id(d, json, request->steps);
    case REQUEST_EXECUTE:
        return allocate_steps(d, request, 1) && decode_statement(d, field(json, "stmt"), request->steps);
    case REQUEST_BATCH:
        return decode_batch(d, field(json, "batch"), request);
    default:
        return refuse(d, "the \"type\" of a request must be execute, batch, sequence, describe, store_sql, close_sql, "
                         "get_autocommit or close");
    }
}

static bool decode_requests(struct decoder *d, const struct json_value *root)
{
    const struct json_value *list = field(root, "requests");
    struct pipeline *p = d->pipeline;

    if (!p->is_cursor && !is_list_of_objects(list)) {
        return refuse(d, "expected an object with \"requests\", an array of objects");
    }
    p->n_requests = p->is_cursor ? 1 : list->size;
    p->requests = allocate(p, p->n_requests * sizeof *p->requests);
    if (!is_allocated(d, p->requests)) {
        return false;
    }
    if (p->is_cursor) {
        d->request = 1;
        return decode_request(d, root, p->requests);
    }
    for (const struct json_value *json = json_first(list); json != NULL; json = json_next(list, json)) {
        d->request++;
        if (!decode_request(d, json, &p->requests[d->request - 1])) {
            return false;
        }
    }
    return true;
}

static bool decode_baton(struct decoder *d, const struct json_value *baton)
{
    if (!is_word(baton)) {
        return refuse(d, "\"baton\" must be a string or null");
    }
    d->pipeline->baton = pipeline_keep(d->pipeline, baton->text, baton->size);
    return is_allocated(d, d->pipeline->baton);
}

static unsigned decode(const struct json_value *root, void *out, char error[BODY_ERROR_MAX])
{
    struct decoder d = {.pipeline = out, .error = error};
    const struct json_value *baton = field(root, "baton");

    /* A client whose language has no null for a string may send an empty one. */
    bool has_baton = baton != NULL && !(json_is(baton, JSON_STRING) && baton->size == 0);

    if ((has_baton && !decode_baton(&d, baton)) || !decode_requests(&d, root)) {
        pipeline_free(out);
    }
    return d.status;
}

unsigned pipeline_from_json(struct pipeline *p, bool is_cursor, const char *text, size_t n, struct json_limits limits,
    char error[BODY_ERROR_MAX])
{
    *p = (struct pipeline){.is_cursor = is_cursor};
    return parsing_decode(text, n, limits, "", decode, p, error);
}
