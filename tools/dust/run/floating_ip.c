#include "tools/dust/run/floating_ip.h"

#include <arpa/inet.h>
#include <errno.h>
#include <libmnl/libmnl.h>
#include <linux/rtnetlink.h>
#include <string.h>

#include "tools/dust/common/complain.h"

#define REQUEST_SIZE 256
#define ANSWER_SIZE 32768 /* the most that the kernel puts into one part of a list */
#define USE_FREE "Use a free address of the machines' network"

/* ---- netlink ---- */

/* Sends the request, and passes each part of the answer to `visit`, which may be NULL. False, with errno. */
static bool ask_kernel(const struct nlmsghdr *request, mnl_cb_t visit, void *ctx)
{
    _Alignas(struct nlmsghdr) char answer[ANSWER_SIZE];
    struct mnl_socket *netlink = mnl_socket_open2(NETLINK_ROUTE, SOCK_CLOEXEC);
    int rv, error;

    if (netlink == NULL) {
        return false;
    }
    rv = mnl_socket_sendto(netlink, request, request->nlmsg_len) < 0 ? MNL_CB_ERROR : MNL_CB_OK;
    while (rv == MNL_CB_OK) {
        ssize_t n = mnl_socket_recvfrom(netlink, answer, sizeof answer);

        rv = n < 0 ? MNL_CB_ERROR : mnl_cb_run(answer, (size_t)n, 0, 0, visit, ctx);
    }
    error = errno;
    mnl_socket_close(netlink);
    errno = error;
    return rv == MNL_CB_STOP;
}

/* Lists the routes or the addresses of one family. */
static bool list(uint16_t type, int family, mnl_cb_t visit, void *ctx)
{
    _Alignas(struct nlmsghdr) char buffer[REQUEST_SIZE] = {0};
    struct nlmsghdr *request = mnl_nlmsg_put_header(buffer);
    struct rtgenmsg *body = mnl_nlmsg_put_extra_header(request, sizeof *body);

    request->nlmsg_type = type;
    request->nlmsg_flags = NLM_F_REQUEST | NLM_F_DUMP;
    body->rtgen_family = (unsigned char)family;
    return ask_kernel(request, visit, ctx);
}

/* Returns the value of an attribute that has at least `size` bytes, or NULL. */
static const void *attribute(const struct nlmsghdr *message, size_t header_size, uint16_t type, size_t size)
{
    const char *end = mnl_nlmsg_get_payload_tail(message);
    const struct nlattr *a = mnl_nlmsg_get_payload_offset(message, header_size);

    for (; mnl_attr_ok(a, (int)(end - (const char *)a)); a = mnl_attr_next(a)) {
        if (mnl_attr_get_type(a) == type && mnl_attr_get_payload_len(a) >= size) {
            return mnl_attr_get_payload(a);
        }
    }
    return NULL;
}

/* ---- its network ---- */

struct route_search {
    const struct floating_ip *ip;
    unsigned interface, prefix;
    uint32_t metric;
};

static bool bit_at(const uint8_t *bytes, unsigned i)
{
    return (bytes[i / 8] & 0x80U >> i % 8) != 0;
}

static bool is_in_network(const struct floating_ip *ip, const uint8_t *network, unsigned prefix)
{
    for (unsigned i = 0; i < prefix; i++) {
        if (bit_at(ip->bytes, i) != bit_at(network, i)) {
            return false;
        }
    }
    return true;
}

static int consider_route(const struct nlmsghdr *message, void *ctx)
{
    struct route_search *best = ctx;
    const struct rtmsg *route = mnl_nlmsg_get_payload(message);
    const uint8_t *network = attribute(message, sizeof *route, RTA_DST, best->ip->size);
    const uint32_t *interface = attribute(message, sizeof *route, RTA_OIF, sizeof *interface);
    const uint32_t *priority = attribute(message, sizeof *route, RTA_PRIORITY, sizeof *priority);
    bool has_gateway = attribute(message, sizeof *route, RTA_GATEWAY, 0) != NULL ||
                       attribute(message, sizeof *route, RTA_VIA, 0) != NULL;
    uint32_t metric = priority != NULL ? *priority : 0;

    if (route->rtm_family != best->ip->family || route->rtm_type != RTN_UNICAST || has_gateway || network == NULL ||
        interface == NULL || !is_in_network(best->ip, network, route->rtm_dst_len)) {
        return MNL_CB_OK;
    }
    if (route->rtm_dst_len > best->prefix || (route->rtm_dst_len == best->prefix && metric < best->metric)) {
        best->interface = *interface;
        best->prefix = route->rtm_dst_len;
        best->metric = metric;
    }
    return MNL_CB_OK;
}

static struct route_search find_route(const struct floating_ip *ip)
{
    struct route_search best = {.ip = ip};

    return list(RTM_GETROUTE, ip->family, consider_route, &best) ? best : (struct route_search){.ip = ip};
}

unsigned floating_ip_interface(const struct floating_ip *ip)
{
    return find_route(ip).interface;
}

/* ---- the machine's addresses ---- */

struct address_search {
    const struct floating_ip *ip;
    enum floating_presence presence;
    unsigned interface;
};

static bool is_kept_by_dust(const struct nlmsghdr *message)
{
    const struct ifaddrmsg *address = mnl_nlmsg_get_payload(message);
    const struct ifa_cacheinfo *life = attribute(message, sizeof *address, IFA_CACHEINFO, sizeof *life);
    bool is_alone = address->ifa_prefixlen == (address->ifa_family == AF_INET ? 32 : 128);

    return is_alone && life != NULL && life->ifa_valid <= FLOATING_LIFETIME_MAX_S;
}

static int note_if_kept(const struct nlmsghdr *message, void *ctx)
{
    bool *is_found = ctx;

    *is_found = *is_found || is_kept_by_dust(message);
    return MNL_CB_OK;
}

bool floating_ip_any_is_held(void)
{
    bool is_found = false;

    list(RTM_GETADDR, AF_UNSPEC, note_if_kept, &is_found);
    return is_found;
}

static int consider_address(const struct nlmsghdr *message, void *ctx)
{
    struct address_search *s = ctx;
    const struct ifaddrmsg *address = mnl_nlmsg_get_payload(message);
    const void *bytes = attribute(message, sizeof *address, IFA_LOCAL, s->ip->size);

    if (bytes == NULL) {
        bytes = attribute(message, sizeof *address, IFA_ADDRESS, s->ip->size);
    }
    if (address->ifa_family != s->ip->family || bytes == NULL || memcmp(bytes, s->ip->bytes, s->ip->size) != 0) {
        return MNL_CB_OK;
    }
    if (!is_kept_by_dust(message)) {
        s->presence = FLOATING_OWN;
    } else if (s->presence != FLOATING_OWN) {
        s->presence = FLOATING_HELD;
        s->interface = address->ifa_index;
    }
    return MNL_CB_OK;
}

enum floating_presence floating_ip_presence(const struct floating_ip *ip, unsigned *interface)
{
    struct address_search s = {.ip = ip, .presence = FLOATING_ABSENT};

    if (!list(RTM_GETADDR, ip->family, consider_address, &s)) {
        return FLOATING_UNKNOWN;
    }
    if (interface != NULL && s.presence == FLOATING_HELD) {
        *interface = s.interface;
    }
    return s.presence;
}

/* A lifetime of 0 removes the address. */
static bool change(const struct floating_ip *ip, unsigned interface, unsigned lifetime_s)
{
    _Alignas(struct nlmsghdr) char buffer[REQUEST_SIZE] = {0};
    struct nlmsghdr *request = mnl_nlmsg_put_header(buffer);
    struct ifaddrmsg *address = mnl_nlmsg_put_extra_header(request, sizeof *address);
    bool is_v6 = ip->family == AF_INET6;
    struct ifa_cacheinfo life = {.ifa_valid = lifetime_s, .ifa_prefered = is_v6 ? 0 : lifetime_s};

    request->nlmsg_type = lifetime_s != 0 ? RTM_NEWADDR : RTM_DELADDR;
    request->nlmsg_flags = NLM_F_REQUEST | NLM_F_ACK;
    address->ifa_family = (uint8_t)ip->family;
    address->ifa_prefixlen = (uint8_t)(ip->size * 8);
    address->ifa_index = interface;
    mnl_attr_put(request, IFA_LOCAL, ip->size, ip->bytes);
    mnl_attr_put(request, IFA_ADDRESS, ip->size, ip->bytes);
    if (lifetime_s != 0) {
        request->nlmsg_flags |= NLM_F_CREATE | NLM_F_REPLACE;
        mnl_attr_put(request, IFA_CACHEINFO, sizeof life, &life);
        mnl_attr_put_u32(request, IFA_FLAGS, IFA_F_NOPREFIXROUTE | (is_v6 ? IFA_F_NODAD : 0));
    }
    return ask_kernel(request, NULL, NULL);
}

/* The kernel checks the privilege before it finds that there is no interface 0. */
bool floating_ip_may_change(void)
{
    return change(&(struct floating_ip){.family = AF_INET, .size = 4}, 0, 0) || errno != EPERM;
}

bool floating_ip_hold(const struct floating_ip *ip, unsigned interface, unsigned lifetime_s)
{
    return change(ip, interface, lifetime_s < FLOATING_LIFETIME_MAX_S ? lifetime_s : FLOATING_LIFETIME_MAX_S);
}

bool floating_ip_drop(const struct floating_ip *ip)
{
    unsigned interface = 0;
    enum floating_presence presence = floating_ip_presence(ip, &interface);

    if (presence == FLOATING_HELD) {
        return change(ip, interface, 0) || errno == EADDRNOTAVAIL;
    }
    return presence != FLOATING_UNKNOWN;
}

/* ---- checks ---- */

/* Returns what kind of special address it is, or NULL. */
static const char *special_kind(const struct floating_ip *ip)
{
    struct in6_addr v6;

    memcpy(&v6, ip->bytes, sizeof v6);
    if (ip->family == AF_INET ? ip->bytes[0] == IN_LOOPBACKNET : IN6_IS_ADDR_LOOPBACK(&v6)) {
        return "a loopback address";
    }
    if (ip->family == AF_INET ? ip->bytes[0] >> 4 == 0xe : IN6_IS_ADDR_MULTICAST(&v6)) {
        return "a multicast address";
    }
    if (ip->family == AF_INET6 && IN6_IS_ADDR_LINKLOCAL(&v6)) {
        return "a link-local address";
    }
    if (ip->bytes[0] == 0 || (ip->family == AF_INET && ip->bytes[0] >> 4 == 0xf)) {
        return "a reserved address";
    }
    return NULL;
}

bool floating_ip_read(const char *value, struct floating_ip *out)
{
    bool is_v6 = strchr(value, ':') != NULL;

    *out = (struct floating_ip){.family = is_v6 ? AF_INET6 : AF_INET, .size = is_v6 ? 16 : 4};
    return inet_pton(out->family, value, out->bytes) == 1 &&
           inet_ntop(out->family, out->bytes, out->text, sizeof out->text) != NULL;
}

int floating_ip_parse(const char *value, struct floating_ip *out)
{
    const char *kind;

    if (strchr(value, '/') != NULL) {
        return complain(EXIT_USAGE, "--address %s: leave out the prefix length. dust finds the network itself", value);
    }
    if (!floating_ip_read(value, out)) {
        return complain(EXIT_USAGE,
            "--address: '%s' is not an IP address. Give one such as 10.0.0.50 or fd00::50, and no name or port", value);
    }
    kind = special_kind(out);
    return kind != NULL ? complain(EXIT_USAGE, "--address %s is %s. " USE_FREE, value, kind) : EXIT_OK;
}

/* Are all bits behind the prefix equal to `bit`? Networks of one or two addresses reserve none. */
static bool has_host_part(const struct floating_ip *ip, unsigned prefix, bool bit)
{
    for (unsigned i = prefix; i < ip->size * 8; i++) {
        if (bit_at(ip->bytes, i) != bit) {
            return false;
        }
    }
    return prefix + 1 < ip->size * 8;
}

int floating_ip_check(const struct floating_ip *ip, bool needs_route)
{
    enum floating_presence presence = floating_ip_presence(ip, NULL);
    struct route_search route;

    if (presence == FLOATING_UNKNOWN) {
        return complain(EXIT_FAILED, "cannot list this machine's addresses: %s. dust needs AF_NETLINK for --address",
            strerror(errno));
    }
    if (presence == FLOATING_OWN) {
        return complain(EXIT_USAGE, "--address %s is this machine's own address. " USE_FREE, ip->text);
    }
    route = find_route(ip);
    if (route.interface == 0 && needs_route) {
        return complain(EXIT_USAGE,
            "--address %s is in no network that this machine is directly attached to. " USE_FREE
            ", which `ip route` shows",
            ip->text);
    }
    if (route.interface != 0 && has_host_part(ip, route.prefix, false)) {
        return complain(EXIT_USAGE, "--address %s is the address of the network itself. " USE_FREE, ip->text);
    }
    if (route.interface != 0 && ip->family == AF_INET && has_host_part(ip, route.prefix, true)) {
        return complain(EXIT_USAGE, "--address %s is the network's broadcast address. " USE_FREE, ip->text);
    }
    return EXIT_OK;
}
