/* feed_health - how a member's change feed or webhook is, as a health line carries it. */
#ifndef DUST_RAFT_NET_FEED_HEALTH_H
#define DUST_RAFT_NET_FEED_HEALTH_H

#include <stdint.h>

/* The values of these two travel between processes and members. */
enum feed_state_code {
    FEED_GONE,
    FEED_WORKING, /* a webhook: this member sends */
    FEED_STANDBY, /* a webhook: it is idle, because another one sends */
    FEED_FAILING,
    FEED_STOPPED, /* its process has been killed, or hangs */
    FEED_STATES
};

/* Why a webhook fails, unless that is a status of HTTP. */
enum feed_cause { CAUSE_OTHER, CAUSE_UNREACHABLE, CAUSE_CERTIFICATE, CAUSE_TIMEOUT, CAUSE_CUT, FEED_CAUSES };

enum feed_kind { KIND_FEED, KIND_WEBHOOK, FEED_KINDS };

struct feed_health {
    uint32_t state;
    uint32_t lag_s;
    uint32_t cause;
    uint32_t loss_age_s; /* since a webhook last had to leave changes out; 0: it has not */
};

#endif
