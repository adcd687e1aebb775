/* relay - passes a request on to the member that has given out its baton. Any thread.
 *
 * A load balancer may send each request to another member, and its clients may be unable to reach the members themselves.
 *
 * Invariants:
 * - A request is passed on at most once: it is not sent again, and the receiver does not pass it on.
 * - Its proof shows the receiver that a member has checked whose baton it is. The login is passed on too.
 *
 * Failure cases:
 * - The other member cannot be reached, or says that it is starting or stopping: it has run nothing.
 * - It does not answer, the cluster takes it for down meanwhile, or this server stops: it may have run the request. */
#ifndef DUST_TOOLS_HTTP_LIBSQL_RELAY_H
#define DUST_TOOLS_HTTP_LIBSQL_RELAY_H

#include "tools/dust/http/core/request.h"
#include "tools/dust/http/libsql/baton.h"
#include "tools/dust/http/libsql/stream.h"

enum relayed { RELAY_ANSWERED, RELAY_NOT_RUN, RELAY_UNKNOWN };

/* Has another member passed this request on? */
bool relay_has_proof(const struct http_request *r, struct batons *batons, const struct stream_state *state);

/* For a held stream. Replies with the other member's answer, or else gives the cause in `error`. */
enum relayed relay_request(struct http_request *r, struct batons *batons, const struct sql_stream *stream,
    const char *route, char error[HTTP_ERROR_MAX]);

/* For a stream that is not held: spends its baton on the member that has given it out, so that it cannot be used on a third
 * one. Returns false only if that member says that it was spent before. It waits only briefly for a member that hangs. */
bool relay_spend(struct http_request *r, struct batons *batons, const struct sql_stream *stream, const char *baton);

#endif
