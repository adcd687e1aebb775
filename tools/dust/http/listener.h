/* listener - the listening socket, TLS, and libmicrohttpd's threads: one that accepts, and one for each connection. */
#ifndef DUST_TOOLS_HTTP_LISTENER_H
#define DUST_TOOLS_HTTP_LISTENER_H

#include "tools/dust/http/core/server.h"

/* Listens as s->options say, and sets s->bound. It lowers max_connections to what the process's limit on open files
 * allows. Returns NULL, with the cause and the remedy in `error`, if it cannot listen. */
struct listener *listener_start(struct server *s, char error[HTTP_ERROR_MAX]);

/* Closes all connections, and waits for their threads. NULL is fine. */
void listener_stop(struct listener *l);

#endif
