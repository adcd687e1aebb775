/* http_url - the address of a member's HTTP server, and the message that announces it. Pure functions.
 *
 * RPC_HTTP_URL has the URL in note.data. An empty one withdraws the sender's URL. */
#ifndef DUST_RAFT_NET_HTTP_URL_H
#define DUST_RAFT_NET_HTTP_URL_H

#include <stdbool.h>
#include <stddef.h>

#include "raft/net/wire.h"

#define HTTP_URL_MAX 300 /* with the NUL */

/* Is this http:// or https://, a host, and optionally a port and a path? It has no user, query, space or control
 * character, so it is safe in an HTTP header. */
bool http_url_is_valid(const char *text, size_t len);

/* The note points into `url`. */
struct note http_url_encode(const char *url);

/* Returns false, and leaves `out` as it is, unless the URL is valid or empty. */
bool http_url_decode(const struct note *note, char out[HTTP_URL_MAX]);

#endif
