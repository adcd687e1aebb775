/* spares - a spare takes the place of a voter that has been down for `replace_after`.
 *
 * To Raft a spare is a standby. It is one that was started with role=spare or has been a voter, and that nobody has demoted on
 * purpose. Each member knows that of itself, and tells the others (reports.h). The leader makes two ordinary changes:
 *
 *   idle ──a voter is overdue, and a spare is up──▶ promoting ──the spare votes──▶ retiring ──the voter is a standby──▶ idle
 *
 * The voter that was retired is a spare when it returns. A spare also takes the place of a voter that was removed. The
 * cluster's shape (membership/roles.h) says how many voters there should be, and which one is being replaced.
 *
 * Invariants
 *   - The promotion comes first, so the cluster never has fewer voters than before.
 *   - Each change needs a majority of the new voters to be up (membership/change.c).
 *   - A voter's time counts only while the cluster has a leader, so a long outage of all replaces nobody.
 *
 * Failure cases
 *   - The voter returns, or the spare fails, before the promotion: the leader starts over.
 *   - The voter returns after the promotion: it is retired all the same.
 *   - The leader changes before the promotion: every member has counted the time, and the next one goes on.
 *   - It changes between the two steps. The next leader finds in the shape whom to retire.
 *   - An operator promotes the spare. A promoted spare claims its role for as long as a voter is down. So the
 *     leader finds an even number of voters, one of them a spare, and only retires. If the voter is back by then, the
 *     cluster keeps one voter more.
 *
 * Event loop only. */
#ifndef DUST_RAFT_HEALTH_SPARES_H
#define DUST_RAFT_HEALTH_SPARES_H

#include "raft/core/state.h"

/* Allocates the state. NULL: out of memory. */
struct spares *spares_new(void);

void spares_tick(struct node *n);

/* On the leader, while no change is running: takes the next step of a replacement, or of surplus.h. Returns false if there
 * is none. */
bool spares_continue(struct node *n);

/* Likewise, if a spare is up: has it replace a voter that is stopping. Returns false if its option forbids that. */
bool spares_relieve(struct node *n, raft_id voter);

/* Is this member a spare, or one that has just been promoted? */
bool spares_claims_role(const struct node *n);

/* Is this server of the configuration a spare, as far as this member knows? */
bool spares_is_spare(const struct node *n, const struct raft_server *server);

#endif
