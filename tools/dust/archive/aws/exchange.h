/* exchange - one HTTP request and its reply, through libcurl. Redirections are not followed. */
#ifndef DUST_TOOLS_ARCHIVE_EXCHANGE_H
#define DUST_TOOLS_ARCHIVE_EXCHANGE_H

#include <curl/curl.h>
#include <stdatomic.h>

#include "tools/dust/archive/aws/aws_endpoint.h"

#define EXCHANGE_HEADERS_MAX 8

/* It begins as zeros, keeps its connection open, and is for one thread at a time. */
struct web_client {
    CURLM *multi;
    CURL *curl;
    struct buffer reply; /* the body of the last reply that was not an object */
    unsigned doublings;  /* of the time-outs */
    uint64_t slow_ms;    /* when a request last needed more than the first time-outs allow */
};

struct exchange_header {
    const char *name, *value;
};

struct exchange {
    const char *method;
    const struct aws_endpoint *endpoint;
    const char *path;  /* encoded; it follows the endpoint's */
    const char *query; /* sorted and encoded, or NULL */
    struct exchange_header headers[EXCHANGE_HEADERS_MAX];
    size_t n_headers;
    const struct buffer *body; /* or NULL */
    struct buffer *object;     /* if not NULL, receives up to `limit` bytes of a successful reply */
    size_t limit;
    const atomic_bool *cancelled; /* may be NULL */
    const char *remedy;           /* for the error if there is no answer */
    long status;                  /* the result */
};

/* The name is in lower case. The headers are kept in the order of their names, and are not copied. */
void exchange_add_header(struct exchange *x, const char *name, const char *value);

/* DUST_OK if the server has answered, whatever the status is. DUST_AGAIN, DUST_INTERRUPTED, and DUST_IO for a
 * certificate that is not trusted. */
int exchange_run(struct web_client *c, struct exchange *x, struct err *e);

static inline bool status_is_transient(long status)
{
    return status >= 500 || status == 408 || status == 429;
}

/* For a caller that sets libcurl's options itself. It does nothing to an open client. False: out of memory. */
bool web_client_open(struct web_client *c);

/* Like curl_easy_perform, but it notices at once when the request is cancelled. */
CURLcode web_client_perform(struct web_client *c, bool (*is_cancelled)(const void *user), const void *user);

void web_client_close(struct web_client *c);

/* These two build a string: they leave a NUL after the buffer's length. They return false if memory runs out. */
bool append_texts(struct buffer *b, ...) __attribute__((sentinel));
bool url_encode(struct buffer *url, const char *text, bool keep_slashes);

/* The CURLOPT_SEEKFUNCTION for a body of which `sent`, a uint64_t, counts the bytes.
 * libcurl sends the body again if the server had closed the idle connection. */
int exchange_rewind(void *sent, curl_off_t offset, int origin);

#endif
