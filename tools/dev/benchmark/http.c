/* dust's HTTP API: the target is the HOST:PORT of `dust serve --http`.
 *
 * It has one blocking connection for each thread, kept alive, with one request at a
 * time. The responses are short, so the server gives their length. A connection that is lost stays lost.
 *
 * An insert has one row, whose name is the unique number in TEXT_BYTES digits, so that lost and repeated rows can be
 * told apart afterwards. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tools/dev/benchmark/http.h"
#include "tools/dev/benchmark/wire.h"

#define BODY_MAX 1024

/* Returns the body, or NULL. */
static const char *read_response(struct conn *c)
{
    static const char header[] = "\r\nContent-Length:";
    size_t len = 0;

    while (len < sizeof c->response - 1) {
        ssize_t got = receive(c->fd, c->response + len, sizeof c->response - 1 - len, c->why);
        const char *blank_line, *length;

        if (got < 0) {
            return NULL;
        }
        len += (size_t)got;
        c->response[len] = '\0';
        blank_line = strstr(c->response, "\r\n\r\n");
        length = strstr(c->response, header);
        if (blank_line != NULL && length == NULL) {
            break;
        }
        if (blank_line != NULL && strlen(blank_line + 4) >= strtoul(length + strlen(header), NULL, 10)) {
            return blank_line + 4;
        }
    }
    snprintf(c->why, sizeof c->why, "the response is too long, or has no Content-Length");
    return NULL;
}

/* Succeeds if the response has the status 200, the text `expected` and no error. */
static bool post(struct conn *c, const char *path, const char *body, const char *expected)
{
    char request[MESSAGE_MAX];
    const char *answer;
    int len = snprintf(request, sizeof request,
        "POST %s HTTP/1.1\r\nHost: %.256s\r\nContent-Type: application/json\r\nContent-Length: %zu\r\n\r\n%s", path,
        c->target, strlen(body), body);

    answer = send_all(c->fd, request, (size_t)len, c->why) ? read_response(c) : NULL;
    if (answer == NULL) {
        return false;
    }
    if (strncmp(c->response, "HTTP/1.1 200", 12) != 0 || strstr(answer, expected) == NULL ||
        strstr(answer, "\"error\"") != NULL) {
        snprintf(c->why, sizeof c->why, "%.12s: %.180s", c->response, answer);
        return false;
    }
    return true;
}

bool conn_open(struct conn *c, const char *target)
{
    c->target = target;
    c->fd = dial(target, c->why);
    /* A first request, so that the server has accepted the connection before the clock starts. */
    return c->fd >= 0 && post(c, "/db/query?level=none", "[\"SELECT 1\"]", "[[1]]");
}

bool conn_insert(struct conn *c, uint64_t unique)
{
    char body[BODY_MAX];

    snprintf(body, sizeof body, "[[\"INSERT INTO foo(name) VALUES(?)\",\"%0*" PRIu64 "\"]]", TEXT_BYTES, unique);
    return post(c, "/db/execute", body, "\"rows_affected\":1");
}

bool conn_read(struct conn *c, uint64_t key)
{
    char body[BODY_MAX];

    snprintf(body, sizeof body, "[[\"SELECT name FROM p WHERE id = ?\",%" PRIu64 "]]", key);
    return post(c, "/db/query?level=linearizable", body, "\"values\"");
}
