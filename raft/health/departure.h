/* departure - a member that stops in order first makes sure that the others can go on without it.
 *
 * It says in its health line that it is stopping, and asks the leader until that has done what can be done. The leader
 * demotes it if it is one voter too many (surplus.h). If the voters that stay would be no majority, a spare replaces it
 * (spares.h). Otherwise it keeps its vote, so that a restart moves no role.
 *
 *   running ──stopping──▶ announced ──the leader agrees, no majority is reachable, or the time is up──▶ free to exit
 *
 * Invariants
 *   - The leader counts no member that has announced its stop among those that stay, and promotes none. So members that
 *     stop together never rely on each other.
 *   - The leader passes the announcements on before it agrees or hands over, so its successor has them too.
 *
 * Failure cases
 *   - A message is lost, or the leader changes: the member announces and asks again.
 *   - All members stop together: there is nobody to leave the cluster to, so the leader agrees at once.
 *   - The process is killed meanwhile, or the time is up: it is a member that is down.
 *   - The leader runs 0.8.0: the member does not ask.
 *
 * Event loop only. */
#ifndef DUST_RAFT_HEALTH_DEPARTURE_H
#define DUST_RAFT_HEALTH_DEPARTURE_H

#include "raft/core/jobs.h"
#include "raft/core/state.h"
#include "raft/net/wire.h"

/* A call for forward_call: announces this member's stop, and is answered with DUST_OK once it is free to exit. */
void departure_run(struct node *n, struct job *job);

/* RPC_CHANGE with CHANGE_DEPART has arrived. */
void departure_received(struct node *n, const struct wire_head *from, const struct note *note);

#endif
