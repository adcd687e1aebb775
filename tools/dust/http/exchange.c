#include "tools/dust/http/exchange.h"

#include <assert.h>
#include <errno.h>
#include <gnutls/gnutls.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "tools/dust/http/core/access.h"
#include "tools/dust/http/core/client.h"
#include "tools/dust/http/core/reply.h"
#include "tools/dust/http/routes.h"
#include "vfs/util/clock.h"

#define DISCARD_MS 5000u
#define DISCARD_SILENCE_MS 1000
#define EXCESS_IDLE_S 2u /* how long a connection over the limit may take to send the request that is refused */

struct exchange {
    struct http_request request;
    const struct route *route;
    bool has_headers;
    bool unread_body;
};

static int socket_of(struct MHD_Connection *connection)
{
    return MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
}

/* A connection over the limit gets no client and is not counted, and take_headers refuses its request. */
static struct client *accept_client(struct server *s, struct MHD_Connection *connection)
{
    const struct sockaddr *address =
        MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CLIENT_ADDRESS)->client_addr;
    bool has_room = atomic_load(&s->stats.connections) < s->options.max_connections;
    struct client *client = has_room ? client_new(s, socket_of(connection), address) : NULL;

    if (client != NULL) {
        atomic_fetch_add(&s->stats.connections, 1);
    } else {
        atomic_fetch_add(&s->stats.connections_refused, 1);
        MHD_set_connection_option(connection, MHD_CONNECTION_OPTION_TIMEOUT, EXCESS_IDLE_S);
    }
    return client;
}

void exchange_connection(
    void *server, struct MHD_Connection *connection, void **client, enum MHD_ConnectionNotificationCode event)
{
    struct server *s = server;

    if (event == MHD_CONNECTION_NOTIFY_STARTED) {
        *client = accept_client(s, connection);
    } else if (*client != NULL) {
        client_free(*client);
        *client = NULL;
        atomic_fetch_sub(&s->stats.connections, 1);
    }
}

/* Returns the path and the query of a request's target. A client may put the whole URL in the request line. */
static const char *without_host(const char *target)
{
    size_t scheme = strncasecmp(target, "http://", 7) == 0 ? 7 : strncasecmp(target, "https://", 8) == 0 ? 8 : 0;
    const char *path = scheme != 0 ? strchr(target + scheme, '/') : target;

    return path != NULL ? path : "/";
}

/* Creates the state of a request when its first line has arrived. */
void *exchange_begin(void *server, const char *target, struct MHD_Connection *connection)
{
    struct exchange *x = calloc(1, sizeof *x);
    char *copy = strdup(without_host(target != NULL ? target : ""));
    struct server *s = server;

    if (x == NULL || copy == NULL) {
        free(x);
        free(copy);
        return NULL;
    }
    x->request = (struct http_request){.server = s, .connection = connection, .target = copy, .started_us = clock_us()};
    x->request.served = &s->first;
    x->request.socket = socket_of(connection);
    x->request.client = MHD_get_connection_info(connection, MHD_CONNECTION_INFO_SOCKET_CONTEXT)->socket_context;
    spool_init(&x->request.body, s->dir);
    return x;
}

/* Adds the headers that every reply has, and queues it. Without a response, the connection is closed. */
static enum MHD_Result send_reply(struct http_request *r)
{
    if (r->response == NULL) {
        return MHD_NO;
    }
    reply_header(r, "X-Rqlite-Version", RQLITE_VERSION);
    reply_header(r, "X-Content-Type-Options", "nosniff");
    if (r->status < MHD_HTTP_MULTIPLE_CHOICES && atomic_load(&r->server->attached) && !server_is_probe(r->server)) {
        reply_header(r, "X-Rqlite-Served-By", r->server->url);
    }
    access_add_headers(r);
    return MHD_queue_response(r->connection, r->status, r->response);
}

static void describe_limit(const struct exchange *x, char text[HTTP_ERROR_MAX])
{
    const char *flag;
    uint64_t limit = route_body_limit(x->route, &x->request.server->options, &flag);

    snprintf(text, HTTP_ERROR_MAX,
        "the request body is larger than the limit of %llu bytes. Send less at a time, or start the server with a "
        "larger %s",
        (unsigned long long)limit, flag);
}

static bool is_too_large(const struct exchange *x, uint64_t size)
{
    const char *flag;

    return size > route_body_limit(x->route, &x->request.server->options, &flag);
}

/* Admits or refuses a request by its headers, before any of its body is stored. */
static enum MHD_Result take_headers(struct exchange *x)
{
    struct http_request *r = &x->request;
    const char *length = request_header(r, MHD_HTTP_HEADER_CONTENT_LENGTH);
    uint64_t size = length != NULL ? strtoull(length, NULL, 10) : 0;
    char text[HTTP_ERROR_MAX];

    r->is_for_events = routes_is_for_events(r);
    if (r->client == NULL) {
        reply_error(r, MHD_HTTP_SERVICE_UNAVAILABLE,
            "too many connections: the limit is %llu. Close idle ones, or start the server with a larger "
            "--http-max-connections",
            (unsigned long long)r->server->options.max_connections);
        reply_header(r, MHD_HTTP_HEADER_CONNECTION, "close");
    } else {
        x->route = routes_admit(r);
    }
    if (r->status == 0 && is_too_large(x, size)) {
        describe_limit(x, text);
        reply_error(r, MHD_HTTP_CONTENT_TOO_LARGE, "%s", text);
    }
    /* An answer at this point closes the connection, so a request without a body gets its answer in the next call. */
    x->unread_body = r->status != 0 && (size != 0 || request_header(r, MHD_HTTP_HEADER_TRANSFER_ENCODING) != NULL);
    return x->unread_body ? send_reply(r) : MHD_YES;
}

/* Refuses a request whose body is still arriving, and has its connection closed. libmicrohttpd takes no response in the
 * middle of a body, so this one is written to the connection directly. */
static enum MHD_Result refuse_in_body(struct exchange *x, unsigned status, const char *text)
{
    const union MHD_ConnectionInfo *tls =
        MHD_get_connection_info(x->request.connection, MHD_CONNECTION_INFO_GNUTLS_SESSION);
    char response[2 * HTTP_ERROR_MAX];
    int n = snprintf(response, sizeof response,
        "HTTP/1.1 %u %s\r\nConnection: close\r\nContent-Type: " TYPE_TEXT "\r\nX-Rqlite-Version: " RQLITE_VERSION
        "\r\nContent-Length: %zu\r\n\r\n%s\n",
        status, MHD_get_reason_phrase_for(status), strlen(text) + 1, text);

    if (tls != NULL && tls->tls_session != NULL) {
        gnutls_record_send(tls->tls_session, response, (size_t)n);
    } else {
        send(x->request.socket, response, (size_t)n, MSG_NOSIGNAL);
    }
    x->request.status = status;
    x->unread_body = true;
    return MHD_NO;
}

/* Adds a piece of the body to the request's spool, or refuses the request. */
static enum MHD_Result take_body(struct exchange *x, const char *data, size_t size)
{
    struct spool *body = &x->request.body;
    char text[HTTP_ERROR_MAX];

    assert(x->route != NULL); /* the request has been admitted */

    /* A chunked body has no Content-Length, so take_headers could not check its size. */
    if (is_too_large(x, body->size + size)) {
        describe_limit(x, text);
        return refuse_in_body(x, MHD_HTTP_CONTENT_TOO_LARGE, text);
    }
    if (!spool_add(body, data, size)) {
        bool full = body->error == ENOSPC || body->error == EDQUOT;

        snprintf(text, sizeof text, "cannot store the request body in the member's state directory: %s. %s",
            strerror(body->error), full ? "Free some space there" : "Check that directory");
        return refuse_in_body(x, full ? MHD_HTTP_INSUFFICIENT_STORAGE : MHD_HTTP_INTERNAL_SERVER_ERROR, text);
    }
    return MHD_YES;
}

/* Takes the next part of a request, and runs the route's handler once the request is complete. */
enum MHD_Result exchange_step(void *server, struct MHD_Connection *connection, const char *path, const char *method,
    const char *version, const char *data, size_t *size, void **state)
{
    struct exchange *x = *state;
    struct server *s = server;
    size_t n = *size;

    (void)connection;
    if (x == NULL) {
        return MHD_NO;
    }

    /* libmicrohttpd calls this once for the headers, once for each piece of the body, and once more at its end. */
    if (!x->has_headers) {
        x->has_headers = true;
        x->request.path = without_host(path);
        x->request.method = method;
        x->request.is_http_1_0 = strcmp(version, MHD_HTTP_VERSION_1_0) == 0;
        atomic_fetch_add(&s->stats.in_flight, 1);
        return take_headers(x);
    }
    if (n != 0) {
        *size = 0;
        return x->request.status == 0 ? take_body(x, data, n) : MHD_YES;
    }
    if (x->request.status == 0) {
        x->request.started_us = clock_us();
        route_run(x->route, &x->request);
    }
    return send_reply(&x->request);
}

/* Reads and drops what a refused client still sends, for a few seconds, so that closing does not reset the
 * connection. */
static void discard_input(const struct http_request *r)
{
    struct pollfd client = {.fd = r->socket, .events = POLLIN};
    uint64_t until = clock_ms() + DISCARD_MS;
    char unused[16384];

    while (clock_ms() < until && !atomic_load(&r->server->stopping) && poll(&client, 1, DISCARD_SILENCE_MS) > 0 &&
           recv(r->socket, unused, sizeof unused, MSG_DONTWAIT) > 0) {
    }
}

/* Counts a request that has ended in any way, and frees its state. */
void exchange_end(void *server, struct MHD_Connection *connection, void **state, enum MHD_RequestTerminationCode why)
{
    struct exchange *x = *state;
    struct server *s = server;

    (void)connection, (void)why;
    if (x == NULL) {
        return;
    }
    if (x->request.response != NULL) {
        MHD_destroy_response(x->request.response);
    }
    spool_free(&x->request.body);
    route_count(x->route, &s->stats, x->request.status, clock_us() - x->request.started_us);
    atomic_fetch_sub(&s->stats.in_flight, x->has_headers);
    if (x->unread_body) {
        discard_input(&x->request);
    }
    free(x->request.target);
    free(x);
    *state = NULL;
}
