#include "tools/dust/http/listener.h"

#include <errno.h>
#include <netdb.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tools/dust/http/certificate.h"
#include "tools/dust/http/exchange.h"
#include "tools/dust/http/util/endpoint.h"
#include "tools/dust/http/util/socket_owner.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"

#define EXCESS_CONNECTIONS 256u /* are accepted beyond the limit, to be told of it; any more are closed at once */
#define STACK_BYTES ((size_t)4 << 20)
#define FILES_PER_CONNECTION 4u /* its socket, a spool, and the files of a session */

#define BIND_AGAIN_MS 20

struct listener {
    struct MHD_Daemon *daemon;
    bool has_certificate;
};

/* Converts a socket address to a numeric host and port. */
static bool describe(const struct sockaddr *address, socklen_t size, struct endpoint *out)
{
    char port[8];

    *out = (struct endpoint){.port = -1};
    if (getnameinfo(address, size, out->host, sizeof out->host, port, sizeof port, NI_NUMERICHOST | NI_NUMERICSERV)) {
        return false;
    }
    out->port = (int)strtol(port, NULL, 10);
    return true;
}

/* Binds the socket, and tries again for `patience_ms` while the address is in use. */
static bool bind_with_retries(int fd, const struct addrinfo *at, uint64_t patience_ms)
{
    uint64_t until_ms = clock_ms() + patience_ms;

    while (bind(fd, at->ai_addr, at->ai_addrlen) != 0) {
        if (errno != EADDRINUSE || clock_ms() >= until_ms) {
            return false;
        }
        poll(NULL, 0, BIND_AGAIN_MS);
    }
    return true;
}

/* Listens at one resolved address, and sets s->bound. Returns the socket, or -1 with the reason in `error`. */
static int listen_at(struct server *s, const struct addrinfo *at, char error[HTTP_ERROR_MAX])
{
    struct sockaddr_storage bound;
    socklen_t size = sizeof bound;
    struct endpoint e;
    bool is_for_local_users = s->users == NULL && !server_is_probe(s);
    int fd, on = 1;

    /* The resolved address is checked, because a name does not show whether other machines can reach it. */
    if (is_for_local_users && !(describe(at->ai_addr, at->ai_addrlen, &e) && endpoint_is_loopback(&e))) {
        snprintf(error, HTTP_ERROR_MAX,
            "--http %s is not a loopback address, so anybody who can reach it could read and change the database. "
            "Add --auth FILE, or listen on 127.0.0.1",
            s->options.listen);
        return -1;
    }
    fd = socket(at->ai_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0 || setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) != 0 ||
        !bind_with_retries(fd, at, s->options.patience_ms) || listen(fd, SOMAXCONN) != 0 ||
        getsockname(fd, (struct sockaddr *)&bound, &size) != 0 || !describe((struct sockaddr *)&bound, size, &e)) {
        snprintf(error, HTTP_ERROR_MAX, "%s: cannot listen on %s: %s. Choose another address or port", server_flag(s),
            s->options.listen, strerror(errno));
        fd_close(fd);
        return -1;
    }
    s->socket_owners = is_for_local_users ? socket_owners_new(fd) : NULL;
    if (is_for_local_users && s->socket_owners == NULL) {
        snprintf(error, HTTP_ERROR_MAX, "out of memory");
        fd_close(fd);
        return -1;
    }
    endpoint_format(&e, s->bound, sizeof s->bound);
    if (s->options.cert == NULL && s->users != NULL && !endpoint_is_loopback(&e)) {
        server_log(s, "warning: HTTP passwords and data cross the network unencrypted. Add --http-cert and --http-key");
    }
    return fd;
}

/* Resolves the address, and listens there. A name with several addresses gets its first IPv4 address, as the members' own
 * addresses do. */
static int open_socket(struct server *s, char error[HTTP_ERROR_MAX])
{
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICSERV}, *found, *chosen;
    struct endpoint e;
    char port[16];
    int rv;

    if (!endpoint_parse(s->options.listen, &e) || e.scheme != NULL || e.port < 0) {
        snprintf(error, HTTP_ERROR_MAX, "%s: \"%.300s\" is not HOST:PORT, such as 127.0.0.1:4001 or [::1]:4001",
            server_flag(s), s->options.listen);
        return -1;
    }
    snprintf(port, sizeof port, "%d", e.port);
    rv = getaddrinfo(e.host[0] != '\0' ? e.host : "0.0.0.0", port, &hints, &found);
    if (rv != 0) {
        snprintf(error, HTTP_ERROR_MAX, "%s: cannot resolve %s: %s. Check the name", server_flag(s), e.host,
            gai_strerror(rv));
        return -1;
    }
    for (chosen = found; chosen->ai_family != AF_INET && chosen->ai_next != NULL;) {
        chosen = chosen->ai_next;
    }
    rv = listen_at(s, chosen->ai_family == AF_INET ? chosen : found, error);
    freeaddrinfo(found);
    return rv;
}

/* Raises the limit on open files as far as allowed, and lowers max_connections to fit it. Clients must not be able to
 * use up the descriptors that the member needs for its log. */
static void fit_to_file_limit(struct server *s)
{
    uint64_t most = fd_raise_limit() / FILES_PER_CONNECTION;

    /* The connections that are accepted only to be refused need descriptors too. */
    most = most > 2 * EXCESS_CONNECTIONS ? most - EXCESS_CONNECTIONS : most / 2 + 1;
    if (most < s->options.max_connections) {
        s->options.max_connections = most;
        server_log(s,
            "warning: HTTP is limited to %llu connections. For more, raise the limit on open files (ulimit -n)",
            (unsigned long long)most);
    }
}

/* Starts libmicrohttpd on the listening socket, with the callbacks of exchange.h. */
static struct MHD_Daemon *start_daemon(struct server *s, int fd)
{
    const struct http_options *o = &s->options;
    unsigned flags = MHD_USE_THREAD_PER_CONNECTION | MHD_USE_POLL_INTERNAL_THREAD | MHD_USE_ITC;
    struct MHD_OptionItem tls[] = {{MHD_OPTION_HTTPS_CERT_CALLBACK, 0, __extension__(void *) certificate_for_handshake},
        {MHD_OPTION_HTTPS_PRIORITIES, 0, (void *)"NORMAL:-VERS-TLS1.0:-VERS-TLS1.1"}, {MHD_OPTION_END, 0, NULL}};
    struct MHD_OptionItem limits[] = {{MHD_OPTION_LISTEN_SOCKET, fd, NULL},
        {MHD_OPTION_CONNECTION_LIMIT, (intptr_t)(o->max_connections + EXCESS_CONNECTIONS), NULL},
        {MHD_OPTION_CONNECTION_TIMEOUT, (intptr_t)((o->idle_ms + 999) / 1000), NULL},
        {MHD_OPTION_CONNECTION_MEMORY_LIMIT, (intptr_t)o->max_header, NULL},
        {MHD_OPTION_THREAD_STACK_SIZE, (intptr_t)STACK_BYTES, NULL}, {MHD_OPTION_END, 0, NULL}};

    /* Without a certificate, the list of TLS options ends at its first item. */
    if (o->cert == NULL) {
        tls[0].option = MHD_OPTION_END;
    }
    return MHD_start_daemon(flags | (o->cert != NULL ? MHD_USE_TLS : 0), 0, NULL, NULL, exchange_step, s,
        MHD_OPTION_ARRAY, limits, MHD_OPTION_ARRAY, tls, MHD_OPTION_NOTIFY_CONNECTION, exchange_connection, s,
        MHD_OPTION_URI_LOG_CALLBACK, exchange_begin, s, MHD_OPTION_NOTIFY_COMPLETED, exchange_end, s, MHD_OPTION_END);
}

/* Loads the certificate if there is one, opens the socket, and starts libmicrohttpd on it. */
struct listener *listener_start(struct server *s, char error[HTTP_ERROR_MAX])
{
    struct listener *l = calloc(1, sizeof *l);
    int fd = -1;

    if (l == NULL) {
        snprintf(error, HTTP_ERROR_MAX, "out of memory");
        return NULL;
    }
    l->has_certificate = s->options.cert != NULL;
    if (!l->has_certificate || certificate_load(s, error)) {
        fd = open_socket(s, error);
    }
    if (fd >= 0) {
        fit_to_file_limit(s);
        l->daemon = start_daemon(s, fd);
        snprintf(error, HTTP_ERROR_MAX, "cannot start the HTTP server: memory, threads or open files have run out");
    }
    if (l->daemon == NULL) {
        listener_stop(l);
        return NULL;
    }
    return l;
}

void listener_stop(struct listener *l)
{
    if (l == NULL) {
        return;
    }
    if (l->daemon != NULL) {
        MHD_stop_daemon(l->daemon);
    }
    if (l->has_certificate) {
        certificate_free();
    }
    free(l);
}
