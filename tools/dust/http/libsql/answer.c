#include "tools/dust/http/libsql/answer.h"

#include <microhttpd.h>
#include <string.h>

#include "tools/dust/common/json.h"
#include "tools/dust/http/core/reply.h"
#include "tools/dust/http/sql/results.h"

#define DISK_CHECK_BYTES ((uint64_t)1 << 20)

static void put_text(struct output *o, const char *key, const char *text)
{
    output_key(o, key);
    if (text != NULL) {
        output_string(o, text);
    } else {
        output_literal(o, "null");
    }
}

static void put_boolean(struct output *o, const char *key, bool value)
{
    output_key(o, key);
    output_literal(o, value ? "true" : "false");
}

/* An integer is sent as a string, because JavaScript's numbers have only 53 bits. */
static void put_integer_as_text(struct output *o, const char *key, int64_t value)
{
    char text[JSON_NUMBER_MAX + 1];

    *json_integer(text, value) = '\0';
    put_text(o, key, text);
}

static void open_typed(struct output *o, const char *type)
{
    output_open(o, '{');
    put_text(o, "type", type);
}

static void open_step_entry(struct output *o, const char *type, size_t step)
{
    open_typed(o, type);
    output_key(o, "step");
    output_integer(o, (int64_t)step);
}

/* Closes an object. In a cursor, that is an entry, and ends its line. */
static void close_entry(struct answer *a)
{
    output_close(&a->out, '}');
    if (a->is_cursor) {
        output_literal(&a->out, "\n");
    }
}

/* ---- storage ---- */

/* For output that is no row. A failure stays in the output or the spool, where answer_reply finds it. */
static void store(struct answer *a)
{
    char unused[HTTP_ERROR_MAX];

    (void)results_store(&a->out, &a->spool, unused);
}

bool answer_check_room(const struct answer *a, struct failure *failure)
{
    if (a->spool.size > ANSWER_BYTES_MAX || (a->spool.size >= DISK_CHECK_BYTES && spool_crowds_disk(&a->spool))) {
        return failure_set(failure, CODE_LIMIT,
            "the response would be larger than 1 GiB, or than half of the member's free space. Ask for less at a time");
    }
    return true;
}

static bool store_rows(struct answer *a, struct failure *failure)
{
    if (!output_full(&a->out)) {
        return true;
    }
    if (!results_store(&a->out, &a->spool, failure->text)) {
        return failure_of_sqlite(failure, SQLITE_FULL);
    }
    return answer_check_room(a, failure);
}

void answer_begin(struct answer *a, const char *dir, bool is_cursor)
{
    *a = (struct answer){.is_cursor = is_cursor};
    spool_init(&a->spool, dir);
    if (!is_cursor) {
        results_begin(&a->out);
    }
}

void answer_cut(struct answer *a, struct output_place place)
{
    results_cut(&a->out, &a->spool, place);
}

/* No URL is given for the next request, because any member can take it. */
static void put_baton(struct output *o, const char *baton)
{
    put_text(o, "baton", baton);
    put_text(o, "base_url", NULL);
}

/* A cursor's baton comes first, though it is known only at the end. */
static void put_first_line(struct answer *a, const char *baton)
{
    const char *entries = spool_bytes(&a->spool);
    struct output line = {0};
    struct spool whole;

    if (entries == NULL) {
        return;
    }
    output_open(&line, '{');
    put_baton(&line, baton);
    output_close(&line, '}');
    output_literal(&line, "\n");
    spool_init(&whole, a->spool.dir);
    spool_add(&whole, line.buffer, line.size);
    spool_add(&whole, entries, a->spool.size);
    a->out.failed = a->out.failed || line.failed;
    output_free(&line);
    spool_free(&a->spool);
    a->spool = whole;
}

void answer_reply(struct answer *a, struct http_request *r, const char *baton)
{
    if (a->is_cursor) {
        put_first_line(a, baton);
    } else {
        output_close(&a->out, ']');
        put_baton(&a->out, baton);
        output_close(&a->out, '}');
    }
    if (a->out.failed || !spool_add(&a->spool, a->out.buffer, a->out.size)) {
        reply_coded_error(r, MHD_HTTP_INTERNAL_SERVER_ERROR, CODE_OUTCOME_UNKNOWN,
            "the member has no memory or no disk space for the response. The request may have committed, so check the "
            "data before you send it again");
    } else {
        reply_spool(r, MHD_HTTP_OK, TYPE_LIBSQL, &a->spool);
    }
    output_free(&a->out);
    spool_free(&a->spool);
}

/* ---- requests ---- */

static void put_error(struct output *o, struct kept_error error)
{
    output_key(o, "error");
    output_error(o, error.code, error.message);
}

void answer_refuse(struct answer *a, struct kept_error error)
{
    open_typed(&a->out, "error");
    put_error(&a->out, error);
    close_entry(a);
    store(a);
}

void answer_open(struct answer *a, const struct stream_request *request)
{
    if (a->is_cursor) {
        return;
    }
    open_typed(&a->out, "ok");
    output_key(&a->out, "response");
    open_typed(&a->out, request_type_names[request->type]);
    if (request->type == REQUEST_EXECUTE || request->type == REQUEST_DESCRIBE || request->type == REQUEST_BATCH) {
        output_key(&a->out, "result");
    }
    if (request->type == REQUEST_BATCH) {
        output_open(&a->out, '{');
        output_key(&a->out, "step_results");
        output_open(&a->out, '[');
    }
}

static void close_batch(struct answer *a, const struct stream_request *batch)
{
    output_close(&a->out, ']');
    output_key(&a->out, "step_errors");
    output_open(&a->out, '[');
    for (const struct step *step = batch->steps; step < batch->steps + batch->n_steps; step++) {
        if (step->error.code != NULL) {
            output_error(&a->out, step->error.code, step->error.message);
        } else {
            output_literal(&a->out, "null");
        }
        store(a);
    }
    output_close(&a->out, ']');
    output_close(&a->out, '}');
}

void answer_close(struct answer *a, const struct stream_request *request)
{
    if (a->is_cursor) {
        return;
    }
    if (request->type == REQUEST_BATCH) {
        close_batch(a, request);
    }
    output_close(&a->out, '}');
    output_close(&a->out, '}');
    store(a);
}

/* ---- results ---- */

void answer_autocommit(struct answer *a, bool is_autocommit)
{
    put_boolean(&a->out, "is_autocommit", is_autocommit);
}

static void put_columns(struct output *o, sqlite3_stmt *stmt)
{
    output_key(o, "cols");
    output_open(o, '[');
    for (int i = 0; i < sqlite3_column_count(stmt); i++) {
        output_open(o, '{');
        put_text(o, "name", sqlite3_column_name(stmt, i));
        put_text(o, "decltype", sqlite3_column_decltype(stmt, i));
        output_close(o, '}');
    }
    output_close(o, ']');
}

void answer_description(struct answer *a, sqlite3_stmt *stmt)
{
    struct output *o = &a->out;

    output_open(o, '{');
    output_key(o, "params");
    output_open(o, '[');
    for (int i = 1; i <= sqlite3_bind_parameter_count(stmt); i++) {
        output_open(o, '{');
        put_text(o, "name", sqlite3_bind_parameter_name(stmt, i));
        output_close(o, '}');
    }
    output_close(o, ']');
    put_columns(o, stmt);
    put_boolean(o, "is_explain", sqlite3_stmt_isexplain(stmt) != 0);
    put_boolean(o, "is_readonly", sqlite3_stmt_readonly(stmt) != 0);
    output_close(o, '}');
}

void answer_begin_rows(struct answer *a, size_t step, sqlite3_stmt *stmt)
{
    if (a->is_cursor) {
        open_step_entry(&a->out, "step_begin", step);
        put_columns(&a->out, stmt);
        close_entry(a);
        return;
    }
    output_open(&a->out, '{');
    put_columns(&a->out, stmt);
    output_key(&a->out, "rows");
    output_open(&a->out, '[');
}

/* Writes a text or a blob in parts, so that a long one needs no more memory than SQLite has for it. */
static bool add_bytes(struct answer *a, sqlite3_stmt *stmt, int column, bool is_blob, struct failure *failure)
{
    const unsigned char *bytes = is_blob ? sqlite3_column_blob(stmt, column) : sqlite3_column_text(stmt, column);
    size_t size = (size_t)sqlite3_column_bytes(stmt, column), done = 0;
    part_fn *add_part = is_blob ? output_base64_part : output_string_part;

    if (bytes == NULL && (!is_blob || size > 0)) {
        return failure_set(failure, "SQLITE_NOMEM", "out of memory");
    }
    output_key(&a->out, is_blob ? "base64" : "value");
    do {
        done = add_part(&a->out, bytes, size, done);
        if (!store_rows(a, failure)) {
            return false;
        }
    } while (done < size);
    return true;
}

static bool add_value(struct answer *a, sqlite3_stmt *stmt, int column, struct failure *failure)
{
    static const char *const names[] = {[SQLITE_INTEGER] = "integer",
        [SQLITE_FLOAT] = "float",
        [SQLITE_TEXT] = "text",
        [SQLITE_BLOB] = "blob",
        [SQLITE_NULL] = "null"};
    int type = sqlite3_column_type(stmt, column);

    open_typed(&a->out, names[type]);
    if (type == SQLITE_INTEGER) {
        put_integer_as_text(&a->out, "value", sqlite3_column_int64(stmt, column));
    } else if (type == SQLITE_FLOAT) {
        output_key(&a->out, "value");
        output_real(&a->out, sqlite3_column_double(stmt, column));
    } else if (type != SQLITE_NULL && !add_bytes(a, stmt, column, type == SQLITE_BLOB, failure)) {
        return false;
    }
    output_close(&a->out, '}');
    return true;
}

bool answer_add_row(struct answer *a, sqlite3_stmt *stmt, struct failure *failure)
{
    int n = sqlite3_column_count(stmt);

    if (a->is_cursor) {
        open_typed(&a->out, "row");
        output_key(&a->out, "row");
    }
    output_open(&a->out, '[');
    for (int i = 0; i < n; i++) {
        if (!add_value(a, stmt, i, failure)) {
            return false;
        }
    }
    output_close(&a->out, ']');
    if (a->is_cursor) {
        close_entry(a);
    }
    return store_rows(a, failure);
}

void answer_end_rows(struct answer *a, int64_t changes, const int64_t *rowid)
{
    if (a->is_cursor) {
        open_typed(&a->out, "step_end");
    } else {
        output_close(&a->out, ']');
    }
    output_key(&a->out, "affected_row_count");
    output_integer(&a->out, changes);
    if (rowid != NULL) {
        put_integer_as_text(&a->out, "last_insert_rowid", *rowid);
    } else {
        put_text(&a->out, "last_insert_rowid", NULL);
    }
    close_entry(a);
    store(a);
}

void answer_no_rows(struct answer *a, size_t step, struct kept_error error)
{
    if (!a->is_cursor) {
        output_literal(&a->out, "null");
    } else if (error.code != NULL) {
        open_step_entry(&a->out, "step_error", step);
        put_error(&a->out, error);
        close_entry(a);
    }
    store(a);
}
