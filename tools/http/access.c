#include "tools/http/access.h"

#include <microhttpd.h>
#include <string.h>
#include <strings.h>

#include "tools/http/endpoint.h"
#include "tools/http/reply.h"
#include "tools/http/users.h"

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

static bool is_url_of(const char *origin, const char *scheme, const char *host)
{
    return strncasecmp(origin, scheme, strlen(scheme)) == 0 && strcasecmp(origin + strlen(scheme), host) == 0;
}

/* Until the member is open, the server has not chosen its URL. */
static const char *own_url(const struct server *s)
{
    if (atomic_load(&s->attached)) {
        return s->url;
    }
    return s->options.advertise != NULL ? s->options.advertise : s->options.listen;
}

/* Behind a proxy that adds TLS, a page of this server has the scheme of the advertised URL. */
static bool is_own_origin(const struct http_request *r, const char *origin, const char *host)
{
    return strcasecmp(origin, own_url(r->server)) == 0 ||
           (host != NULL && is_url_of(origin, r->server->options.cert != NULL ? "https://" : "http://", host));
}

static bool has_host(const char *address, const struct endpoint *asked)
{
    struct endpoint own;

    return endpoint_parse(address, &own) && strcasecmp(own.host, asked->host) == 0;
}

/* The port does not matter: a tunnel changes it. */
static bool is_own_host(const struct server *s, const char *host)
{
    struct endpoint asked;

    return strchr(host, '/') == NULL && endpoint_parse(host, &asked) &&
           (endpoint_is_loopback(&asked) || has_host(own_url(s), &asked) || has_host(s->options.listen, &asked));
}

bool access_check_site(struct http_request *r)
{
    const char *origin = request_header(r, MHD_HTTP_HEADER_ORIGIN), *host = request_header(r, MHD_HTTP_HEADER_HOST);

    if (r->server->users == NULL && host != NULL && !is_own_host(r->server, host)) {
        reply_error(r, MHD_HTTP_FORBIDDEN,
            "the Host header does not name this server. Connect to localhost, or start the server with --auth, or "
            "with this name in --http-advertise");
    } else if (origin != NULL && !is_own_origin(r, origin, host) &&
               !is_listed(r->server->options.allow_origin, origin)) {
        reply_error(r, MHD_HTTP_FORBIDDEN,
            "web pages from this Origin may not use the server. To allow them, start it with --http-allow-origin");
    }
    return r->status == 0;
}

/* A browser forgets its login at a 401, and asks for it again. So the console is told 403 if the login is good. */
bool access_check_permissions(struct http_request *r, unsigned needed)
{
    const char *sender = request_header(r, "X-Requested-With");
    unsigned granted;

    if (r->server->users == NULL) {
        return true;
    }
    granted = users_permissions(r->server->users, request_header(r, MHD_HTTP_HEADER_AUTHORIZATION));
    if ((needed & ~granted) == 0) {
        return true;
    }
    if ((granted & LOGGED_IN) != 0 && sender != NULL && strcmp(sender, "dust-console") == 0) {
        reply_error(r, MHD_HTTP_FORBIDDEN, "this user lacks a permission. Add it in the users file");
    } else {
        reply_empty(r, MHD_HTTP_UNAUTHORIZED);
    }
    return false;
}

/* Browsers take only one origin, so of a list it is the request's. */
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

void access_add_headers(struct http_request *r)
{
    const char *origin = allowed_origin(r);
    bool has_users = r->server->users != NULL;

    reply_header(r, "Access-Control-Allow-Methods", "OPTIONS, GET, POST");
    reply_header(r, "Access-Control-Allow-Headers", has_users ? "Content-Type, Authorization" : "Content-Type");
    if (origin != NULL) {
        reply_header(r, MHD_HTTP_HEADER_ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        reply_header(r, MHD_HTTP_HEADER_VARY, MHD_HTTP_HEADER_ORIGIN);
    }
    if (has_users) {
        reply_header(r, "Access-Control-Allow-Credentials", "true");
        reply_header(r, MHD_HTTP_HEADER_WWW_AUTHENTICATE, "Basic realm=\"rqlite\"");
    }
}
