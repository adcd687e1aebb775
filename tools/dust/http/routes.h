/* routes - which handler answers a request, and the checks that come first. */
#ifndef DUST_TOOLS_HTTP_ROUTES_H
#define DUST_TOOLS_HTTP_ROUTES_H

#include "tools/dust/http/core/request.h"

struct route;

/* Does the request's path lead to server-sent events? */
bool routes_is_for_events(const struct http_request *r);

/* Checks a request whose headers have arrived. If it is refused, or needs no handler, r->status is set. Returns its
 * route, which is NULL if there is none or a check before that has failed. */
const struct route *routes_admit(struct http_request *r);

/* The largest body that the route takes, and the flag that sets it. */
uint64_t route_body_limit(const struct route *route, const struct http_options *options, const char **flag);

/* Answers an admitted request whose body is complete. */
void route_run(const struct route *route, struct http_request *r);

/* Counts a finished request for /metrics. `route` may be NULL. */
void route_count(const struct route *route, struct stats *stats, unsigned status, uint64_t took_us);

#endif
