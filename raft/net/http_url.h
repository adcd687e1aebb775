/* http_url - the address of a member's HTTP server. */
#ifndef DUST_RAFT_NET_HTTP_URL_H
#define DUST_RAFT_NET_HTTP_URL_H

#include <stdbool.h>
#include <stddef.h>

#define HTTP_URL_MAX 300 /* with the NUL */

/* Is this http:// or https://, a host, and optionally a port and a path? It has no user, query, space or control
 * character, so it is safe in an HTTP header. */
bool http_url_is_valid(const char *text, size_t len);

#endif
