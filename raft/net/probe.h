/* probe - the two messages with which new members find each other, or a cluster (membership/bootstrap.c).
 *
 * A probe is an RPC_JOIN with a tag. A member only answers it, with RPC_PROBE_REPLY.
 *
 * Pure functions; any thread. As in messages.h, decoding checks nothing. */
#ifndef DUST_RAFT_NET_PROBE_H
#define DUST_RAFT_NET_PROBE_H

#include <stdbool.h>
#include <stdint.h>

#include "raft/net/messages.h"

/* The tag is not 0, and comes back in the reply. */
struct note probe_encode(const struct join_request *request, uint64_t tag);

/* The tag of an RPC_JOIN; 0: it is a request to join. */
uint64_t probe_tag(const struct note *note);

/* Part of the wire format. */
enum probe_state {
    PROBE_NEW = 1,       /* it has no cluster */
    PROBE_STANDBY,       /* it has no cluster, and will not be a voter */
    PROBE_BOOTSTRAPPING, /* its cluster does not accept writes yet */
    PROBE_FORMED,
};

struct probe_reply {
    uint64_t request, tag; /* of the probe */
    uint64_t state;        /* enum probe_state */
    uint64_t nonce;        /* names the sender; 0 with PROBE_FORMED */

    bool is_leaderless; /* with PROBE_FORMED: it has not heard from a leader lately */

    /* With PROBE_NEW: */
    uint64_t expect;   /* its bootstrap_expect; 0: it only joins */
    bool has_data;     /* its database is not empty */
    bool able;         /* it sees enough new members to be the founder */
    uint64_t ballot;   /* it asks for promises with this ballot; 0: it does not ask */
    uint64_t promised; /* the ballot to which it has promised itself; 0: none */
};
struct note probe_reply_encode(const struct probe_reply *m);
struct probe_reply probe_reply_decode(const struct note *note);

#endif
