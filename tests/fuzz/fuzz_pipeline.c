/* tools/dust/http/libsql/pipeline and stream: the body of a request in libSQL's protocol.
 *
 * The first byte says how much SQL the stream has stored already. The rest is the text, which is decoded as a pipeline and as
 * a cursor. What is decoded is written out again, and must then decode to the same. Its conditions, and what it does to the
 * stream, are compared with second implementations. The stream must come back from its packed form as it was. */
#include <inttypes.h>
#include <math.h>

#include "tests/fuzz/fuzz.h"
#include "tools/dust/http/libsql/stream.h"
#include "tools/dust/http/util/output.h"

#define ROOM_LEFT 16U /* bytes, in a stream that is nearly full */

static const struct json_limits limits = {.depth = 12, .objects = 400};

/* ---- writing it out again ---- */

static void write_bytes(struct output *o, const char *key, const char *bytes, size_t size, bool is_blob)
{
    size_t done = 0;

    output_key(o, key);
    do {
        done = (is_blob ? output_base64_part : output_string_part)(o, (const unsigned char *)bytes, size, done);
    } while (done < size);
}

static void write_text(struct output *o, const char *key, const char *text, size_t size)
{
    check(text[size] == '\0');
    write_bytes(o, key, text, size, false);
}

static void open_typed(struct output *o, const char *type)
{
    output_open(o, '{');
    write_text(o, "type", type, strlen(type));
}

static void open_field(struct output *o, const char *key, char bracket)
{
    output_key(o, key);
    output_open(o, bracket);
}

static void write_value(struct output *o, const struct value *v)
{
    static const char *const names[] = {"null", "integer", "float", "text", "blob"};
    char digits[24];

    check(v->type <= VALUE_BLOB);
    open_typed(o, names[v->type]);
    if (v->type == VALUE_INTEGER) {
        write_text(o, "value", digits, (size_t)snprintf(digits, sizeof digits, "%" PRId64, v->integer));
    } else if (v->type == VALUE_REAL) {
        check(!isnan(v->real));
        output_key(o, "value");
        output_real(o, v->real == 0 ? 0 : v->real); /* "-0" is an integer, which has no sign */
    } else if (v->type == VALUE_TEXT) {
        write_text(o, "value", v->bytes, v->size);
    } else if (v->type == VALUE_BLOB) {
        write_bytes(o, "base64", v->bytes, v->size, true);
    }
    output_close(o, '}');
}

static void write_sql(struct output *o, const struct step *step, bool with_both)
{
    check(!step->has_succeeded && step->error.code == NULL);
    if (step->item.sql != NULL) {
        write_text(o, "sql", step->item.sql, step->item.size);
    }
    if (step->item.sql == NULL || with_both) {
        output_key(o, "sql_id");
        output_integer(o, step->sql_id);
    }
}

static void write_statement(struct output *o, const struct step *step)
{
    const struct value *v = step->item.values, *end = v + step->item.n_values;

    check(step->item.is_strict);
    open_field(o, "stmt", '{');
    write_sql(o, step, false);
    output_key(o, "want_rows");
    output_literal(o, step->wants_rows ? "true" : "false");
    open_field(o, "args", '[');
    for (; v < end && v->name == NULL; v++) {
        write_value(o, v);
    }
    output_close(o, ']');
    open_field(o, "named_args", '[');
    for (; v < end; v++) {
        check(v->name != NULL);
        output_open(o, '{');
        write_text(o, "name", v->name, strlen(v->name));
        output_key(o, "value");
        write_value(o, v);
        output_close(o, '}');
    }
    output_close(o, ']');
    output_close(o, '}');
}

/* NOLINTNEXTLINE(misc-no-recursion): the parser has limited the depth */
static void write_condition(struct output *o, const struct condition *c, size_t own_step)
{
    static const char *const names[CONDITION_TYPES] = {"ok", "error", "not", "and", "or", "is_autocommit"};

    check(c->type < CONDITION_TYPES);
    open_typed(o, names[c->type]);
    if (c->type == IF_OK || c->type == IF_ERROR) {
        check(c->step < own_step);
        output_key(o, "step");
        output_integer(o, (int64_t)c->step);
    } else if (c->type == IF_NOT) {
        check(c->n_parts == 1);
        output_key(o, "cond");
        write_condition(o, c->parts, own_step);
    } else if (c->type != IF_AUTOCOMMIT) {
        open_field(o, "conds", '[');
        for (size_t i = 0; i < c->n_parts; i++) {
            write_condition(o, &c->parts[i], own_step);
        }
        output_close(o, ']');
    }
    output_close(o, '}');
}

static void write_batch(struct output *o, const struct stream_request *request)
{
    open_field(o, "batch", '{');
    open_field(o, "steps", '[');
    for (size_t i = 0; i < request->n_steps; i++) {
        output_open(o, '{');
        if (request->steps[i].condition != NULL) {
            output_key(o, "condition");
            write_condition(o, request->steps[i].condition, i);
        }
        write_statement(o, &request->steps[i]);
        output_close(o, '}');
    }
    output_close(o, ']');
    output_close(o, '}');
}

static void write_request(struct output *o, const struct stream_request *request)
{
    bool has_no_step = request->type == REQUEST_CLOSE || request->type == REQUEST_GET_AUTOCOMMIT;

    check(request->type < REQUEST_TYPES && request->refusal.code == NULL);
    check(request->type == REQUEST_BATCH || request->n_steps == (has_no_step ? 0 : 1));
    open_typed(o, request_type_names[request->type]);
    if (request->type == REQUEST_BATCH) {
        write_batch(o, request);
    } else if (request->type == REQUEST_EXECUTE) {
        write_statement(o, request->steps);
    } else if (!has_no_step) {
        write_sql(o, request->steps, request->type == REQUEST_STORE_SQL);
    }
    output_close(o, '}');
}

/* Writes every field, so two pipelines are the same if their texts are. The text has a NUL after it. */
static struct output written(const struct pipeline *p)
{
    struct output o = {0};
    bool closes = false;

    output_open(&o, '{');
    if (p->baton != NULL) {
        check(p->baton[0] != '\0');
        write_text(&o, "baton", p->baton, strlen(p->baton));
    }
    if (p->is_cursor) {
        check(p->n_requests == 1 && p->requests->type == REQUEST_BATCH);
        write_batch(&o, p->requests);
    } else {
        open_field(&o, "requests", '[');
        for (size_t i = 0; i < p->n_requests; i++) {
            write_request(&o, &p->requests[i]);
            closes = closes || p->requests[i].type == REQUEST_CLOSE;
        }
        output_close(&o, ']');
    }
    output_close(&o, '}');
    output_literal(&o, " ");
    check(!o.failed && p->closes == closes);
    o.buffer[--o.size] = '\0';
    return o;
}

static void check_round_trip(const struct pipeline *p)
{
    struct json_limits roomy = {.depth = limits.depth + 1, .objects = UINT64_MAX};
    struct output first = written(p), second;
    char error[BODY_ERROR_MAX];
    struct pipeline again;

    check(pipeline_from_json(&again, p->is_cursor, first.buffer, first.size, roomy, error) == 0);
    second = written(&again);
    check(strcmp(first.buffer, second.buffer) == 0);
    pipeline_free(&again);
    output_free(&first);
    output_free(&second);
}

/* ---- conditions ---- */

/* NOLINTNEXTLINE(misc-no-recursion): as above */
static bool should_hold(const struct condition *c, const struct step *steps, bool is_autocommit)
{
    bool deciding = c->type == IF_OR;

    if (c->type == IF_OK || c->type == IF_ERROR) {
        return c->type == IF_OK ? steps[c->step].has_succeeded : steps[c->step].error.code != NULL;
    }
    if (c->type == IF_NOT || c->type == IF_AUTOCOMMIT) {
        return c->type == IF_NOT ? !should_hold(c->parts, steps, is_autocommit) : is_autocommit;
    }
    for (size_t i = 0; i < c->n_parts; i++) {
        if (should_hold(&c->parts[i], steps, is_autocommit) == deciding) {
            return deciding;
        }
    }
    return !deciding;
}

/* Acts as if the steps ran. Those whose SQL has an odd length fail. */
static void check_conditions(const struct stream_request *request, bool is_autocommit)
{
    for (struct step *step = request->steps; step < request->steps + request->n_steps; step++) {
        bool runs = step->condition == NULL || should_hold(step->condition, request->steps, is_autocommit);

        check(step->condition == NULL || condition_holds(step->condition, request->steps, is_autocommit) == runs);
        step->has_succeeded = runs && step->item.size % 2 == 0;
        step->error.code = runs && !step->has_succeeded ? "SQLITE_ERROR" : NULL;
    }
}

/* ---- the stream ---- */

static const struct stored_sql *stored_under(const struct sql_stream *s, int32_t id)
{
    for (size_t i = 0; i < s->n_stored; i++) {
        if (s->stored[i].id == id) {
            return &s->stored[i];
        }
    }
    return NULL;
}

static void check_same_sql(const struct sql_stream *a, const struct sql_stream *b)
{
    size_t bytes = 0;

    check(a->n_stored == b->n_stored && a->n_stored <= STORED_SQL_MAX);
    for (const struct stored_sql *x = a->stored; x < a->stored + a->n_stored; x++) {
        const struct stored_sql *y = stored_under(b, x->id);

        check(y != NULL && x->size == y->size && memcmp(x->text, y->text, (size_t)x->size + 1) == 0);
        bytes += x->size;
    }
    check(a->stored_bytes == bytes && b->stored_bytes == bytes && bytes <= STORED_SQL_BYTES_MAX);
}

/* These two return the code of the refusal, or "". */

static const char *model_store(struct sql_stream *model, const struct step *step)
{
    if (stored_under(model, step->sql_id) != NULL) {
        return "SQL_EXISTS";
    }
    if (model->n_stored >= STORED_SQL_MAX || step->item.size > STORED_SQL_BYTES_MAX - model->stored_bytes) {
        return CODE_LIMIT;
    }
    model->stored[model->n_stored++] = (struct stored_sql){step->sql_id, (uint32_t)step->item.size, step->item.sql};
    model->stored_bytes += step->item.size;
    return "";
}

static const char *model_look_up(
    const struct sql_stream *model, const struct stream_request *sent, const struct stream_request *prepared)
{
    for (size_t i = 0; i < sent->n_steps; i++) {
        const struct stored_sql *sql = stored_under(model, sent->steps[i].sql_id);
        struct item expected = sent->steps[i].item, found = prepared->steps[i].item;

        if (expected.sql == NULL && sql == NULL) {
            return "SQL_NOT_FOUND";
        }
        expected = expected.sql != NULL ? expected : (struct item){.sql = sql->text, .size = sql->size};
        check(found.sql != NULL && found.size == expected.size && memcmp(found.sql, expected.sql, found.size + 1) == 0);
        if (memchr(expected.sql, '\0', expected.size) != NULL) {
            return "SQLITE_ERROR";
        }
    }
    return "";
}

static void model_forget(struct sql_stream *model, int32_t id)
{
    size_t kept = 0;

    for (size_t i = 0; i < model->n_stored; i++) {
        if (model->stored[i].id == id) {
            model->stored_bytes -= model->stored[i].size;
        } else {
            model->stored[kept++] = model->stored[i];
        }
    }
    model->n_stored = kept;
}

/* `sent` is a second copy of the pipeline, which stays as it was decoded. */
static void check_prepare(struct sql_stream *s, struct pipeline *p, const struct pipeline *sent)
{
    struct sql_stream model = *s;
    bool is_closed = false;

    stream_prepare(s, p);
    for (size_t i = 0; i < p->n_requests; i++) {
        const struct stream_request *request = &sent->requests[i];
        struct kept_error refusal = p->requests[i].refusal;
        const char *expected = "";

        if (is_closed) {
            expected = "STREAM_CLOSED";
        } else if (request->type == REQUEST_CLOSE) {
            is_closed = true;
        } else if (request->type == REQUEST_STORE_SQL) {
            expected = model_store(&model, request->steps);
        } else if (request->type == REQUEST_CLOSE_SQL) {
            model_forget(&model, request->steps->sql_id);
        } else {
            expected = model_look_up(&model, request, &p->requests[i]);
        }
        check(strcmp(refusal.code != NULL ? refusal.code : "", expected) == 0);
        check((refusal.code == NULL) == (refusal.message == NULL));
    }
    check_same_sql(&model, s);
}

/* A PRAGMA that is kept is the last of the settings, and keeping it again changes nothing. */
static void check_setting(struct sql_stream *s, const char *sql)
{
    size_t size = (size_t)(sql_next_statement(sql) - sql);
    char before[SETTINGS_BYTES_MAX];
    const char *last = s->settings;

    memcpy(before, s->settings, sizeof before);
    if (stream_keep_setting(s, sql, size)) {
        while (last[strlen(last) + 1] != '\0') {
            last += strlen(last) + 1;
        }
        check(strlen(last) == size && memcmp(last, sql, size) == 0);
        memcpy(before, s->settings, sizeof before);
        check(stream_keep_setting(s, sql, size));
    }
    check(memcmp(before, s->settings, sizeof before) == 0);
}

static void check_packing(const struct sql_stream *s)
{
    struct sql_stream again = {0};
    size_t size;
    char *packed = stream_pack(s, &size);

    check(packed != NULL);
    stream_unpack(&again, packed, size);
    check(memcmp((const char *)&again.state, (const char *)&s->state, sizeof s->state) == 0);
    check(strcmp(again.url, s->url) == 0 && strcmp(again.pin, s->pin) == 0);
    check(memcmp(again.settings, s->settings, sizeof s->settings) == 0);
    check_same_sql(s, &again);
    free(packed);
}

/* 'n' leaves room for one more text, 'b' for ROOM_LEFT bytes, and 's' for about as many bytes of settings. */
static void fill_stream(struct sql_stream *s, uint8_t selector)
{
    static const char nuls[STORED_SQL_BYTES_MAX - ROOM_LEFT + 1];

    memset(&s->state, selector, offsetof(struct stream_state, foreign_keys));
    s->url = selector % 2 != 0 ? "https://db1.example.com:8001" : "";
    s->pin = selector % 3 != 0 ? "sha256//pin" : "";
    while (selector == 'n' && s->n_stored < STORED_SQL_MAX - 1) {
        s->stored[s->n_stored] = (struct stored_sql){100 + (int32_t)s->n_stored, 0, ""};
        s->n_stored++;
    }
    if (selector == 'b') {
        s->stored[s->n_stored++] = (struct stored_sql){100, sizeof nuls - 1, nuls};
        s->stored_bytes = sizeof nuls - 1;
    }
    if (selector == 's') {
        snprintf(
            s->settings, sizeof s->settings - ROOM_LEFT, "PRAGMA a=%0*d", (int)(SETTINGS_BYTES_MAX - 2 * ROOM_LEFT), 0);
    }
}

static void check_stream(uint8_t selector, struct pipeline *p, const struct pipeline *sent)
{
    struct sql_stream s = {0};
    struct sql_pragma pragma;

    fill_stream(&s, selector);
    check_prepare(&s, p, sent);
    for (const struct stream_request *request = p->requests; request < p->requests + p->n_requests; request++) {
        if (request->type == REQUEST_BATCH) {
            check_conditions(request, false);
            check_conditions(request, true);
        } else if (request->type == REQUEST_EXECUTE && request->refusal.code == NULL &&
                   sql_pragma_with_argument(request->steps->item.sql, &pragma)) {
            check_setting(&s, sql_skip_blanks(request->steps->item.sql));
        }
    }
    check_packing(&s);
}

static void check_text(uint8_t selector, bool is_cursor, struct input in)
{
    size_t size = in.left;
    char *text = must_alloc(size + 1), error[BODY_ERROR_MAX] = "";
    struct pipeline p, sent;
    unsigned status;

    input_bytes(&in, text, size + 1);
    status = pipeline_from_json(&p, is_cursor, text, size, limits, error);
    if (status != 0) {
        check((status == 400 || status == 413) && error[0] != '\0' && p.blocks == NULL && p.n_requests == 0);
        free(text);
        return;
    }
    check(strlen(text) == size && p.is_cursor == is_cursor);
    check(pipeline_from_json(&sent, is_cursor, text, size, limits, error) == 0);
    free(text); /* a pipeline must not point into it */
    check_round_trip(&p);
    check_stream(selector, &p, &sent);
    pipeline_free(&sent);
    pipeline_free(&p);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct input in = {data, size};
    uint8_t selector = (uint8_t)input_number(&in, 1);

    check_text(selector, false, in);
    check_text(selector, true, in);
    return 0;
}
