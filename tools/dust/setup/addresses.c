#include "tools/dust/setup/addresses.h"

#include <errno.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <netdb.h>
#include <netinet/in.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "raft/net/roster.h"
#include "raft/util/address_input.h"
#include "tools/dust/cli/greeting.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/setup/dialog.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"

#define USUAL_PORT 4001U
#define CALLERS_MS 5000U /* the leader connects again at least twice in this time */
#define CALLER_LOOK_MS 100

static const char *text_of(const struct sockaddr *socket_address, unsigned port)
{
    bool is_v6 = socket_address->sa_family == AF_INET6;
    char host[NI_MAXHOST] = "";

    getnameinfo(socket_address, is_v6 ? sizeof(struct sockaddr_in6) : sizeof(struct sockaddr_in), host, sizeof host,
        NULL, 0, NI_NUMERICHOST);
    return formatted(is_v6 ? "[%s]:%u" : "%s:%u", host, port);
}

/* Returns the number of the family's addresses that other machines might reach, and their list. */
static unsigned list_own(const struct ifaddrs *all, int family, const char **list)
{
    unsigned count = 0;

    *list = "";
    for (const struct ifaddrs *i = all; i != NULL; i = i->ifa_next) {
        bool is_usable = i->ifa_addr != NULL && i->ifa_addr->sa_family == family &&
                         (i->ifa_flags & (IFF_UP | IFF_RUNNING | IFF_LOOPBACK)) == (IFF_UP | IFF_RUNNING);
        const char *text = is_usable ? text_of(i->ifa_addr, USUAL_PORT) : NULL;

        /* A link-local address works only together with the name of an interface. */
        if (text != NULL && strncmp(text, "[fe80:", strlen("[fe80:")) != 0) {
            *list = formatted("%s%s%s", *list, count++ != 0 ? ", " : "", text);
        }
    }
    return count;
}

/* Chooses the first machine's address from its network interfaces, and refuses to guess if it has several. */
int addresses_choose_first(const char **out)
{
    struct ifaddrs *all = NULL;
    unsigned count;

    if (getifaddrs(&all) != 0) {
        return complain(EXIT_FAILED, "cannot list this machine's addresses: %s. Add --bind HOST:PORT", strerror(errno));
    }

    /* IPv6 counts only without IPv4, because a machine with both would always have several addresses. */
    count = list_own(all, AF_INET, out);
    if (count == 0) {
        count = list_own(all, AF_INET6, out);
    }
    freeifaddrs(all);
    if (count == 0) {
        return complain(
            EXIT_USAGE, "this machine has no address besides loopback. Connect it, or add --bind HOST:PORT");
    }
    if (count > 1) {
        return complain(
            EXIT_USAGE, "this machine has several addresses: %s. Give --bind the one that the others reach", *out);
    }
    return EXIT_OK;
}

/* Chooses this machine's address as the one from which its route leads to a member. */
int addresses_choose_towards(const char *members, const char **out)
{
    struct address listed[ROSTER_MAX];
    unsigned n = 0;

    (void)address_read_list(members, listed, ROSTER_MAX, &n, NULL);

    /* Connecting a datagram socket sends nothing. It only looks up the route, and with it this machine's address. */
    for (unsigned i = 0; i < n; i++) {
        struct sockaddr_storage own = {.ss_family = AF_UNSPEC};
        socklen_t size = sizeof own;
        int fd = greeting_open_socket(&listed[i], SOCK_DGRAM, false);

        if (fd >= 0) {
            getsockname(fd, (struct sockaddr *)&own, &size);
            close(fd);
            *out = text_of((struct sockaddr *)&own, listed[i].port);
            return EXIT_OK;
        }
    }
    return complain(EXIT_FAILED, "this machine has no route to the members at %s. Check its network", members);
}

/* Checks an address for --bind by listening on it for a moment. */
int addresses_check_free(const char *address)
{
    struct address a;
    struct err e;
    int fd;

    if (address_read(address, &a, &e) != DUST_OK) {
        return complain(EXIT_USAGE, "--bind: %s", e.text);
    }
    if (a.port == 0) {
        return complain(EXIT_USAGE, "--bind needs a fixed port here, such as %u", USUAL_PORT);
    }
    fd = greeting_open_socket(&a, SOCK_STREAM, true);
    if (fd < 0) {
        return complain(
            EXIT_FAILED, "cannot listen on %s: %s. Choose another address with --bind", a.text, strerror(errno));
    }
    close(fd);
    return EXIT_OK;
}

/* Listens at this machine's own address for a moment, and adds the first new caller to the list of members. A caller is
 * only asked whether it is a member, with the key. So a stranger gains nothing by calling. */
const char *addresses_add_callers(const char *members, const char *own)
{
    uint64_t until_ms = clock_ms() + CALLERS_MS;
    struct address a;
    int listener = address_read(own, &a, NULL) == DUST_OK ? greeting_open_socket(&a, SOCK_STREAM, true) : -1;

    while (listener >= 0 && clock_ms() < until_ms) {
        struct sockaddr_storage from = {.ss_family = AF_UNSPEC};
        socklen_t size = sizeof from;
        const char *caller;

        if (poll(&(struct pollfd){.fd = listener, .events = POLLIN}, 1, CALLER_LOOK_MS) <= 0) {
            continue;
        }

        /* Only the caller's host is learnt. Its port is taken to be the same as this machine's. */
        close(accept4(listener, (struct sockaddr *)&from, &size, SOCK_CLOEXEC));
        caller = from.ss_family != AF_UNSPEC ? text_of((struct sockaddr *)&from, a.port) : own;
        if (strstr(formatted(",%s,", members), formatted(",%s,", caller)) == NULL) {
            members = formatted("%s,%s", members, caller);
            break;
        }
    }
    fd_close(listener);
    return members;
}
