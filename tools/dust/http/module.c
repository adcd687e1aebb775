/* Puts the server together, and takes it down. See module.h. */
#include "tools/dust/http/core/module.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tools/dust/http/certificate.h"
#include "tools/dust/http/cluster/cluster.h"
#include "tools/dust/http/core/textfile.h"
#include "tools/dust/http/core/users.h"
#include "tools/dust/http/data/queue.h"
#include "tools/dust/http/databases/database_pool.h"
#include "tools/dust/http/libsql/libsql.h"
#include "tools/dust/http/listener.h"
#include "tools/dust/http/sql/session.h"
#include "tools/dust/http/util/endpoint.h"
#include "tools/dust/http/util/socket_owner.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/clock.h"

#ifndef DUST_VERSION_TEXT /* for tools that compile single files without meson */
#define DUST_VERSION_TEXT "0.0.1"
#endif

#define FINISH_MS 500u /* for the requests under way at a stop */
#define FINISH_POLL_MS 2
#define NS_PER_SECOND 1000000000u

/* Stops the server and frees it, however far `start` and `attach` have come. */
static void stop(struct server *s)
{
    uint64_t until = clock_ms() + FINISH_MS;

    atomic_store(&s->stopping, true);

    /* With `stopping` set, this withdraws the URL, so that the other members no longer send clients here. */
    if (atomic_load(&s->attached) && !server_is_probe(s)) {
        cluster_announce(s);
    }

    /* The queues are written first, so that the requests that wait for them can still get their answers. */
    database_pool_stop(s->database_pool);
    while (atomic_load(&s->stats.in_flight) != 0 && clock_ms() < until) {
        poll(NULL, 0, FINISH_POLL_MS);
    }

    /* This joins the connections' threads, so nothing uses what is freed below. */
    listener_stop(s->listener);
    libsql_free(s->libsql);
    database_pool_free(s->database_pool);
    queue_free(s->first.queue);
    sessions_free(s->first.sessions);
    if (s->watchdog != NULL) {
        watchdog_stop(s->watchdog);
    }
    socket_owners_free(s->socket_owners);
    users_free(s->users);
    free(s);
}

/* Checks the flags for TLS and for the advertised address. */
static bool check_options(const struct http_options *o, char error[HTTP_ERROR_MAX])
{
    struct endpoint e;

    if ((o->cert == NULL) != (o->key == NULL)) {
        snprintf(error, HTTP_ERROR_MAX, "TLS needs both --http-cert and --http-key. Add the missing one");
        return false;
    }
    if (o->advertise != NULL && (!endpoint_parse(o->advertise, &e) || endpoint_is_wildcard(&e) || e.port == 0 ||
                                    strlen(o->advertise) >= SERVER_URL_MAX)) {
        snprintf(error, HTTP_ERROR_MAX,
            "--http-advertise: clients cannot connect to \"%.300s\". Give HOST:PORT, or a URL such as "
            "https://db1.example.com",
            o->advertise);
        return false;
    }
    return true;
}

static void warn_of_weak_logins(const struct server *s)
{
    if (s->users != NULL && users_ignores_password(s->users)) {
        server_log(s,
            "warning: the password of the user \"*\" in %s is ignored, so anybody has its permissions without a login. "
            "Give that user a name",
            s->options.auth);
    }
    if (s->users != NULL && textfile_is_public(s->options.auth)) {
        server_log(s,
            "warning: every user on this machine can read the passwords and tokens in %s. Run chmod 600 on it, and "
            "consider replacing them",
            s->options.auth);
    }
}

/* Creates the server and has it listen, before the member is open. */
static struct server *start(const struct http_options *options, char error[HTTP_ERROR_MAX])
{
    struct server *s = calloc(1, sizeof *s);

    snprintf(error, HTTP_ERROR_MAX, "cannot start the HTTP server: memory or threads have run out");
    if (s == NULL) {
        return NULL;
    }
    s->options = *options;
    s->user = geteuid();
    clock_gettime(CLOCK_REALTIME, &s->started);

    /* Begin at the present time, so that the numbers keep rising across a restart. */
    s->data.sequence_number = (uint64_t)s->started.tv_sec * NS_PER_SECOND + (uint64_t)s->started.tv_nsec;
    s->first = (struct http_database){.server = s, .path = s->path};
    s->watchdog = watchdog_start(&s->stopping);
    s->first.sessions = s->watchdog != NULL ? sessions_new(&s->first) : NULL;
    if (s->first.sessions != NULL && check_options(options, error)) {
        s->users = options->auth != NULL ? users_load(options->auth, error) : NULL;

        /* If the users file cannot be loaded, the server must not listen without it. */
        s->listener = options->auth == NULL || s->users != NULL ? listener_start(s, error) : NULL;
    }
    if (s->listener == NULL) {
        stop(s);
        return NULL;
    }
    warn_of_weak_logins(s);
    return s;
}

/* Replaces the host by that of the member's own address, at which a server that listens on all addresses is reached
 * too. */
static void take_host_of_member(struct session *session, struct endpoint *e)
{
    sqlite3_stmt *stmt = NULL;
    struct endpoint member;

    if (sqlite3_prepare_v2(session_db(session), "SELECT dust_status('address')", -1, &stmt, NULL) == SQLITE_OK &&
        sqlite3_step(stmt) == SQLITE_ROW && sqlite3_column_text(stmt, 0) != NULL &&
        endpoint_parse((const char *)sqlite3_column_text(stmt, 0), &member)) {
        snprintf(e->host, sizeof e->host, "%s", member.host);
    }
    sqlite3_finalize(stmt);
}

/* Sets the URL at which others reach this server. */
static void choose_url(struct server *s, struct session *session)
{
    struct endpoint url, bound;

    endpoint_parse(s->options.advertise != NULL ? s->options.advertise : s->options.listen, &url);
    endpoint_parse(s->bound, &bound);
    if (endpoint_is_wildcard(&url)) {
        take_host_of_member(session, &url);
    }

    /* A whole URL is taken as it is, because it may be a proxy's. A bare address gets this server's scheme, and its
     * real port if it names none. */
    if (url.scheme == NULL) {
        url.scheme = s->options.cert != NULL ? "https" : "http";
        url.port = url.port > 0 ? url.port : bound.port;
    }
    endpoint_format(&url, s->url, sizeof s->url);
}

/* Connects the server to the open member, and begins to serve it. */
static bool attach(struct server *s, const char *path, char error[HTTP_ERROR_MAX])
{
    struct session *session;

    snprintf(s->path, sizeof s->path, "%s", path);
    data_dir(s->dir, sizeof s->dir, s->path);
    if (server_is_probe(s)) {
        atomic_store(&s->attached, true);
        server_log(s, "probe at http://%s/, metrics at http://%s/metrics", s->bound, s->bound);
        return true;
    }
    session = session_take_for_server(&s->first, SESSION_OWN, LEVEL_STALE, error);
    if (session == NULL) {
        return false;
    }
    choose_url(s, session);
    session_give(session);
    s->database_pool = database_pool_new(s); /* the listener has raised the limit on descriptors by now */
    s->first.queue = s->database_pool != NULL ? queue_new(&s->first) : NULL;
    s->libsql = libsql_new(s);
    atomic_store(&s->key_pin, certificate_pin());
    if (s->first.queue == NULL || s->libsql == NULL) {
        snprintf(error, HTTP_ERROR_MAX, "cannot start the HTTP server: memory or threads have run out");
        return false;
    }
    cluster_announce(s);

    /* This comes last, because from now on handlers use all of the above. */
    atomic_store(&s->attached, true);
    server_log(s, "HTTP API at %s, console at %s/console/", s->url, s->url);
    return true;
}

static void tick(struct server *s)
{
    cluster_announce(s);
    certificate_watch(s);
    atomic_store(&s->key_pin, certificate_pin());
    libsql_tick(s->libsql);
    database_pool_close_idle(s->database_pool);
}

static void reload(struct server *s)
{
    char error[HTTP_ERROR_MAX];

    if (s->users != NULL && users_reload(s->users, s->options.auth, error)) {
        server_log(s, "reloaded the users from %s", s->options.auth);
        warn_of_weak_logins(s);
    } else if (s->users != NULL) {
        server_log(s, "error: keeping the old users: %s", error);
    }
    certificate_reload(s);
    atomic_store(&s->key_pin, certificate_pin());
}

__attribute__((visibility("default")))
const struct http_module dust_http_module = {DUST_VERSION_TEXT, start, attach, tick, reload, stop};
