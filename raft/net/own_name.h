/* own_name - waits until a member can listen on its host name. See own_name.c. */
#ifndef DUST_RAFT_NET_OWN_NAME_H
#define DUST_RAFT_NET_OWN_NAME_H

#include "raft/net/lookup.h"
#include "vfs/util/report.h"

struct own_name_wait {
    const char *bind;
    const char *advertise; /* empty: the same as bind */
    bool keyed;            /* by more than a local key */
    uint32_t timeout_ms;   /* 0: no limit */
    struct report *report;
};

/* Wait until `bind`, if it has a host name, resolves to an address of this machine; *out is then for peers_open.
 * Unless it is keyed, also wait until a name in `advertise` resolves. DUST_REFUSED, at once: it is not keyed, and a name has
 * no loopback address. DUST_NOTFOUND: the time is up. Blocks, so not on the event loop. */
int own_name_wait(const struct own_name_wait *wait, struct answer *out, struct err *e);

/* For a member that is not keyed, before any file is changed: DUST_REFUSED if this is a name that resolves, but not to
 * loopback. Waits only a moment; own_name_wait decides about a name that takes longer. */
int own_name_check_loopback(const struct address *address, struct err *e);

#endif
