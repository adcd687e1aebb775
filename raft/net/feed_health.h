/* feed_health - the causes for which a request of a webhook fails. */
#ifndef DUST_RAFT_NET_FEED_HEALTH_H
#define DUST_RAFT_NET_FEED_HEALTH_H

/* Why a webhook fails, unless that is a status of HTTP. */
enum feed_cause { CAUSE_OTHER, CAUSE_UNREACHABLE, CAUSE_CERTIFICATE, CAUSE_TIMEOUT, CAUSE_CUT, FEED_CAUSES };

#endif
