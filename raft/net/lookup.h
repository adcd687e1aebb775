/* lookup - one question to the system's resolver, asked on a thread of its own. See lookup.c. Any thread. */
#ifndef DUST_RAFT_NET_LOOKUP_H
#define DUST_RAFT_NET_LOOKUP_H

#include "raft/util/address.h"

#define LOOKUP_ADDRESSES_MAX 32u

struct answer {
    unsigned n;
    struct address addresses[LOOKUP_ADDRESSES_MAX]; /* numeric, with the name's port; sorted, IPv4 first */
    /* If n is 0: DUST_NOTFOUND: there is no such name. DUST_AGAIN: the resolver could not tell. DUST_REFUSED: the name
     * has no loopback address. The text names the host. */
    struct err why;
};

struct lookup;

/* Start to look up the host of `name`. With loopback_only, other addresses are left out. NULL: no memory or thread. */
struct lookup *lookup_start(const struct address *name, bool loopback_only);

/* NULL until the answer is there. It is valid until lookup_release. Never blocks. */
const struct answer *lookup_answer(const struct lookup *l);

/* Give the lookup up, answered or not. Never blocks. NULL is fine. */
void lookup_release(struct lookup *l);

/* Fill *why with the reason for a name that has no answer yet. */
void lookup_unanswered(const struct address *name, struct err *why);

/* Look up, and wait at most `ms` for the answer. A numeric address stands for itself. Not on the event loop. */
void lookup_wait(const struct address *address, bool loopback_only, uint32_t ms, struct answer *out);

#endif
