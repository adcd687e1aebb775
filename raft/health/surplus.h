/* surplus - a voter that the cluster does not need gives up its vote while it is away.
 *
 * The cluster keeps three voters, or as many as it was meant to have (roles_kept_voters). A voter beyond those that is not
 * running only raises the majority, and instances that come and go would add such voters until no majority is left.
 *
 *   voter ──there are more than are kept, and it is stopping or silent──▶ away ──it is up and has the log──▶ voter
 *                                                                           └──the cluster is full (admit.c)──▶ removed
 *
 * To Raft a member that is away is a standby, and users see a spare. The cluster's shape has the mark (identity/shape.h).
 *
 * Invariants
 *   - Each step is an ordinary membership change, so safety depends on none of this.
 *   - The number of voters falls below the kept one only by one, and only to make way for a promotion (change_enlist).
 *   - A voter that does not answer goes before one that does, so the change keeps a majority up.
 *
 * Failure cases
 *   - The leader changes between the mark and the demotion: the next one decides again, and clears the mark of a voter.
 *   - A member that returns or joins stops during its promotion: the others can commit that without it.
 *   - A member was only slow or cut off: it is promoted as soon as it has caught up.
 *   - Half of the voters fail before one is demoted: no majority is left to demote them, as in any Raft cluster. A killed
 *     process is demoted after half an election timeout, and a silent machine after two.
 *   - A member of 0.8.0 leads: it takes a member that is away for a spare, and demotes nobody. So a fourth voter that
 *     joins asks for the leadership (join.c).
 *
 * Event loop only. */
#ifndef DUST_RAFT_HEALTH_SURPLUS_H
#define DUST_RAFT_HEALTH_SURPLUS_H

#include "raft/core/state.h"

/* Returns for how long the leader has not heard from this server. -1: that is not known. */
int64_t surplus_silence_ms(const struct node *n, const struct raft_server *server);

/* On the leader, while no change is running: begins to demote a voter that is not needed and not there. Returns false if
 * there is none. */
bool surplus_shed(struct node *n);

/* Likewise: begins to promote a member that was away and is back. */
bool surplus_restore(struct node *n);

/* May the leader be about to demote a voter, because there are too many and it has not heard one since this time? Until it
 * has, the loss of a further voter could stop the cluster. So a join waits, and with it the deploy. */
bool surplus_is_undecided(const struct node *n, uint64_t since_ms);

#endif
