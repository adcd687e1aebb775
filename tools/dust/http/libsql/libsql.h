/* libsql - the routes of libSQL's protocol, Hrana, in versions 2 and 3, as JSON over HTTP.
 *
 *   The request has          It is served
 *   no baton                 here, on a new stream
 *   a stream that is free    here, with the state from its baton (stream.h)
 *   a stream that is held    by the process that holds it (held.h), to which the others pass it on (relay.h)
 *
 * Invariants:
 * - A baton is opened, checked against the user, and spent before anything runs.
 * - A transaction can commit only through the newest baton of its stream. So if a request with that baton does not reach the
 *   holder, the transaction is certainly not committed, unless the client has sent that baton before.
 *
 * Failure cases:
 * - The holder has died or restarted, or has ended the transaction: the stream goes on here, and its transaction is lost
 *   (runner.h). A stream with temporary objects cannot go on, and has expired.
 * - The holder may have got the request, and has not answered: the same, but the outcome is unknown if the request can commit. */
#ifndef DUST_TOOLS_HTTP_LIBSQL_LIBSQL_H
#define DUST_TOOLS_HTTP_LIBSQL_LIBSQL_H

#include "tools/dust/http/core/request.h"

#define ROUTE_PIPELINE_2 "/v2/pipeline"
#define ROUTE_PIPELINE_3 "/v3/pipeline"
#define ROUTE_CURSOR "/v3/cursor"

handler_fn libsql_pipeline_2, libsql_pipeline_3, libsql_cursor;

/* Says that a version is spoken. */
handler_fn libsql_version;

/* Both say that this part of the protocol is not. */
handler_fn libsql_protobuf, libsql_websocket;

/* ---- for the command's main thread ---- */

/* NULL if memory or threads have run out. */
struct libsql *libsql_new(struct server *server);

/* Call it about once a second. */
void libsql_tick(struct libsql *l);

/* Rolls back what is held. No request may be left. NULL is fine. */
void libsql_free(struct libsql *l);

#endif
