/* endpoint - an HTTP address as people and clients write it: [SCHEME://]HOST[:PORT], with an IPv6 host in brackets.
 * With a scheme, it may end in the path at which a proxy offers the server. */
#ifndef DUST_TOOLS_HTTP_ENDPOINT_H
#define DUST_TOOLS_HTTP_ENDPOINT_H

#include <stdbool.h>
#include <stddef.h>

struct endpoint {
    const char *scheme; /* "http", "https" or NULL */
    char host[254];     /* without brackets; may be empty */
    int port;           /* -1 if there is none */
    char path[128];     /* without a slash at the end; may be empty */
};

bool endpoint_parse(const char *text, struct endpoint *out);

/* Writes it in the same form. */
void endpoint_format(const struct endpoint *e, char *out, size_t size);

/* Writes a server's URL, with a database's name in percent-encoding after it unless that is empty. `size` has room for three
 * bytes for each of the name's. Returns the length. */
size_t endpoint_of_database(const char *url, const char *database, char *out, size_t size);

/* Is the host "localhost" or a loopback address? No name is resolved. */
bool endpoint_is_loopback(const struct endpoint *e);

/* Does it stand for all addresses of the machine? */
bool endpoint_is_wildcard(const struct endpoint *e);

#endif
