/* http_client - requests to a URL that a user has given: JSON for the webhook and for alerts, and the GET of a health check.
 *
 * Only http and https are spoken, the webhook's certificates are checked, and redirections are not followed. A user and a password in
 * the URL are sent as Basic authentication. They and the path may be secret, so no error repeats them. */
#ifndef DUST_TOOLS_ARCHIVE_AWS_HTTP_CLIENT_H
#define DUST_TOOLS_ARCHIVE_AWS_HTTP_CLIENT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "vfs/util/err.h"

/* Why a request has failed, unless that is a status of HTTP. */
enum request_cause { CAUSE_OTHER, CAUSE_TIMEOUT, CAUSE_CUT, REQUEST_CAUSES };

#define URL_ORIGIN_SIZE 400

struct http_client_request {
    uint64_t size; /* of the body */
    uint64_t timeout_ms;

    /* Copies a range of the body. */
    int (*read)(const void *user, uint64_t offset, void *out, size_t len, struct err *e);

    /* Asked before anything is sent, and then many times a second. */
    bool (*is_cancelled)(const void *user);
    const void *user;

    const char *header;              /* a line to add, without its end */
    const char *const *more_headers; /* NULL, or further ones up to a NULL */
    uint32_t *cause;                 /* after a failure: the status, or else an `enum request_cause` */
};

/* It keeps its connection open, and is for one thread at a time. */
struct http_client;

/* Gives the part of the URL that may be shown: the scheme, the host and the port. DUST_MISUSE. */
int http_client_check_url(const char *url, char origin[URL_ORIGIN_SIZE], struct err *e);

/* The URL must outlive the client. */
int http_client_open(const char *url, struct http_client **out, struct err *e);

/* DUST_OK for a status of 2xx. DUST_BUSY: the time is up. DUST_INTERRUPTED. DUST_AGAIN for any other failure. */
int http_client_send(struct http_client *c, const struct http_client_request *r, struct err *e);

void http_client_close(struct http_client *c);

/* A health check, on a new connection and without a proxy. The server is the user's own program, usually at an address that its
 * certificate does not name, so that is not checked. DUST_OK for a status below 400. */
int http_client_get(
    const char *url, uint64_t timeout_ms, bool (*is_cancelled)(const void *user), const void *user, struct err *e);

/* The same, for the command, which has to load them. */
struct http_client_functions {
    int (*check_url)(const char *url, char origin[URL_ORIGIN_SIZE], struct err *e);
    int (*open)(const char *url, struct http_client **out, struct err *e);
    int (*send)(struct http_client *c, const struct http_client_request *r, struct err *e);
    void (*close)(struct http_client *c);
    int (*get)(
        const char *url, uint64_t timeout_ms, bool (*is_cancelled)(const void *user), const void *user, struct err *e);
};

#endif
