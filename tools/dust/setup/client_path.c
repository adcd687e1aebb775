#include "tools/dust/setup/client_path.h"

#include <errno.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

#include "tools/dust/cli/config_file.h"
#include "tools/dust/common/text.h"
#include "tools/dust/run/address.h"
#include "tools/dust/run/floating_ip.h"
#include "tools/dust/setup/dialog.h"
#include "tools/dust/setup/installation.h"

#define CONNECT_S 1

/* Returns 0 or an errno value. */
static int try_connection(const char *ip, unsigned port)
{
    const struct addrinfo numeric = {.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV, .ai_socktype = SOCK_STREAM};
    const struct timeval limit = {.tv_sec = CONNECT_S};
    struct addrinfo *found;
    int fd, error = 0;

    if (getaddrinfo(ip, formatted("%u", port), &numeric, &found) != 0) {
        return EINVAL;
    }
    fd = socket(found->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0 || setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof limit) != 0 ||
        connect(fd, found->ai_addr, found->ai_addrlen) != 0) {
        error = errno == EINPROGRESS ? ETIMEDOUT : errno;
    }
    close(fd);
    freeaddrinfo(found);
    return error;
}

/* Returns the next port of a list, or 0 at its end. */
static unsigned next_port(const char **list)
{
    char *end;
    unsigned port = (unsigned)strtoul(*list, &end, 10);

    *list = end;
    return port;
}

/* A port that is only for loopback, or for the machine's own address, is not meant for the clients of this one. */
static void find_open_ports(const char *ip, const char *ports, char out[PORTS_TEXT_SIZE])
{
    const char *open = "";

    for (unsigned port; (port = next_port(&ports)) != 0;) {
        if (try_connection(ip, port) == 0) {
            open = formatted("%s%s%u", open, open[0] != '\0' ? " " : "", port);
        }
    }
    snprintf(out, PORTS_TEXT_SIZE, "%s", open);
}

void client_path_find(struct client_path *path, const char *flags_path, const char *ports)
{
    static struct config flags;
    struct selection *all = &path->addresses;
    struct floating_ip ip;

    if (flags_path == NULL || config_load(flags_path, &flags, NULL) != DUST_OK) {
        return;
    }
    for (const struct config_line *line = flags.lines; line < flags.lines + flags.n; line++) {
        bool is_address = line->name != NULL && line->value != NULL && strcmp(line->name, "--address") == 0;

        if (is_address && all->n < SELECTION_MAX && floating_ip_read(unquoted(line->value), &ip)) {
            find_open_ports(ip.text, ports, path->ports[all->n]);
            all->items[all->n++] = formatted("%s", ip.text);
        }
    }
    config_free(&flags);
}

const char *client_path_lacks(const struct client_path *path)
{
    for (unsigned i = 0; i < path->addresses.n; i++) {
        const char *ip = path->addresses.items[i], *ports = path->ports[i];

        if (ports[0] == '\0' && !address_is_here(ip) && !address_is_answered_elsewhere(ip)) {
            return formatted("no machine answers for the address %s", ip);
        }
        for (unsigned port; (port = next_port(&ports)) != 0;) {
            int error = try_connection(ip, port);

            if (error != 0) {
                return formatted("a client cannot connect to port %u of %s: %s", port, ip, strerror(error));
            }
        }
    }
    return NULL;
}

void client_path_print(const struct client_path *path)
{
    if (path->addresses.n == 0) {
        print_line(
            "It has not tested how clients reach the machine that runs the application, as there is no --address.");
    }
    for (unsigned i = 0; i < path->addresses.n; i++) {
        if (path->ports[i][0] != '\0') {
            print_line(
                "At each stop, %s accepted connections on TCP port %s.", path->addresses.items[i], path->ports[i]);
        } else {
            print_line(
                "At each stop, a machine had the address %s. But the application accepts no TCP connection there.",
                path->addresses.items[i]);
            print_line("Unless it serves only UDP, make it listen on that address, or on all.");
        }
    }
}
