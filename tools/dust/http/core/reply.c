#include "tools/dust/http/core/reply.h"

#include <errno.h>
#include <json-c/json.h>
#include <microhttpd.h>
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tools/dust/http/core/params.h"
#include "tools/dust/http/util/output.h"

#define STREAM_BLOCK ((size_t)64 << 10)
#define STORED_UNCHECKED ((uint64_t)1 << 20)

/* Makes `response` the request's reply, in place of any earlier one. It is NULL if memory has run out. */
static void set(struct http_request *r, unsigned status, const char *type, struct MHD_Response *response)
{
    if (r->response != NULL) {
        MHD_destroy_response(r->response);
    }
    r->status = status;
    r->response = response;
    if (type != NULL) {
        reply_header(r, MHD_HTTP_HEADER_CONTENT_TYPE, type);
    }
    /* A proxy must pass each event on at once, and a load balancer can choose another member only for a new connection. */
    if (r->is_for_events) {
        reply_header(r, MHD_HTTP_HEADER_CACHE_CONTROL, "no-cache, no-store, no-transform");
        reply_header(r, "X-Accel-Buffering", "no");
        reply_header(r, MHD_HTTP_HEADER_CONNECTION, "close");
    }
}

void reply_header(struct http_request *r, const char *name, const char *value)
{
    if (r->response != NULL) {
        MHD_add_response_header(r->response, name, value);
    }
}

void reply_bytes(struct http_request *r, unsigned status, const char *type, const void *data, size_t n)
{
    set(r, status, type, MHD_create_response_from_buffer(n, (void *)data, MHD_RESPMEM_MUST_COPY));
}

void reply_empty(struct http_request *r, unsigned status)
{
    reply_bytes(r, status, NULL, "", 0);
}

/* No empty line follows. By the standard, one would clear the client's last id if this connection has sent none. */
size_t reply_format_retry(const char *why, char out[RETRY_TEXT_MAX])
{
    int n = (int)strcspn(why, "\r\n");

    return (size_t)snprintf(out, RETRY_TEXT_MAX, ": %.*s\n" RETRY_LINE, n < HTTP_ERROR_MAX ? n : HTTP_ERROR_MAX, why);
}

static bool is_from_event_source(const struct http_request *r)
{
    const char *accept = r->is_for_events ? request_header(r, MHD_HTTP_HEADER_ACCEPT) : NULL;

    return accept != NULL && strcasestr(accept, TYPE_EVENTS) != NULL;
}

void reply_coded_error(struct http_request *r, unsigned status, const char *code, const char *message)
{
    struct output out = {0};

    output_error(&out, code, message);
    reply_bytes(r, status, TYPE_LIBSQL, out.buffer, out.failed ? 0 : out.size);
    output_free(&out);
}

static const char *code_of_status(unsigned status)
{
    switch (status) {
    case MHD_HTTP_UNAUTHORIZED:
    case MHD_HTTP_FORBIDDEN:
        return "UNAUTHORIZED";
    case MHD_HTTP_NOT_FOUND:
        return "NOT_FOUND";
    case MHD_HTTP_CONTENT_TOO_LARGE:
        return "LIMIT_EXCEEDED";
    case MHD_HTTP_SERVICE_UNAVAILABLE:
        return "UNAVAILABLE";
    default:
        return status < MHD_HTTP_INTERNAL_SERVER_ERROR ? "BAD_REQUEST" : "SERVER_ERROR";
    }
}

/* Replies with an error status and a formatted line of text. */
void reply_error(struct http_request *r, unsigned status, const char *format, ...)
{
    char text[2 * HTTP_ERROR_MAX];
    va_list ap;
    size_t n;

    va_start(ap, format);
    vsnprintf(text, sizeof text, format, ap);
    va_end(ap);
    if (r->is_stranger && status >= MHD_HTTP_INTERNAL_SERVER_ERROR) {
        snprintf(text, sizeof text, CAUSE_WITHHELD);
    }

    /* An EventSource gives up for good at a 503, so it gets a 200 that tells it to retry. */
    if (status == MHD_HTTP_SERVICE_UNAVAILABLE && is_from_event_source(r)) {
        char retry[RETRY_TEXT_MAX];

        reply_bytes(r, MHD_HTTP_OK, TYPE_EVENTS, retry, reply_format_retry(text, retry));
        return;
    }
    if (r->is_for_libsql) {
        reply_coded_error(r, status, code_of_status(status), text);
        return;
    }
    n = strlen(text);
    text[n] = '\n';
    reply_bytes(r, status, TYPE_TEXT, text, n + 1);
}

/* Appends JSON text with each tab replaced by four spaces. json-c indents by two spaces or by a tab, and rqlite by four
 * spaces. Tabs inside strings are escaped. */
static void add_indented(struct spool *out, const char *text)
{
    while (*text != '\0') {
        size_t n = strcspn(text, "\t");

        spool_add(out, text, n);
        for (text += n; *text == '\t'; text++) {
            spool_add(out, "    ", 4);
        }
    }
}

void reply_json(struct http_request *r, unsigned status, struct json_object *value)
{
    int pretty = JSON_C_TO_STRING_PRETTY | JSON_C_TO_STRING_PRETTY_TAB | JSON_C_TO_STRING_SPACED;
    const char *text =
        json_object_to_json_string_ext(value, JSON_C_TO_STRING_NOSLASHESCAPE | (param_flag(r, "pretty") ? pretty : 0));
    struct spool out;

    spool_init(&out, r->server->dir);
    if (text != NULL) {
        add_indented(&out, text);
    } else {
        out.error = ENOMEM;
    }
    json_object_put(value);
    reply_spool(r, status, TYPE_JSON, &out);
}

void reply_spool(struct http_request *r, unsigned status, const char *type, struct spool *spool)
{
    if (spool->error == 0 && spool->fd < 0) {
        reply_bytes(r, status, type, spool_bytes(spool), spool->size);
    } else if (spool_file(spool) >= 0) {
        set(r, status, type, MHD_create_response_from_fd64(spool->size, spool->fd));

        /* The response closes the descriptor, so the spool must not. */
        spool->fd = r->response != NULL ? -1 : spool->fd;
    } else {
        reply_error(r, MHD_HTTP_INTERNAL_SERVER_ERROR,
            "cannot store the response: %s. Check the memory, and the free space in the member's state directory",
            strerror(spool->error));
    }
    spool_free(spool);
}

static ssize_t read_stream(void *ctx, uint64_t position, char *out, size_t max)
{
    const struct stream *s = ctx;
    ssize_t n = s->read(s->ctx, out, max);

    (void)position;
    return n > 0 ? n : n == STREAM_END ? MHD_CONTENT_READER_END_OF_STREAM : MHD_CONTENT_READER_END_WITH_ERROR;
}

static void end_stream(void *ctx)
{
    struct stream *s = ctx;

    s->done(s->ctx);
    free(s);
}

/* Returns why a body cannot be stored any further, or NULL. It must not fill the disk that the member's log is on. */
static const char *reason_to_stop(const struct http_request *r, const struct spool *body)
{
    struct pollfd client = {.fd = r->socket, .events = POLLRDHUP};

    if (body->size < STORED_UNCHECKED) {
        return NULL;
    }
    if (atomic_load(&r->server->stopping) || poll(&client, 1, 0) > 0) {
        return "the server is stopping, or the client has gone";
    }
    if (spool_crowds_disk(body)) {
        return "it would take more than half of the free space in the member's state directory";
    }
    return NULL;
}

/* Stores the whole body, so that it can be sent with its length. */
static void reply_stored(struct http_request *r, unsigned status, const char *type, struct stream stream)
{
    const char *problem = NULL;
    char block[STREAM_BLOCK / 4];
    struct spool body;
    ssize_t n;

    spool_init(&body, r->server->dir);
    while (problem == NULL && body.error == 0 && (n = stream.read(stream.ctx, block, sizeof block)) != STREAM_END) {
        if (n == STREAM_FAILED) {
            problem = "its data cannot be read. The server's log may say why";
        } else {
            spool_add(&body, block, (size_t)n);
            problem = reason_to_stop(r, &body);
        }
    }
    stream.done(stream.ctx);
    if (problem == NULL) {
        reply_spool(r, status, type, &body);
        return;
    }
    spool_free(&body);
    reply_error(r, MHD_HTTP_INTERNAL_SERVER_ERROR,
        "cannot store the response, as HTTP/1.0 requires: %s. In HTTP/1.1 it is streamed; nginx needs "
        "`proxy_http_version 1.1` for that",
        problem);
}

void reply_sized_stream(struct http_request *r, unsigned status, const char *type, struct stream stream, uint64_t size)
{
    struct stream *copy = malloc(sizeof *copy);
    struct MHD_Response *response = NULL;

    if (copy != NULL) {
        *copy = stream;
        response = MHD_create_response_from_callback(size, STREAM_BLOCK, read_stream, copy, end_stream);
    }
    if (response == NULL) {
        stream.done(stream.ctx);
        free(copy);
    }
    set(r, status, type, response);
}

void reply_stream(struct http_request *r, unsigned status, const char *type, struct stream stream)
{
    if (r->is_http_1_0 && !r->is_for_events) {
        reply_stored(r, status, type, stream);
    } else {
        reply_sized_stream(r, status, type, stream, MHD_SIZE_UNKNOWN);
    }
}
