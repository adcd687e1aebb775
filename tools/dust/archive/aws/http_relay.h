/* http_relay - posts a client's request to another member's HTTP server, for libdust-http.so, which has no libcurl. Any thread.
 *
 * Invariant: a request is sent at most once. libcurl would otherwise repeat one whose reused connection ends without an answer. */
#ifndef DUST_TOOLS_ARCHIVE_AWS_HTTP_RELAY_H
#define DUST_TOOLS_ARCHIVE_AWS_HTTP_RELAY_H

#include <stdbool.h>
#include <stddef.h>

#include "vfs/util/err.h"

struct http_relay {
    const char *url;
    const char *pin;            /* the server's public key as "sha256//BASE64", or "" */
    const char *const *headers; /* lines, up to a NULL */
    const char *body;
    size_t size;

    bool (*take)(void *user, const char *bytes, size_t size); /* a part of the answer's body; false ends the request */
    bool (*is_cancelled)(const void *user);                   /* asked many times a second */
    void *user;

    /* The results. */
    long status;   /* 0 unless the whole answer has come */
    bool was_sent; /* the server may have got the request */
};

/* Returns DUST_OK if the server has answered, whatever the status is, and otherwise DUST_AGAIN. Over HTTPS, the server needs the
 * pinned key, or else a certificate that the system trusts. */
typedef int http_relay_fn(struct http_relay *r, struct err *e);
http_relay_fn http_relay_send;

#endif
