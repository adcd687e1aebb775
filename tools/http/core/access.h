/* access - who may use the server.
 *
 * A browser lets any web page send requests to any address, also to localhost. Two headers that the page cannot forge
 * give such a request away: Origin names the page, and Host names the page's own domain if that domain was made to
 * resolve to this machine. */
#ifndef DUST_TOOLS_HTTP_ACCESS_H
#define DUST_TOOLS_HTTP_ACCESS_H

#include "tools/http/core/request.h"

/* Replies with 403 and returns false if the Host is foreign while there is no users file. */
bool access_check_host(struct http_request *r);

/* Replies with 403 and returns false if the Origin is foreign. */
bool access_check_origin(struct http_request *r);

/* Replies with 401 and returns false if the request lacks one of these permissions (users.h). */
bool access_check_permissions(struct http_request *r, unsigned needed);

/* Adds the headers for CORS and for logging in to the reply. */
void access_add_headers(struct http_request *r);

#endif
