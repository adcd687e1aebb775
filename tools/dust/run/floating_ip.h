/* floating_ip - a value of --address, and what this machine's kernel has and knows of it.
 *
 * dust gives a machine such an address alone, as /32 or /128, and for FLOATING_LIFETIME_MAX_S at most. That tells it from the
 * machine's own addresses, which are permanent or have a DHCP lease. It also keeps the address from becoming the source of
 * outgoing connections: no route leads from it, and an IPv6 one is deprecated from the start.
 *
 * Invariant: an address of the machine's own is never changed or removed.
 *
 * Any thread. Only the last three functions need a privilege, which is CAP_NET_ADMIN. */
#ifndef DUST_TOOLS_RUN_FLOATING_IP_H
#define DUST_TOOLS_RUN_FLOATING_IP_H

#include <netinet/in.h>
#include <stdbool.h>
#include <stdint.h>

#define FLOATING_LIFETIME_MAX_S 2U

/* The kernel looks for expired addresses at most once a second, on a coarse timer. So one may stay this much too long. */
#define FLOATING_EXPIRY_SLACK_MS 1100U

struct floating_ip {
    int family;
    unsigned size; /* 4 or 16 */
    uint8_t bytes[16];
    char text[INET6_ADDRSTRLEN];
};

enum floating_presence { FLOATING_ABSENT, FLOATING_HELD, FLOATING_OWN, FLOATING_UNKNOWN };

/* False: it is no IP address. */
bool floating_ip_read(const char *value, struct floating_ip *out);

/* Refuses what can be no such address on any machine. Returns an exit code, after complaining. */
int floating_ip_parse(const char *value, struct floating_ip *out);

/* Also refuses what cannot be one on this machine. Returns as above. */
int floating_ip_check(const struct floating_ip *ip, bool needs_route);

/* The index of the interface with the best on-link route to it, or 0 if there is none now. */
unsigned floating_ip_interface(const struct floating_ip *ip);

/* `interface` may be NULL. It is set for FLOATING_HELD. */
enum floating_presence floating_ip_presence(const struct floating_ip *ip, unsigned *interface);

/* Has the machine any address that `dust address` keeps, for whichever application? */
bool floating_ip_any_is_held(void);

bool floating_ip_may_change(void);

/* Adds or renews it. The caller has just seen that it is absent or held. False, with errno. */
bool floating_ip_hold(const struct floating_ip *ip, unsigned interface, unsigned lifetime_s);

/* Returns whether dust's address is known to be gone. */
bool floating_ip_drop(const struct floating_ip *ip);

#endif
