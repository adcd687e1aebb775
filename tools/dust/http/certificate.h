/* certificate - the server's TLS certificate and its key, which can be renewed while it runs.
 *
 *   in use ──the files have changed, and then stayed the same for a tick; or SIGHUP──▶ read ──they fit──▶ in use
 *
 * Invariants
 *   - The main thread alone reads the files and replaces the pair. A handshake, on any thread, gets one whole pair.
 *   - A pair that was replaced stays in memory until the server stops, because a connection may still refer to it.
 *
 * Failure cases
 *   - A file is missing, half written, or does not fit the other: the old pair stays, and the log says why, once for each
 *     change of the files and for each SIGHUP.
 *
 * GnuTLS gives its callback no context, so a process has one certificate. */
#ifndef DUST_TOOLS_HTTP_CERTIFICATE_H
#define DUST_TOOLS_HTTP_CERTIFICATE_H

#include <gnutls/abstract.h>

#include "tools/dust/http/core/server.h"

/* Reads --http-cert and --http-key. Returns false, with the cause and the remedy in `error`, if it cannot. */
bool certificate_load(const struct server *s, char error[HTTP_ERROR_MAX]);

/* The hash of the present public key, as libcurl takes it, or "" without a certificate. It lasts until the server stops. */
const char *certificate_pin(void);

/* These two do nothing without a certificate. Call the second about once a second. */
void certificate_reload(const struct server *s);
void certificate_watch(const struct server *s);

/* For MHD_OPTION_HTTPS_CERT_CALLBACK. */
gnutls_certificate_retrieve_function2 certificate_for_handshake;

/* No connection may be left. */
void certificate_free(void);

#endif
