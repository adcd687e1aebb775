/* request - one HTTP request, as a handler sees it.
 *
 * A handler runs on the connection's thread, after the whole body has arrived and the checks of access.h and params.h
 * have passed. It calls exactly one function of reply.h. */
#ifndef DUST_TOOLS_HTTP_REQUEST_H
#define DUST_TOOLS_HTTP_REQUEST_H

#include "raft/identity/database_name.h"
#include "tools/dust/http/core/server.h"
#include "tools/dust/http/util/spool.h"

#define LAST_EVENT_ID "Last-Event-ID"

struct MHD_Connection;
struct MHD_Response;

struct http_request {
    struct server *server;
    struct MHD_Connection *connection;
    int socket;
    struct client *client; /* NULL if the connection is over the limit */
    unsigned permissions;  /* with a users file: those of its login (users.h) */
    uint64_t user;         /* of its login, or else the id of its local user */
    bool is_relayed;       /* another member has passed it on */
    bool is_stranger;      /* it is answered only because its route is open to all, so the answer must hold no data */
    const char *method;
    const char *path; /* decoded, without the query */
    char *target;     /* the path and the query, as they were sent */
    struct spool body;
    char database[DATABASE_NAME_MAX + 1]; /* the name before the route in the path, or "" */
    struct http_database *served;         /* that database while the handler runs; otherwise the first one */
    uint64_t started_us;                  /* by clock_us(), when the body was complete */
    bool is_http_1_0;                     /* so its reply cannot come in chunks */
    bool is_for_events;                   /* its route answers with server-sent events */
    bool is_for_libsql;                   /* its route is one of libSQL's protocol */

    /* Set by reply.h. */
    unsigned status;
    struct MHD_Response *response;
};

typedef void handler_fn(struct http_request *r);

/* A request header's value, or NULL. */
const char *request_header(const struct http_request *r, const char *name);

#endif
