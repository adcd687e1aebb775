/* module - what `dust serve` and the HTTP server know of each other.
 *
 * The server is a library of its own, libdust-http.so, which the command loads only for --http and --probe. The rest of the command
 * therefore runs without libmicrohttpd and json-c. The library uses the command's copy of SQLite.
 *
 *   start ──▶ listening, and answering 503 ──attach──▶ serving ──stop──▶ gone
 *
 * All its functions are called by the command's main thread. */
#ifndef DUST_TOOLS_HTTP_MODULE_H
#define DUST_TOOLS_HTTP_MODULE_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define HTTP_MODULE_FILE "libdust-http.so"
#define HTTP_MODULE_SYMBOL "dust_http_module"
#define HTTP_ERROR_MAX 1024

struct err;
struct findings;
struct http_relay;
struct server;

struct probe_answer {
    bool is_serving;
    const char *line; /* a constant, which anybody may read */
};

/* The strings are borrowed, and NULL if not given. */
struct http_options {
    const char *listen, *advertise;
    const char *auth, *cert, *key;
    const char *allow_origin;                /* separated by commas, or "*" */
    uint64_t max_body, max_load, max_header; /* bytes */
    uint64_t max_depth, max_connections;
    uint64_t statement_ms, idle_ms;
    uint64_t patience_ms; /* for an address that is in use */
    bool foreign_keys;
    bool has_feed;                 /* this process runs the change feed, or is about to */
    void (*log)(const char *line); /* any thread */

    /* The queue keeps this at the number of its requests that would be lost if the process ended now. It outlives the server. */
    atomic_uint *unwritten;

    /* The check of `dust ready` (tools/dust/cli/ready.h). Any thread. */
    bool (*ready)(const char *path, int timeout_ms, char why[HTTP_ERROR_MAX]);

    /* Adds the doctor's findings about files (tools/dust/doctor/examination.h). Any thread. */
    void (*examine_files)(const char *path, const char *first, int64_t member, struct findings *out);

    /* http_relay_send (tools/dust/archive/aws/http_relay.h), whose library is loaded at the first call. */
    int (*relay)(struct http_relay *r, struct err *e);

    /* Makes this the server of --probe, which has only the routes that hold no data, and takes every client for a stranger.
     * `first` is NULL until the member is open. Any thread. */
    struct probe_answer (*probe)(const char *first);

    /* For that: the server of --http, whose requests /metrics then counts, or NULL. It is stopped later. */
    const struct server *counted;
};

struct http_module {
    const char *version; /* of dust; it has to be the command's */

    /* Checks the options and listens. Returns NULL, with the cause and the remedy in `error`, if it cannot. */
    struct server *(*start)(const struct http_options *options, char error[HTTP_ERROR_MAX]);

    /* The member at this absolute path is open. Returns false, as above, if it cannot be served. */
    bool (*attach)(struct server *s, const char *path, char error[HTTP_ERROR_MAX]);

    /* Called about once a second while serving, but not for a probe. */
    void (*tick)(struct server *s);

    /* Reads the users and the certificate again. What cannot be used is logged, and stays as it was. */
    void (*reload)(struct server *s);

    /* Finishes or interrupts the requests under way, and frees the server. */
    void (*stop)(struct server *s);
};

#endif
