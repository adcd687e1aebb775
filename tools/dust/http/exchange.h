/* exchange - takes one request from its first line to the end of its response. These are libmicrohttpd's callbacks, and
 * run on the connection's thread, except that the listener's thread announces a connection.
 *
 *   first line ──headers──▶ admitted ──body, into a spool──▶ handled ──response──▶ done
 *                  └──────────┴──refused──▶ answered at once ──the rest of the body is discarded──▶ closed
 *
 * Invariants:
 * - No body is stored before the request has passed the checks of routes.h.
 * - A handler runs only when the body is complete, so a slow client holds nothing but its connection and its spool.
 *
 * Failure cases:
 * - The body is over the limit: 413, as soon as that is known.
 * - The spool cannot be written: 507 if the disk is full, otherwise 500.
 * - The client goes away, or is silent for the idle timeout: the spool is freed, and no handler has run.
 * - A refused client is still sending. Closing the socket would reset the connection and could destroy the response, so
 *   its data is discarded for a moment first. */
#ifndef DUST_TOOLS_HTTP_EXCHANGE_H
#define DUST_TOOLS_HTTP_EXCHANGE_H

#include <microhttpd.h>

/* For all four, `server` is the struct server. */
void exchange_connection(
    void *server, struct MHD_Connection *connection, void **client, enum MHD_ConnectionNotificationCode event);
void *exchange_begin(void *server, const char *target, struct MHD_Connection *connection);
enum MHD_Result exchange_step(void *server, struct MHD_Connection *connection, const char *path, const char *method,
    const char *version, const char *data, size_t *size, void **state);
void exchange_end(void *server, struct MHD_Connection *connection, void **state, enum MHD_RequestTerminationCode why);

#endif
