/* socket - where the TCP sockets of this process lead, as the kernel knows it. Any thread. */
#ifndef DUST_RAFT_SOCKET_H
#define DUST_RAFT_SOCKET_H

#include <stdbool.h>

#include "raft/identity/member.h"

/* The address that a socket is bound to, or, if `other`, the one it is connected to. False: it has none of that kind.
 */
bool socket_address(int fd, bool other, struct address *a);

/* Is a socket of this process connected to this address? Looks at all descriptors. True also if that cannot be told. */
bool socket_leads_to(const char *address);

#endif
