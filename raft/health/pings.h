/* pings - finds a follower that this follower cannot reach.
 *
 * Raft's followers talk only to the leader. So a closed path between two of them shows only when the leader fails, and they
 * cannot elect another. To find it sooner, each follower sends the others an empty RPC_HEALTH once a second, and names in its own
 * health line a member that the leader hears and it does not.
 *
 * Invariant: only a member whose line says that it pings is sent any, or is expected to send them.
 *
 * Failure cases
 *   - A member is down, or there is no leader: its line grows old, and it is not named.
 *
 * Event loop only. */
#ifndef DUST_RAFT_HEALTH_PINGS_H
#define DUST_RAFT_HEALTH_PINGS_H

#include "raft/core/state.h"
#include "raft/net/health_line.h"

/* It begins as zeros. */
struct pings {
    uint64_t due_ms;
    uint64_t unheard_since_ms; /* 0: all are heard */
};

/* Call both several times a second. The second fills in that part of this member's line. */
void pings_send(struct node *n, struct pings *p);
void pings_summarize(struct node *n, struct pings *p, struct health_line *line);

#endif
