#include "tools/dust/http/core/access.h"

#include <microhttpd.h>
#include <netdb.h>
#include <string.h>
#include <strings.h>

#include "tools/dust/http/core/client.h"
#include "tools/dust/http/core/reply.h"
#include "tools/dust/http/core/users.h"
#include "tools/dust/http/util/endpoint.h"
#include "vfs/util/text_match.h"

#define HTTP_PORT 80
#define HTTPS_PORT 443
#define MAPPED_IPV4 "::ffff:"
#define MAY_WRITE "may write the database's file"
#define OR_LOG_IN "or start the server with --auth and log in"

/* Decides whether the list of --http-allow-origin has "*" or this origin. A slash at the end of an entry is ignored. */
static bool is_listed(const char *list, const char *origin)
{
    while (list != NULL && *list != '\0') {
        size_t n = strcspn(list, ", ");
        size_t significant = n > 0 && list[n - 1] == '/' ? n - 1 : n;

        if ((n == 1 && *list == '*') ||
            (n != 0 && significant == strlen(origin) && strncasecmp(list, origin, significant) == 0)) {
            return true;
        }
        list += n + (list[n] != '\0');
    }
    return false;
}

/* Returns the address by which the server knows itself. Until the member is open, the server has not chosen its URL. */
static const char *own_url(const struct server *s)
{
    if (atomic_load(&s->attached)) {
        return s->url;
    }
    return s->options.advertise != NULL ? s->options.advertise : s->options.listen;
}

static bool header_is(const struct http_request *r, const char *name, const char *value)
{
    const char *actual = request_header(r, name);

    return actual != NULL && strcasecmp(actual, value) == 0;
}

static int port_of(const struct endpoint *e, const char *scheme)
{
    return e->port >= 0 ? e->port : strcmp(scheme, "https") == 0 ? HTTPS_PORT : HTTP_PORT;
}

/* Is `address`, which may be NULL, the page's? `scheme` counts if the address has none. */
static bool is_address_of(const struct endpoint *page, const char *address, const char *scheme, bool any_port)
{
    struct endpoint e;

    if (address == NULL || !endpoint_parse(address, &e)) {
        return false;
    }
    scheme = e.scheme != NULL ? e.scheme : scheme;
    return strcmp(page->scheme, scheme) == 0 && strcasecmp(page->host, e.host) == 0 &&
           (any_port || port_of(page, scheme) == port_of(&e, scheme));
}

/* Decides whether the page has come from this server through a proxy. A proxy that ends TLS passes on the host that the
 * browser asked for, often without the port. Either the proxy says that it was HTTPS, or the browser says that the page
 * is from the origin that it asks. A page of another origin can set none of these headers, because its preflight
 * request is refused. */
static bool is_proxys_origin(const struct http_request *r, const struct endpoint *page)
{
    bool same_origin = header_is(r, "Sec-Fetch-Site", "same-origin");

    return (same_origin || header_is(r, "X-Forwarded-Proto", "https")) &&
           (is_address_of(page, request_header(r, MHD_HTTP_HEADER_HOST), "https", same_origin) ||
               is_address_of(page, request_header(r, "X-Forwarded-Host"), "https", same_origin));
}

/* Decides whether the page that sends the request has come from this server, directly or through a proxy. */
static bool is_own_origin(const struct http_request *r, const char *origin)
{
    const char *scheme = r->server->options.cert != NULL ? "https" : "http";
    struct endpoint page;

    return endpoint_parse(origin, &page) && page.scheme != NULL &&
           (is_address_of(&page, own_url(r->server), scheme, false) ||
               is_address_of(&page, request_header(r, MHD_HTTP_HEADER_HOST), scheme, false) ||
               is_proxys_origin(r, &page));
}

static bool has_host(const char *address, const struct endpoint *asked)
{
    struct endpoint own;

    return endpoint_parse(address, &own) && strcasecmp(own.host, asked->host) == 0;
}

/* Decides whether this is the address that the client has connected to. A server on 0.0.0.0 has several. */
static bool is_connected_to(const struct http_request *r, const struct endpoint *asked)
{
    struct sockaddr_storage own;
    socklen_t size = sizeof own;
    char host[NI_MAXHOST];
    size_t mapping;

    if (getsockname(r->socket, (struct sockaddr *)&own, &size) != 0 ||
        getnameinfo((struct sockaddr *)&own, size, host, sizeof host, NULL, 0, NI_NUMERICHOST) != 0) {
        return false;
    }
    mapping = has_prefix_any_case(host, MAPPED_IPV4) ? strlen(MAPPED_IPV4) : 0;
    return strcasecmp(host + mapping, asked->host) == 0;
}

/* Decides whether a Host header names this server. The port does not matter, because a tunnel changes it. */
static bool is_own_host(const struct http_request *r, const char *host)
{
    const struct server *s = r->server;
    struct endpoint asked;

    return strchr(host, '/') == NULL && endpoint_parse(host, &asked) &&
           (endpoint_is_loopback(&asked) || has_host(own_url(s), &asked) || has_host(s->options.listen, &asked) ||
               is_connected_to(r, &asked));
}

void access_log_in(struct http_request *r)
{
    struct login login = {.user = r->client->user.id};

    if (r->server->users != NULL) {
        login = users_log_in(r->server->users, request_header(r, MHD_HTTP_HEADER_AUTHORIZATION));
    }
    r->permissions = login.permissions;
    r->user = login.user;
}

bool access_check_host(struct http_request *r)
{
    const char *host = request_header(r, MHD_HTTP_HEADER_HOST);

    if ((r->permissions & LOGGED_IN) == 0 && host != NULL && !is_own_host(r, host)) {
        reply_error(r, MHD_HTTP_FORBIDDEN,
            "the Host header does not name this server. Connect to localhost, or log in as a user of --auth, or "
            "start the server with this name in --http-advertise");
    }
    return r->status == 0;
}

bool access_check_origin(struct http_request *r)
{
    const char *origin = request_header(r, MHD_HTTP_HEADER_ORIGIN);

    if (origin != NULL && !is_own_origin(r, origin) && !is_listed(r->server->options.allow_origin, origin)) {
        reply_error(r, MHD_HTTP_FORBIDDEN,
            "web pages from this Origin may not use the server. If this is its console behind a proxy, have the proxy "
            "pass on Host and X-Forwarded-Proto, or give the public URL to --http-advertise. To allow other pages, "
            "start the server with --http-allow-origin");
    }
    return r->status == 0;
}

/* Returns whether the request's user has all of these permissions, and replies if not. A browser forgets its login at a
 * 401, and asks for it again. So the console is told 403 if the login is good. */
bool access_check_permissions(struct http_request *r, unsigned needed)
{
    const char *sender = request_header(r, "X-Requested-With");

    if (r->server->users == NULL || (needed & ~r->permissions) == 0) {
        return true;
    }
    if ((r->permissions & LOGGED_IN) != 0 && sender != NULL && strcmp(sender, "dust-console") == 0) {
        reply_error(r, MHD_HTTP_FORBIDDEN, "this user lacks a permission. Add it in the users file");
    } else if (r->is_for_libsql) {
        reply_error(r, MHD_HTTP_UNAUTHORIZED,
            "the token is missing or wrong, or its user lacks the permission \"query\". Check the server's users file");
    } else {
        reply_empty(r, MHD_HTTP_UNAUTHORIZED);
    }
    return false;
}

/* ---- local users ---- */

static bool is_exempt(const struct http_request *r)
{
    return r->server->users != NULL || r->client->may_do_everything;
}

/* `who` ends the sentence "only those who ...". */
static bool refuse_user(struct http_request *r, const char *who)
{
    if (r->client->user.id == OWNER_UNKNOWN) {
        reply_error(r, MHD_HTTP_FORBIDDEN,
            "the server cannot tell which local user has made this connection. Connect directly, from the server's "
            "machine or container, " OR_LOG_IN);
    } else {
        reply_error(r, MHD_HTTP_FORBIDDEN,
            "without --auth, this is only for those who %s, and user %u is not one. Connect as such a user, " OR_LOG_IN,
            who, (unsigned)r->client->user.id);
    }
    return false;
}

bool access_check_user(struct http_request *r, const char *name)
{
    if (is_exempt(r)) {
        return true;
    }
    if (!atomic_load(&r->server->attached)) {
        reply_error(r, MHD_HTTP_SERVICE_UNAVAILABLE, "store not ready: the member is starting. Retry later");
        return false;
    }
    if (name[0] == '\0') {
        return access_check_database(r, r->server->path);
    }
    return client_may_ask_for(r->client, name) || refuse_user(r, MAY_WRITE);
}

bool access_check_database(struct http_request *r, const char *path)
{
    return is_exempt(r) || client_may_write(r->client, path) || refuse_user(r, MAY_WRITE);
}

bool access_check_directory(struct http_request *r, const char *path)
{
    return is_exempt(r) || client_may_change_directory(r->client, path) ||
           refuse_user(r, "may write to the database's directory");
}

bool access_check_all_databases(struct http_request *r)
{
    return is_exempt(r) || client_owns_member(r->client) || refuse_user(r, "own the member's first database");
}

bool access_is_stranger(struct http_request *r)
{
    return !is_exempt(r) && !(atomic_load(&r->server->attached) && client_may_write(r->client, r->server->path));
}

bool access_may_execute(const struct http_request *r)
{
    return r->server->users == NULL || (r->permissions & MAY_EXECUTE) != 0;
}

bool access_may_read_log(const struct http_request *r)
{
    /* The local user of a relayed request is that of the other member, and not the client. */
    if (r->server->users == NULL && r->is_relayed) {
        return false;
    }
    return r->server->users != NULL ? (r->permissions & MAY_BACKUP) != 0 : client_owns_member(r->client);
}

/* ---- headers ---- */

/* Returns the value for Access-Control-Allow-Origin, or NULL. Browsers take only one origin, so of a list it is the
 * request's. */
static const char *allowed_origin(const struct http_request *r)
{
    const char *list = r->server->options.allow_origin, *origin = request_header(r, MHD_HTTP_HEADER_ORIGIN);

    if (list == NULL || strcmp(list, "*") == 0) {
        return list;
    }
    if (origin == NULL) {
        return strchr(list, ',') == NULL ? list : NULL;
    }
    return is_listed(list, origin) ? origin : NULL;
}

/* Adds the headers that tell a browser which pages may call the server, and that it has to log in. */
void access_add_headers(struct http_request *r)
{
    const char *origin = allowed_origin(r);
    bool has_users = r->server->users != NULL;

    reply_header(r, "Access-Control-Allow-Methods", "OPTIONS, GET, POST");
    reply_header(r, "Access-Control-Allow-Headers",
        has_users || r->is_for_libsql ? "Content-Type, Authorization" : "Content-Type");
    if (r->is_for_events) {
        reply_header(r, "Access-Control-Allow-Headers", LAST_EVENT_ID ", Cache-Control");
    }
    if (origin != NULL) {
        reply_header(r, MHD_HTTP_HEADER_ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        reply_header(r, MHD_HTTP_HEADER_VARY, MHD_HTTP_HEADER_ORIGIN);
    }
    if (has_users) {
        reply_header(r, "Access-Control-Allow-Credentials", "true");
        reply_header(r, MHD_HTTP_HEADER_WWW_AUTHENTICATE, "Basic realm=\"rqlite\"");
    }
}
