#include "tools/dust/run/neighbours.h"

#include <net/if.h>
#include <netinet/icmp6.h>
#include <netinet/if_ether.h>
#include <netpacket/packet.h>
#include <poll.h>
#include <string.h>
#include <sys/ioctl.h>

#include "vfs/util/clock.h"
#include "vfs/util/fd.h"

#define QUESTIONS 3
#define ANSWER_MS 300U
#define DISCOVERY_HOPS 255 /* hosts ignore a message with any other limit */

/* A solicitation has the same layout as an advertisement. */
struct discovery {
    struct nd_neighbor_advert head;
    struct nd_opt_hdr option;
    uint8_t hardware[ETH_ALEN];
};

/* ---- the interface ---- */

static bool ask_interface(unsigned interface, unsigned long question, struct ifreq *out)
{
    int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    bool is_known;

    *out = (struct ifreq){.ifr_ifindex = (int)interface};
    is_known = fd >= 0 && ioctl(fd, SIOCGIFNAME, out) == 0 && ioctl(fd, question, out) == 0;
    fd_close(fd);
    return is_known;
}

static bool read_hardware_address(unsigned interface, uint8_t out[ETH_ALEN])
{
    struct ifreq answer;

    if (!ask_interface(interface, SIOCGIFHWADDR, &answer) || answer.ifr_hwaddr.sa_family != ARPHRD_ETHER) {
        return false;
    }
    memcpy(out, answer.ifr_hwaddr.sa_data, ETH_ALEN);
    return true;
}

bool neighbours_are_reachable(unsigned interface)
{
    struct ifreq answer;

    return ask_interface(interface, SIOCGIFFLAGS, &answer) && (answer.ifr_flags & IFF_RUNNING) != 0;
}

bool neighbours_use_ethernet(unsigned interface)
{
    return read_hardware_address(interface, (uint8_t[ETH_ALEN]){0});
}

/* ---- messages ---- */

/* An announcement has the address as its sender. A question has none, so that it changes no host's cache. */
static bool send_arp(int fd, const struct floating_ip *ip, unsigned interface, bool is_question)
{
    struct ether_arp arp = {.ea_hdr = {.ar_hrd = htons(ARPHRD_ETHER),
                                .ar_pro = htons(ETH_P_IP),
                                .ar_hln = ETH_ALEN,
                                .ar_pln = sizeof arp.arp_spa,
                                .ar_op = htons(ARPOP_REQUEST)}};
    struct sockaddr_ll all = {.sll_family = AF_PACKET,
        .sll_protocol = htons(ETH_P_ARP),
        .sll_ifindex = (int)interface,
        .sll_halen = ETH_ALEN};

    memset(all.sll_addr, 0xff, ETH_ALEN);
    memcpy(arp.arp_tpa, ip->bytes, sizeof arp.arp_tpa);
    if (!is_question) {
        memcpy(arp.arp_spa, ip->bytes, sizeof arp.arp_spa);
    }
    return read_hardware_address(interface, arp.arp_sha) &&
           sendto(fd, &arp, sizeof arp, 0, (struct sockaddr *)&all, sizeof all) == sizeof arp;
}

static bool send_discovery(int fd, const struct floating_ip *ip, unsigned interface, bool is_question)
{
    struct discovery message = {.option.nd_opt_len = 1};
    struct sockaddr_in6 to = {.sin6_family = AF_INET6, .sin6_addr.s6_addr = {0xff, 2}, .sin6_scope_id = interface};
    struct sockaddr_in6 from = {.sin6_family = AF_INET6};

    memcpy(&message.head.nd_na_target, ip->bytes, sizeof message.head.nd_na_target);
    if (is_question) {
        message.head.nd_na_type = ND_NEIGHBOR_SOLICIT;
        message.option.nd_opt_type = ND_OPT_SOURCE_LINKADDR;

        /* The group of the hosts whose addresses end in the same three bytes. */
        to.sin6_addr.s6_addr[11] = 1;
        to.sin6_addr.s6_addr[12] = 0xff;
        memcpy(to.sin6_addr.s6_addr + 13, ip->bytes + 13, 3);
    } else {
        message.head.nd_na_type = ND_NEIGHBOR_ADVERT;
        message.head.nd_na_flags_reserved = ND_NA_FLAG_OVERRIDE;
        message.option.nd_opt_type = ND_OPT_TARGET_LINKADDR;
        to.sin6_addr.s6_addr[15] = 1; /* all hosts */

        /* The machine's own addresses may still be tentative, if the link has just come up. */
        from.sin6_addr = message.head.nd_na_target;
        if (bind(fd, (struct sockaddr *)&from, sizeof from) != 0) {
            return false;
        }
    }
    return read_hardware_address(interface, message.hardware) &&
           setsockopt(fd, IPPROTO_IPV6, IPV6_MULTICAST_HOPS, &(int){DISCOVERY_HOPS}, sizeof(int)) == 0 &&
           setsockopt(fd, IPPROTO_IPV6, IPV6_MULTICAST_LOOP, &(int){0}, sizeof(int)) == 0 &&
           sendto(fd, &message, sizeof message, 0, (struct sockaddr *)&to, sizeof to) == sizeof message;
}

static int open_socket(int family)
{
    int flags = SOCK_CLOEXEC | SOCK_NONBLOCK;

    return family == AF_INET ? socket(AF_PACKET, SOCK_DGRAM | flags, htons(ETH_P_ARP))
                             : socket(AF_INET6, SOCK_RAW | flags, IPPROTO_ICMPV6);
}

static bool send_message(int fd, const struct floating_ip *ip, unsigned interface, bool is_question)
{
    return fd >= 0 && (ip->family == AF_INET ? send_arp : send_discovery)(fd, ip, interface, is_question);
}

/* Reads one message, and returns whether its sender has the address. */
static bool receive_answer(int fd, const struct floating_ip *ip)
{
    struct nd_neighbor_advert advert;
    struct ether_arp arp;

    if (ip->family == AF_INET) {
        return recv(fd, &arp, sizeof arp, 0) == sizeof arp && memcmp(arp.arp_spa, ip->bytes, sizeof arp.arp_spa) == 0;
    }
    return recv(fd, &advert, sizeof advert, 0) == sizeof advert && advert.nd_na_type == ND_NEIGHBOR_ADVERT &&
           memcmp(&advert.nd_na_target, ip->bytes, sizeof advert.nd_na_target) == 0;
}

bool neighbours_may_send(void)
{
    int fd = open_socket(AF_INET);

    fd_close(fd);
    return fd >= 0;
}

bool neighbours_announce(const struct floating_ip *ip, unsigned interface)
{
    int fd = open_socket(ip->family);
    bool is_sent = send_message(fd, ip, interface, false);

    fd_close(fd);
    return is_sent;
}

bool neighbours_have(const struct floating_ip *ip, unsigned interface)
{
    int fd = open_socket(ip->family);
    bool is_answered = false;

    for (int i = 0; i < QUESTIONS && !is_answered && send_message(fd, ip, interface, true); i++) {
        uint64_t until_ms = clock_ms() + ANSWER_MS;

        for (uint64_t now = clock_ms(); !is_answered && now < until_ms; now = clock_ms()) {
            poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, (int)(until_ms - now));
            is_answered = receive_answer(fd, ip);
        }
    }
    fd_close(fd);
    return is_answered;
}
