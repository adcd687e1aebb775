/* A stream runs on its connection's thread. It reads from the feed only when the client has taken what was read before, so a
 * stalled client holds one batch in memory, and no lock.
 *
 *   between events ◀──▶ inside an event
 *         │                    │
 *         ▼                    ▼
 *   ended, with the reason     broken: the connection is closed without the end of the body
 *
 * Invariants
 *   - An id is sent only after everything up to that cursor. So an event's id follows its data.
 *   - Every id comes with data, because some clients keep no other.
 *   - The empty line that makes a client dispatch an event is sent only after the whole event.
 *   - Nothing is sent that was read after the user had lost the permission.
 *
 * Failure cases
 *   - The server stops, the feed is in trouble, or the member has no majority: the stream ends with a comment and `retry`.
 *   - The cursor has become too old, the feed has stopped for good, or the user has lost the permission: it ends with an event
 *     named "error". The next request is refused with the status for that.
 *   - The client has gone: a heartbeat fails. If its machine has gone, the kernel gives up after --http-idle-timeout.
 *   - The client reads nothing: libmicrohttpd closes the connection after --http-idle-timeout, and at a stop. */
#include "tools/dust/http/changes/event_stream.h"

#include <microhttpd.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/identity/member.h"
#include "raft/identity/root.h"
#include "tools/dust/changes/feed/filter_check.h"
#include "tools/dust/changes/format/change_json.h"
#include "tools/dust/http/core/reply.h"
#include "tools/dust/http/core/users.h"
#include "vfs/util/clock.h"
#include "vfs/util/wall_clock.h"

#define STREAMS_MAX 128u
#define HEARTBEAT_MS 3000u
#define IDLE_LEAST_MS 1000u /* libmicrohttpd counts in seconds */
#define LOOK_MS 100u        /* nothing signals a stop, a reload of the users, or that the client has gone */
#define BATCH_SIZE ((size_t)64 << 10)

struct event_stream {
    struct server *server;
    struct feed_reader *reader;
    char *authorization; /* the request's header, or NULL */
    char *database;      /* for cursor events: the requested database, or else the first */
    uint64_t member;     /* for cursor events: this member's id */
    int socket;
    bool has_closed; /* the client has closed its sending side. It may still be reading */

    struct buffer text;
    size_t sent;           /* <= text.len */
    bool is_inside_event;  /* at the end of `text` */
    uint64_t heartbeat_ms; /* when the next one is due */
    ssize_t end;           /* 0, or what follows `text`: STREAM_END or STREAM_FAILED */
};

static void put_bytes(struct event_stream *s, const char *text, size_t len)
{
    if (s->end == 0 && len != 0 && !buffer_append(&s->text, text, len)) {
        s->end = STREAM_FAILED;
    }
}

static void put(struct event_stream *s, const char *text)
{
    put_bytes(s, text, strlen(text));
}

static void put_string(struct event_stream *s, const char *text)
{
    if (s->end == 0 && !json_append_string(&s->text, text)) {
        s->end = STREAM_FAILED;
    }
}

static void put_time(struct event_stream *s, uint64_t time_us)
{
    if (s->end == 0 && !json_append_time(&s->text, time_us)) {
        s->end = STREAM_FAILED;
    }
}

/* Three heartbeats fit into the idle timeout, which would otherwise close a quiet stream. */
static uint64_t heartbeat_interval_ms(const struct http_options *o)
{
    uint64_t ms = (o->idle_ms > IDLE_LEAST_MS ? o->idle_ms : IDLE_LEAST_MS) / 3;

    return ms < HEARTBEAT_MS ? ms : HEARTBEAT_MS;
}

/* Ends an event with the reader's cursor as its id, and postpones the next heartbeat. */
static void put_id(struct event_stream *s)
{
    const struct feed_cursor cursor = feed_reader_cursor(s->reader);
    char text[FEED_CURSOR_SIZE];

    feed_cursor_format(&cursor, text);
    put(s, "id: ");
    put(s, text);
    put(s, "\n\n");
    s->heartbeat_ms = clock_ms() + heartbeat_interval_ms(&s->server->options);
}

/* Writes an event that only moves the client's cursor, and is also the heartbeat. `onmessage` does not get it, because
 * it has a name. A client that ignores names finds a transaction without changes, so it needs every field of one.
 * `warning` may be NULL. */
static void put_cursor(struct event_stream *s, const char *warning)
{
    const struct feed_cursor cursor = feed_reader_cursor(s->reader);
    char text[FEED_CURSOR_SIZE], head[64];

    feed_cursor_format(&cursor, text);
    snprintf(head, sizeof head, "event: cursor\ndata: {\"index\":%llu,\"time\":", (unsigned long long)cursor.index);
    put(s, head);
    put_time(s, wall_clock_us());
    snprintf(head, sizeof head, ",\"member\":%llu,\"database\":", (unsigned long long)s->member);
    put(s, head);
    put_string(s, s->database);
    if (warning != NULL) {
        put(s, ",\"warning\":");
        put_string(s, warning);
    }
    put(s, ",\"schema\":[],\"changes\":[],\"cursor\":\"");
    put(s, text);
    put(s, cursor.part != 0 ? "\",\"more\":true}\n" : "\",\"more\":false}\n");
    put_id(s);
}

static void put_warning(void *stream, const char *text)
{
    put_cursor(stream, text);
}

static void put_piece(struct event_stream *s, const struct feed_piece *piece)
{
    put(s, piece->is_first ? "data: " : "");
    put_bytes(s, piece->text, piece->len);
    s->is_inside_event = !piece->is_last;
    if (piece->is_last) {
        put(s, "\n");
        put_id(s);
    }
}

/* Appends the feed's next events to the text. Returns DUST_OK if the batch is full, and otherwise why it is not. */
static int read_batch(struct event_stream *s, struct err *e)
{
    struct feed_piece piece;
    int rv = DUST_OK;

    while (s->end == 0 && s->text.len < BATCH_SIZE && (rv = feed_reader_next(s->reader, &piece, e)) == DUST_OK) {
        put_piece(s, &piece);
    }
    return rv;
}

/* Returns the HTTP status for an error of the feed. A feed of this process that does not run is about to start, or is
 * stopping with its member. */
static unsigned status_of(const struct server *server, struct err *e)
{
    if (e->code == DUST_NOTFOUND && server->options.has_feed) {
        err_set(e, DUST_AGAIN, "the change feed is starting or stopping. Retry later, or use another member");
    }
    return e->code == DUST_STALE || e->code == DUST_MISUSE ? MHD_HTTP_GONE
           : e->code == DUST_NOTFOUND                      ? MHD_HTTP_NOT_FOUND
                                                           : MHD_HTTP_SERVICE_UNAVAILABLE;
}

/* Ends the stream, and tells the client why if it can. `status` is what a new request would get. */
static void finish(struct event_stream *s, unsigned status, const char *why)
{
    char retry[RETRY_TEXT_MAX];

    if (s->is_inside_event) {
        /* Anything that followed half an event would become part of it. */
        s->end = STREAM_FAILED;
    } else if (status == MHD_HTTP_SERVICE_UNAVAILABLE) {
        put_cursor(s, NULL);
        put_bytes(s, retry, reply_format_retry(why, retry));
    } else {
        put(s, "event: error\ndata: {\"error\":");
        put_string(s, why);
        put(s, "}\n\n");
    }
    if (s->end == 0) {
        s->end = STREAM_END;
    }
}

static bool is_permitted(const struct event_stream *s)
{
    return s->server->users == NULL || (users_log_in(s->server->users, s->authorization).permissions & MAY_QUERY) != 0;
}

/* Notices a client that has gone. If it has only closed its side, a heartbeat becomes due, because only sending
 * something tells whether it has gone. */
static void look_at_client(struct event_stream *s)
{
    struct pollfd client = {.fd = s->socket, .events = s->has_closed ? 0 : POLLRDHUP};

    if (poll(&client, 1, 0) != 1) {
        return;
    }
    if ((client.revents & (POLLERR | POLLHUP)) != 0) {
        s->end = STREAM_FAILED;
    }
    s->has_closed = true;
    s->heartbeat_ms = 0;
}

/* Fills `text`, ends the stream, or waits for a moment. */
static void advance(struct event_stream *s)
{
    bool was_inside_event = s->is_inside_event;
    struct err e;
    int rv;

    s->text.len = s->sent = 0;
    rv = read_batch(s, &e);

    /* The permission is checked after the read, and the batch dropped, so nothing is sent that was read without it. */
    if (!is_permitted(s)) {
        s->text.len = 0;
        s->is_inside_event = was_inside_event;
        finish(s, MHD_HTTP_UNAUTHORIZED, "this user no longer has the permission \"query\". Check the users file");
    } else if (atomic_load(&s->server->stopping)) {
        finish(s, MHD_HTTP_SERVICE_UNAVAILABLE, "the member is stopping");
    } else if (rv != DUST_OK && rv != DUST_AGAIN) {
        finish(s, status_of(s->server, &e), e.text);
    } else if (s->text.len == 0 && !s->is_inside_event && clock_ms() >= s->heartbeat_ms) {
        put_cursor(s, NULL);
    } else if (s->text.len == 0) {
        look_at_client(s);
        feed_reader_wait(s->reader, LOOK_MS);
    }
}

static ssize_t stream_read(void *ctx, char *out, size_t max)
{
    struct event_stream *s = ctx;
    size_t n;

    while (s->sent == s->text.len && s->end == 0) {
        advance(s);
    }
    n = s->text.len - s->sent < max ? s->text.len - s->sent : max;
    if (n == 0) {
        return s->end;
    }
    memcpy(out, s->text.data + s->sent, n);
    s->sent += n;
    return (ssize_t)n;
}

static void stream_free(void *ctx)
{
    struct event_stream *s = ctx;

    feed_reader_close(s->reader);
    buffer_free(&s->text);
    free(s->authorization);
    free(s->database);
    atomic_fetch_sub(&s->server->stats.change_streams, 1);
    free(s);
}

/* Counts a new stream, or replies and returns false if there are too many. Half of the connections stay free for other
 * requests. */
static bool take_place(struct http_request *r)
{
    struct server *server = r->server;
    uint64_t half = (server->options.max_connections + 1) / 2, most = half < STREAMS_MAX ? half : STREAMS_MAX;
    uint64_t n = atomic_load(&server->stats.change_streams);

    while (n < most && !atomic_compare_exchange_weak(&server->stats.change_streams, &n, n + 1)) {
    }
    if (n >= most) {
        reply_error(r, MHD_HTTP_SERVICE_UNAVAILABLE,
            "too many streams of changes: the limit is %llu. Close one, or use another member",
            (unsigned long long)most);
    }
    return n < most;
}

static int load_cursor_fields(struct event_stream *s, const struct feed_query *q, struct err *e)
{
    bool is_named = q->database != NULL && q->database[0] != '\0';
    struct member member;
    struct root root;

    if (member_load(s->server->dir, &member, e) != DUST_OK || root_load(q->path, &root, e) != DUST_OK) {
        return e->code;
    }
    s->member = member.id;
    s->database = strdup(is_named ? q->database : root.first);
    return s->database != NULL ? DUST_OK : out_of_memory(e);
}

/* Opens the reader, and writes the beginning of the stream. The first batch is read here, so that a stream that would
 * end at once gets a status instead. */
static int stream_open(struct event_stream *s, const struct http_request *r, const struct feed_query *q, struct err *e)
{
    const char *authorization = request_header(r, MHD_HTTP_HEADER_AUTHORIZATION);
    size_t head;
    int rv;

    if (authorization != NULL && (s->authorization = strdup(authorization)) == NULL) {
        return out_of_memory(e);
    }
    rv = feed_reader_open(q, &s->reader, e);
    if (rv != DUST_OK) {
        return rv;
    }
    rv = load_cursor_fields(s, q, e);
    if (rv != DUST_OK) {
        return rv;
    }
    put(s, RETRY_LINE);
    head = s->text.len;

    /* Each warning is a cursor event. Without any, a plain one gives the client its first id. */
    filter_check(q, FILTER_SEARCH_BRIEF_MS, put_warning, s);
    if (s->text.len == head) {
        put_cursor(s, NULL);
    }
    head = s->text.len;
    rv = read_batch(s, e);
    return rv == DUST_AGAIN || s->text.len > head ? DUST_OK : rv;
}

/* Opens a reader of the feed, and replies with a stream of server-sent events from it. */
void event_stream_reply(struct http_request *r, const struct feed_query *q)
{
    uint64_t idle_ms = r->server->options.idle_ms;
    int timeout_ms = idle_ms < INT_MAX ? (int)idle_ms : INT_MAX;
    struct event_stream *s = calloc(1, sizeof *s);
    struct err e;

    if (s == NULL) {
        reply_error(r, MHD_HTTP_SERVICE_UNAVAILABLE, "out of memory");
        return;
    }
    if (!take_place(r)) {
        free(s);
        return;
    }
    s->server = r->server;
    s->socket = r->socket;
    if (stream_open(s, r, q, &e) != DUST_OK) {
        stream_free(s);
        reply_error(r, status_of(r->server, &e), "%s", e.text);
        return;
    }

    /* Have the kernel close the connection if the client's machine stops acknowledging the heartbeats. */
    setsockopt(r->socket, IPPROTO_TCP, TCP_USER_TIMEOUT, &timeout_ms, sizeof timeout_ms);
    reply_stream(r, MHD_HTTP_OK, TYPE_EVENTS, (struct stream){stream_read, stream_free, s});
}
