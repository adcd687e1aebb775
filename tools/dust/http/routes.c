#include "tools/dust/http/routes.h"

#include <microhttpd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "tools/dust/http/backup/backup.h"
#include "tools/dust/http/backup/load.h"
#include "tools/dust/http/changes/changes.h"
#include "tools/dust/http/cluster/cluster.h"
#include "tools/dust/http/cluster/metrics.h"
#include "tools/dust/http/cluster/status.h"
#include "tools/dust/http/console/console.h"
#include "tools/dust/http/core/access.h"
#include "tools/dust/http/core/params.h"
#include "tools/dust/http/core/reply.h"
#include "tools/dust/http/core/users.h"
#include "tools/dust/http/data/data.h"
#include "tools/dust/http/databases/database_pool.h"
#include "tools/dust/http/databases/databases.h"
#include "tools/dust/http/libsql/libsql.h"

enum { GET = 1, POST = 2, DELETE = 4, HEAD = 8, PUT = 16, OPTIONS = 32 };

enum {
    PREFIX = 1,    /* anything may follow the path */
    REDIRECTS = 2, /* with the parameter `redirect`, a follower sends the client to the leader */
    LOADS = 4,     /* the body may be a whole database */
    EARLY = 8,     /* the handler also answers before the member is open, unless the path names a database */
    NAMED = 16,    /* a database's name may come before the path, and the handler gets that database */
    TABLES = 32,   /* it uses the database's content */
    MANAGES = 64,  /* a name must come before the path, and the handler looks for that database itself */
    OPEN =
        128, /* without a users file, any local user gets an answer, but one that holds no data. --probe has it too */
    LIBSQL = 256, /* it is a part of libSQL's protocol */
    DATA = NAMED | TABLES
};

struct route {
    const char *path;
    unsigned methods, permissions, flags;
    handler_fn *handler;
};

static void ping(struct http_request *r)
{
    reply_bytes(r, MHD_HTTP_OK, TYPE_TEXT, "pong", 4);
}

static void answer_probe(struct http_request *r)
{
    const struct server *s = r->server;
    struct probe_answer answer = s->options.probe(atomic_load(&s->attached) ? s->path : NULL);
    char line[HTTP_ERROR_MAX];

    snprintf(line, sizeof line, "%s\n", answer.line);
    reply_bytes(r, answer.is_serving ? MHD_HTTP_OK : MHD_HTTP_SERVICE_UNAVAILABLE, TYPE_TEXT, line, strlen(line));
    reply_header(r, MHD_HTTP_HEADER_CACHE_CONTROL, "no-store");
}

/* Redirects to the console. The location is relative, so it stays under a proxy's prefix. */
static void to_console(struct http_request *r)
{
    reply_empty(r, strcmp(r->path, "/") == 0 ? MHD_HTTP_FOUND : MHD_HTTP_MOVED_PERMANENTLY);
    reply_header(r, MHD_HTTP_HEADER_LOCATION, "console/");
}

static const struct route routes[] = {
    {"/db/execute", POST, MAY_EXECUTE, DATA | PREFIX | REDIRECTS, data_execute},
    {"/db/query", GET | POST, MAY_QUERY, DATA | PREFIX | REDIRECTS, data_query},
    {"/db/request", POST, MAY_QUERY | MAY_EXECUTE, DATA | PREFIX | REDIRECTS, data_request},
    {"/db/sql", GET | POST, MAY_QUERY, DATA | PREFIX, data_sql},

    {ROUTE_PIPELINE_2, POST, MAY_QUERY, DATA | LIBSQL, libsql_pipeline_2},
    {ROUTE_PIPELINE_3, POST, MAY_QUERY, DATA | LIBSQL, libsql_pipeline_3},
    {ROUTE_CURSOR, POST, MAY_QUERY, DATA | LIBSQL, libsql_cursor},
    {"/v2", GET, MAY_QUERY, NAMED | LIBSQL, libsql_version},
    {"/v3", GET, MAY_QUERY, NAMED | LIBSQL, libsql_version},
    {"/v3-protobuf", GET, MAY_QUERY, NAMED | LIBSQL, libsql_protobuf},
    {"/v3-protobuf/pipeline", POST, MAY_QUERY, NAMED | LIBSQL, libsql_protobuf},
    {"/v3-protobuf/cursor", POST, MAY_QUERY, NAMED | LIBSQL, libsql_protobuf},

    {"/db/backup", GET, MAY_BACKUP, DATA | PREFIX | REDIRECTS, backup_get},
    {"/db/load", POST, MAY_LOAD, DATA | PREFIX | REDIRECTS | LOADS, load_post},
    {"/boot", POST, MAY_LOAD, DATA | LOADS, load_boot},

    {"/changes", GET, MAY_QUERY, NAMED, changes_get},

    {"/databases", GET, MAY_QUERY, 0, databases_list},
    {"/db", PUT | DELETE, MAY_LOAD, MANAGES | REDIRECTS, databases_change},

    {"/status", GET, MAY_STATUS, NAMED | PREFIX | EARLY, status_get},
    {"/nodes", GET, MAY_STATUS, NAMED | PREFIX, cluster_nodes},
    {"/metrics", GET, MAY_STATUS, OPEN, metrics_get_page},
    {"/readyz", GET, MAY_READY, NAMED | PREFIX | EARLY | OPEN, cluster_readyz},
    {"/leader", GET | POST, MAY_LEADER_OPS, REDIRECTS, cluster_leader},
    {"/remove", DELETE, MAY_REMOVE, PREFIX | REDIRECTS, cluster_remove},
    {"/snapshot", POST, MAY_SNAPSHOT, 0, cluster_snapshot},
    {"/reap", POST, MAY_SNAPSHOT, 0, cluster_reap},

    {"/console/", GET | HEAD, MAY_UI, PREFIX, console_get},
    {"/console", GET | HEAD, 0, 0, to_console},
    {"/", GET | HEAD, 0, 0, to_console},
    {"/ping", GET, 0, OPEN, ping},
    {"/livez", GET, 0, OPEN, ping},

    /* Only --probe gets as far as this one. HAProxy asks with OPTIONS unless it is told otherwise. */
    {"/", GET | HEAD | OPTIONS, 0, EARLY | OPEN, answer_probe},
};
#define N_ROUTES (sizeof routes / sizeof routes[0])

_Static_assert(N_ROUTES < STATS_ROUTES, "raise STATS_ROUTES");

/* Finds the route of a path that begins with a database's name, and sets *name_size. A name may contain slashes and the
 * words of any route, so the route is what the path ends with. No route in question ends with another. */
static const struct route *find_named(const struct http_request *r, size_t *name_size)
{
    size_t size = strlen(r->path);

    if (server_is_probe(r->server)) {
        return NULL;
    }

    /* The decoded path ends at a NUL, so it is not what the client has asked for. */
    if (r->path[0] != '/' || memmem(r->target, strcspn(r->target, "?"), "%00", 3) != NULL) {
        return NULL;
    }
    for (const struct route *route = routes; route < routes + N_ROUTES; route++) {
        size_t n = strlen(route->path);

        if ((route->flags & (NAMED | MANAGES)) != 0 && size > n + 1 && strcmp(r->path + size - n, route->path) == 0) {
            *name_size = size - n - 1;

            /* One of libSQL's clients needs a slash at the end of its URL, and others add their own after it. */
            *name_size -= (route->flags & LIBSQL) != 0 && r->path[*name_size] == '/';
            return route;
        }
    }
    return NULL;
}

/* Finds the route of a path without a database's name, or returns NULL. */
static const struct route *find(const struct http_request *r)
{
    const char *path = r->path;

    for (const struct route *route = routes; route < routes + N_ROUTES; route++) {
        size_t n = strlen(route->path);

        if (server_is_probe(r->server) && (route->flags & OPEN) == 0) {
            continue;
        }
        if ((route->flags & LIBSQL) != 0 && path[0] == '/' && strcmp(path + 1, route->path) == 0) {
            return route; /* a doubled slash, as in find_named */
        }
        if (strncmp(path, route->path, n) == 0 && (path[n] == '\0' || (route->flags & PREFIX) != 0)) {
            return (route->flags & MANAGES) == 0 ? route : NULL;
        }
    }
    return NULL;
}

bool routes_is_for_events(const struct http_request *r)
{
    size_t name_size;
    const struct route *named = find_named(r, &name_size), *route = named != NULL ? named : find(r);

    return route != NULL && route->handler == changes_get;
}

static unsigned method_of(const struct http_request *r)
{
    static const char *const names[] = {"GET", "POST", "DELETE", "HEAD", "PUT", "OPTIONS"};

    for (unsigned i = 0; i < sizeof names / sizeof names[0]; i++) {
        if (strcmp(r->method, names[i]) == 0) {
            return 1u << i;
        }
    }
    return 0;
}

/* Checks the database's name in the path, and copies it to the request. Replies if it is bad, or is needed and
 * missing. */
static void admit_database(const struct route *route, struct http_request *r, size_t name_size)
{
    struct err e;

    if (name_size != 0 && database_name_check(r->path + 1, name_size, &e) != DUST_OK) {
        reply_error(r, MHD_HTTP_BAD_REQUEST, "%s", e.text);
    } else if (database_name_has_suffix(r->path + 1, name_size)) {
        /* With x-dust/y, one client could keep another from creating x. */
        reply_error(r, MHD_HTTP_BAD_REQUEST,
            "\"%.*s\" cannot be a database's name in a URL, because dust or SQLite uses such names for its own files. "
            "Choose another",
            (int)name_size, r->path + 1);
    } else if (name_size != 0) {
        memcpy(r->database, r->path + 1, name_size);
    } else if ((route->flags & TABLES) != 0 && http_database_is_directory(&r->server->first)) {
        reply_error(r, MHD_HTTP_NOT_FOUND,
            "this member serves a directory, so the URL must name a database: /NAME%s. GET /databases lists them, and "
            "PUT /NAME/db creates one%s",
            route->path, r->is_for_libsql ? ". The client's URL must end with a slash" : "");
    }
}

/* Checks the local user, for a server without a users file. route_run checks it again for the database that it finds. */
static void admit_user(const struct route *route, struct http_request *r)
{
    if ((route->flags & OPEN) == 0) {
        access_check_user(r, (route->flags & MANAGES) == 0 ? r->database : "");
    } else if (access_is_stranger(r)) {
        r->is_stranger = true;
        r->database[0] = '\0'; /* it gets the member's answer, and does not learn whether the name exists */
    }
}

/* Decides whether the request only leads to a login. A browser can log in under any name that reaches the server, but it
 * sends these requests first. */
static bool precedes_login(const struct route *route, const struct http_request *r)
{
    if (r->server->users == NULL) {
        return false;
    }
    return strcmp(r->method, "OPTIONS") == 0 || route == NULL || route->handler == to_console ||
           (route->permissions & ~r->permissions) != 0;
}

/* A load balancer has no login, and may send any Host. So --probe checks neither, and answers everybody as a stranger. */
static void admit_to_probe(const struct route *route, struct http_request *r)
{
    r->is_stranger = true;
    if (route == NULL) {
        reply_empty(r, MHD_HTTP_NOT_FOUND);
    } else if ((method_of(r) & route->methods) == 0) {
        reply_empty(r, MHD_HTTP_METHOD_NOT_ALLOWED);
    } else {
        (void)params_check(r);
    }
}

static bool asks_for_websocket(const struct http_request *r)
{
    const char *upgrade = request_header(r, MHD_HTTP_HEADER_UPGRADE);

    return upgrade != NULL && strcasecmp(upgrade, "websocket") == 0;
}

/* Finds a request's route, and makes the checks that come before its body: readiness, origin, parameters and
 * permissions. */
const struct route *routes_admit(struct http_request *r)
{
    size_t name_size = 0;
    const struct route *named = find_named(r, &name_size), *route = named != NULL ? named : find(r);
    bool early = route != NULL && named == NULL && (route->flags & EARLY) != 0;

    r->is_for_libsql = route != NULL && (route->flags & LIBSQL) != 0;

    /* /ping shows that the process is alive, so it is answered while the member is still starting. */
    if (route != NULL && route->handler == ping && !atomic_load(&r->server->attached)) {
        return route;
    }
    if ((!early && !atomic_load(&r->server->attached)) || atomic_load(&r->server->stopping)) {
        reply_error(r, MHD_HTTP_SERVICE_UNAVAILABLE, "store not ready: the member is %s",
            atomic_load(&r->server->stopping) ? "stopping" : MEMBER_STARTING);
        return route;
    }
    if (server_is_probe(r->server)) {
        admit_to_probe(route, r);
        return route;
    }
    if (asks_for_websocket(r)) {
        libsql_websocket(r);
        return route;
    }
    access_log_in(r);
    if (!precedes_login(route, r) && !access_check_host(r)) {
        return route;
    }

    /* The console's files hold no data, and without them its page cannot say why it is refused. */
    if ((route == NULL || route->handler != console_get) && !access_check_origin(r)) {
        return route;
    }

    /* A browser's preflight request has no login, so it is answered before the permissions are checked. */
    if (strcmp(r->method, "OPTIONS") == 0) {
        reply_empty(r, MHD_HTTP_OK);
    } else if (!params_check(r)) {
        return route;
    } else if (route == NULL) {
        reply_empty(r, MHD_HTTP_NOT_FOUND);
    } else if (route->handler == console_get && console_needs_login(r)) {
        console_ask_for_login(r);
    } else if (access_check_permissions(r, route->permissions) && (method_of(r) & route->methods) == 0) {
        reply_empty(r, MHD_HTTP_METHOD_NOT_ALLOWED);
    } else if (r->status == 0) {
        admit_database(route, r, name_size);
    }
    if (r->status == 0) {
        admit_user(route, r);
    }
    return route;
}

uint64_t route_body_limit(const struct route *route, const struct http_options *options, const char **flag)
{
    bool loads = (route->flags & LOADS) != 0;

    *flag = loads ? "--http-max-load" : "--http-max-body";
    return loads ? options->max_load : options->max_body;
}

/* Decides whether the request is to be redirected to the leader. Any member could answer. But a client that asks for
 * redirects may be looking for the leader, as rqlite would show it. */
static bool wants_leader(const struct route *route, const struct http_request *r)
{
    const char *level;

    if ((route->flags & REDIRECTS) == 0 || !param_flag(r, "redirect") || param_flag(r, "queue") ||
        param_flag(r, "noleader") || (strcmp(route->path, "/leader") == 0 && method_of(r) == GET)) {
        return false;
    }
    level = param_text(r, "level");
    return level == NULL || strcasecmp(level, "none") != 0 || strcmp(route->path, "/db/query") != 0;
}

/* Replies with a redirect to the leader. Returns false, without a reply, if this member leads or knows no URL. */
static bool redirect_to_leader(struct http_request *r)
{
    char leader[SERVER_URL_MAX], *location;

    if (!cluster_leader_url(r->server, leader) || asprintf(&location, "%s%s", leader, r->target) < 0) {
        return false;
    }
    reply_empty(r, MHD_HTTP_MOVED_PERMANENTLY);
    reply_header(r, MHD_HTTP_HEADER_LOCATION, location);

    /* A client may cache a 301, but the leader can change. */
    reply_header(r, MHD_HTTP_HEADER_CACHE_CONTROL, "no-store");
    free(location);
    return true;
}

void route_run(const struct route *route, struct http_request *r)
{
    if (wants_leader(route, r) && redirect_to_leader(r)) {
        return;
    }
    if (r->database[0] == '\0' || (route->flags & MANAGES) != 0) {
        route->handler(r);
    } else if (database_pool_take(r)) {
        if ((route->flags & OPEN) != 0 || access_check_database(r, r->served->path)) {
            route->handler(r);
        }
        database_pool_give(r);
    }
}

void route_count(const struct route *route, struct stats *stats, unsigned status, uint64_t took_us)
{
    size_t i = route != NULL ? (size_t)(route - routes) : N_ROUTES;

    stats_count(&stats->routes[i], route != NULL ? route->path : "other", status, took_us);
}
