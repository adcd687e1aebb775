/* server - the state that all requests share.
 *
 * Each HTTP connection has a thread of its own, so a handler may block. The fields are set before the first handler
 * runs, and do not change afterwards. */
#ifndef DUST_TOOLS_HTTP_SERVER_H
#define DUST_TOOLS_HTTP_SERVER_H

#include <limits.h>
#include <stdatomic.h>
#include <sys/types.h>
#include <time.h>

#include "tools/dust/http/core/data_state.h"
#include "tools/dust/http/core/http_database.h"
#include "tools/dust/http/core/module.h"
#include "tools/dust/http/util/stats.h"

/* The release of rqlite whose API this follows. Clients read it from X-Rqlite-Version. */
#define RQLITE_VERSION "v10.2.7"
#define SERVER_URL_MAX 300

struct server {
    struct http_options options;
    char path[PATH_MAX];        /* of the first database */
    char dir[PATH_MAX + 8];     /* its data directory, where temporary files go */
    char bound[SERVER_URL_MAX]; /* HOST:PORT, with the real port */
    char url[SERVER_URL_MAX];   /* at which others reach this server: http://HOST:PORT */
    struct timespec started;    /* CLOCK_REALTIME */
    atomic_bool attached;       /* handlers run only once this is set */
    atomic_bool stopping;       /* whoever waits should give up */
    struct stats stats;
    struct data_state data;
    struct users *users;                 /* NULL without --auth */
    struct socket_owners *socket_owners; /* NULL with --auth; for the listener's thread */
    uid_t user;                          /* of this process */
    struct watchdog *watchdog;
    struct http_database first;
    struct database_pool *database_pool; /* the other databases */
    struct libsql *libsql;
    _Atomic(const char *) key_pin; /* certificate.h; it changes with the certificate */
    struct listener *listener;
};

static inline bool server_is_probe(const struct server *s)
{
    return s->options.probe != NULL;
}

/* The flag that has started the server. */
static inline const char *server_flag(const struct server *s)
{
    return server_is_probe(s) ? "--probe" : "--http";
}

/* Writes one line to the command's log. Any thread. */
void server_log(const struct server *s, const char *format, ...) __attribute__((format(printf, 2, 3)));

#endif
