/* committed - the configuration that is known to be committed.
 *
 * Raft uses a configuration as soon as it is in the log. Until it is committed it can still be lost with the leader, so
 * users are shown the one before it. Event loop thread only; no state. */
#ifndef DUST_RAFT_MEMBERSHIP_COMMITTED_H
#define DUST_RAFT_MEMBERSHIP_COMMITTED_H

#include <stdbool.h>

#include "raft/libraft/api.h"

struct node;

/* If the configuration in use is not known to be committed, fill *out with the previous one and return true. The caller
 * closes it. Also returns false if the previous one cannot be read, or does not have this member yet. */
bool committed_configuration(struct node *n, struct raft_configuration *out);

#endif
