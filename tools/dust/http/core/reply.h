/* reply - the ways to answer a request. Nothing is sent until the handler has returned. If memory runs out, the
 * connection is closed instead. */
#ifndef DUST_TOOLS_HTTP_REPLY_H
#define DUST_TOOLS_HTTP_REPLY_H

#include <sys/types.h>

#include "tools/dust/http/core/request.h"

/* For a stranger (request.h), in place of an error that could name a file or a database. */
#define CAUSE_WITHHELD "the member cannot answer. `dust status` shows why"

#define TYPE_JSON "application/json; charset=utf-8"
#define TYPE_LIBSQL "application/json" /* libSQL's clients read an error only if its type is exactly this */
#define TYPE_TEXT "text/plain; charset=utf-8"
#define TYPE_EVENTS "text/event-stream"

#define RETRY_LINE "retry: 1000\n" /* an EventSource reconnects after so many ms */
#define RETRY_TEXT_MAX (HTTP_ERROR_MAX + 32)

struct json_object;

void reply_empty(struct http_request *r, unsigned status);

/* Plain text: the message and a newline. An EventSource would give up for good at a 503, so on a route for events it gets
 * 200 and the text of reply_format_retry instead. libSQL's clients get it as JSON, with a code for the status. */
void reply_error(struct http_request *r, unsigned status, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* An error for libSQL's clients, with a code of its own. */
void reply_coded_error(struct http_request *r, unsigned status, const char *code, const char *message);

/* The end of a stream of events that the client should open again. Returns its length. */
size_t reply_format_retry(const char *why, char out[RETRY_TEXT_MAX]);

/* The bytes are copied. */
void reply_bytes(struct http_request *r, unsigned status, const char *type, const void *data, size_t n);

/* Takes over the reference. It obeys the parameter `pretty`. */
void reply_json(struct http_request *r, unsigned status, struct json_object *value);

/* Sends the spool's bytes and frees it. If the spool has failed, the reply is an error that says why. */
void reply_spool(struct http_request *r, unsigned status, const char *type, struct spool *spool);

/* A body that is produced as fast as the client takes it. The client can always tell whether it is whole, from its length
 * or its last chunk. HTTP/1.0 has no chunks, so there a body of unknown length is stored first. Events have no end, and are not.
 *
 * `read` runs on the connection's thread. It returns the number of bytes, from 1 to `max`, or one of the two values
 * below. `done` is called exactly once, also if the client goes away or the reply cannot be made. Neither may use the
 * request, which can be gone by then. */
#define STREAM_END (-1)
#define STREAM_FAILED (-2) /* the connection is closed, so that the client sees an incomplete body */
struct stream {
    ssize_t (*read)(void *ctx, char *out, size_t max);
    void (*done)(void *ctx);
    void *ctx;
};
void reply_stream(struct http_request *r, unsigned status, const char *type, struct stream stream);

/* The same for a body of exactly `size` bytes. */
void reply_sized_stream(struct http_request *r, unsigned status, const char *type, struct stream stream, uint64_t size);

/* Adds a header to the reply that was just made. */
void reply_header(struct http_request *r, const char *name, const char *value);

#endif
