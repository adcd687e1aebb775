/* neighbours - tells the hosts of a link who has an address, and asks them: by ARP, or by IPv6's neighbour discovery.
 *
 * Sending needs CAP_NET_RAW. Any thread. */
#ifndef DUST_TOOLS_RUN_NEIGHBOURS_H
#define DUST_TOOLS_RUN_NEIGHBOURS_H

#include "tools/dust/run/floating_ip.h"

bool neighbours_may_send(void);

/* Is the interface up, with a carrier? */
bool neighbours_are_reachable(unsigned interface);

/* Does the interface find its neighbours by Ethernet addresses? A tunnel does not. */
bool neighbours_use_ethernet(unsigned interface);

/* Sends one announcement, which replaces what the hosts have cached. The machine must have the address. */
bool neighbours_announce(const struct floating_ip *ip, unsigned interface);

/* Does another host answer for the address within a second? False also if the question cannot be sent. */
bool neighbours_have(const struct floating_ip *ip, unsigned interface);

#endif
