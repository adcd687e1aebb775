/* dust's HTTP API: the target is the HOST:PORT of `dust serve --http`.
 *
 * It is the same kind of client as etcd.c: one blocking connection for each thread, kept alive, with one request at a
 * time. A library, http-parser, reads the responses. A connection that is lost stays lost.
 *
 * An insert has one row, whose name is the unique number in job.size digits, so that lost and repeated rows can be told
 * apart afterwards. Reads have the level `linearizable` or `none`. */
#include <http_parser.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tools/dev/benchmark/driver.h"
#include "tools/dev/benchmark/wire.h"

#define TEXT_MAX 512 /* bytes in a row */
#define BODY_MAX 1024
#define MESSAGE_MAX 4096

struct conn {
    const struct job *job;
    const char *target;
    int fd;
    http_parser parser;
    bool complete;
    char body[BODY_MAX]; /* the start of the response's body, and a zero */
    size_t body_len;
    char why[WHY_MAX];
};

static int on_body(http_parser *parser, const char *at, size_t len)
{
    struct conn *c = parser->data;
    size_t room = sizeof c->body - 1 - c->body_len;
    size_t kept = len < room ? len : room;

    memcpy(c->body + c->body_len, at, kept);
    c->body_len += kept;
    return 0;
}

static int on_message_complete(http_parser *parser)
{
    struct conn *c = parser->data;

    c->complete = true;
    return 0;
}

static bool read_response(struct conn *c)
{
    static const http_parser_settings settings = {.on_body = on_body, .on_message_complete = on_message_complete};
    char data[MESSAGE_MAX];

    c->complete = false;
    c->body_len = 0;
    while (!c->complete) {
        ssize_t len = receive(c->fd, data, sizeof data, c->why);

        if (len < 0) {
            return false;
        }
        if (http_parser_execute(&c->parser, &settings, data, (size_t)len) != (size_t)len) {
            snprintf(c->why, sizeof c->why, "bad response: %s", http_errno_description(HTTP_PARSER_ERRNO(&c->parser)));
            return false;
        }
    }
    c->body[c->body_len] = '\0';
    return true;
}

/* Succeeds if the response has the status 200, the text `expected` and no error. */
static bool post(struct conn *c, const char *path, const char *body, const char *expected)
{
    char request[MESSAGE_MAX];
    int len = snprintf(request, sizeof request,
        "POST %s HTTP/1.1\r\nHost: %.256s\r\nContent-Type: application/json\r\nContent-Length: %zu\r\n\r\n%s", path,
        c->target, strlen(body), body);

    if (!send_all(c->fd, request, (size_t)len, c->why) || !read_response(c)) {
        return false;
    }
    if (c->parser.status_code != 200 || strstr(c->body, expected) == NULL || strstr(c->body, "\"error\"") != NULL) {
        snprintf(c->why, sizeof c->why, "status %u: %.180s", (unsigned)c->parser.status_code, c->body);
        return false;
    }
    return true;
}

static void close_conn(void *conn)
{
    struct conn *c = conn;

    if (c->fd >= 0) {
        close(c->fd);
    }
    free(c);
}

static void *open_conn(const char *target, const struct job *job, char *why)
{
    struct conn *c;

    if (job->rows != 1 || job->size > TEXT_MAX || (job->work != WORK_INSERT && job->work != WORK_READ)) {
        snprintf(why, WHY_MAX, "the HTTP client only inserts and reads single rows of up to %d bytes", TEXT_MAX);
        return NULL;
    }
    c = calloc(1, sizeof *c);
    if (c == NULL) {
        snprintf(why, WHY_MAX, "out of memory");
        return NULL;
    }
    c->job = job;
    c->target = target;
    http_parser_init(&c->parser, HTTP_RESPONSE);
    c->parser.data = c;
    c->fd = dial(target, c->why);
    /* A first request, so that the server has accepted the connection before the clock starts. */
    if (c->fd < 0 || !post(c, "/db/query?level=none", "[\"SELECT 1\"]", "[[1]]")) {
        snprintf(why, WHY_MAX, "%s", c->why);
        close_conn(c);
        return NULL;
    }
    return c;
}

static bool insert(void *conn, uint64_t unique)
{
    struct conn *c = conn;
    char body[BODY_MAX];

    snprintf(body, sizeof body, "[[\"INSERT INTO foo(name) VALUES(?)\",\"%0*" PRIu64 "\"]]", (int)c->job->size, unique);
    return post(c, "/db/execute", body, "\"rows_affected\":1");
}

static bool read_one(void *conn, uint64_t key)
{
    struct conn *c = conn;
    char body[BODY_MAX];

    snprintf(body, sizeof body, "[[\"SELECT name FROM p WHERE id = ?\",%" PRIu64 "]]", key);
    return post(c, c->job->linearizable ? "/db/query?level=linearizable" : "/db/query?level=none", body, "\"values\"");
}

static const char *last_error(void *conn)
{
    const struct conn *c = conn;

    return c->why;
}

const struct driver driver = {
    .open = open_conn,
    .insert = insert,
    .read = read_one,
    .error = last_error,
    .close = close_conn,
};
