/* roles - keeps the cluster's shape (identity/shape.h) through repairs, and through changes of the leader.
 *
 * Raft's configuration says who votes now. The shape says what is missing from it: a voter that was removed, or a spare
 * that was used up. health/spares.c and a member that joins fill those places. Only the leader edits the shape. It
 * sends each edit to all before it changes the configuration, and again every second, when the others send it theirs.
 * Each member keeps the newest that it has seen, also on its disk.
 *
 *   no shape ──there is a spare or a fourth voter, or a removal leaves an even number of voters──▶ known
 *   known ──a release without this file leads──▶ empty, in a newer version ──as from no shape──▶ known
 *
 * Invariants
 *   - Safety depends on none of this. It only chooses among the ordinary changes of change.c.
 *   - No voter that is running loses its vote for the sake of a number: only `retiring` does.
 *   - The shape has more than three voters only if somebody has asked for them, or if they were there before it was. A
 *     joiner asks with role=voter or bootstrap_expect.
 *   - What an operator does with `promote` and `demote` becomes the new shape.
 *
 * Failure cases
 *   - A message is lost: the next one has everything.
 *   - The file is lost, damaged or cannot be written: the member learns the shape from the others.
 *   - A new leader has missed an edit: the others tell it when they hear of its term. If it edits before that, or the
 *     old leader reached nobody, the edit is lost, and a role may have to be given again.
 *   - A change fails after its edit: the leader counts the voters and spares again.
 *
 * Event loop only. */
#ifndef DUST_RAFT_MEMBERSHIP_ROLES_H
#define DUST_RAFT_MEMBERSHIP_ROLES_H

#include "raft/core/state.h"
#include "raft/identity/shape.h"
#include "raft/net/wire.h"

#define ROLES_LEAST_KEPT 3U /* voters: the fewest that survive the loss of one */

/* Allocates the state. NULL: out of memory. */
struct roles *roles_new(void);

void roles_tick(struct node *n);

/* RPC_SHAPE has arrived. */
void roles_received(struct node *n, const struct note *note);

const struct shape *roles_shape(const struct node *n);

/* Does the shape say that this member is a spare whenever it does not vote? */
bool roles_lists(const struct node *n, raft_id id);

/* Is this server, which is another member, a spare as far as this member knows? */
bool roles_is_spare(const struct node *n, const struct raft_server *server);

/* Is this server a spare only until it returns? */
bool roles_is_away(const struct node *n, const struct raft_server *server);

/* How many voters stay voters even if they are down? */
unsigned roles_kept_voters(const struct node *n);

/* Has the leader been the same for long enough to have heard from all that are up? */
bool roles_are_settled(const struct node *n);

/* ---- on the leader ---- */

/* Takes voters and spares that the shape lacks into it. No change may be running. */
void roles_count(struct node *n);

void roles_mark(struct node *n, raft_id id, enum shape_mark mark);

/* This voter is to be retired once there are more than `voters`. With id 0, none is. */
void roles_set_retiring(struct node *n, raft_id id, uint64_t voters);

/* A change (enum node_change) that an operator has asked for is about to be made, or is in effect already. */
void roles_follow(struct node *n, int what, const struct raft_server *server);

/* The cluster is about to promote this server, which no operator has asked for. */
void roles_enlist(struct node *n, const struct raft_server *server);

/* This voter is about to become a spare until it returns. */
void roles_send_away(struct node *n, raft_id id);

/* A joiner is being promoted. `must_vote`: it has role=voter. `expected`: its bootstrap_expect. */
void roles_follow_joiner(struct node *n, raft_id id, bool must_vote, uint64_t expected);

/* Would a member that joins now be one voter too many, while the place of a spare is free? */
bool roles_lack_spare(const struct node *n, raft_id joiner);

/* A voter was removed for the process that is about to take its place: keep that free for so long. 0: no longer. */
void roles_reserve_vote(struct node *n, uint32_t ms);

/* Is a voter missing, whose place a spare should take now? */
bool roles_lack_voter(const struct node *n);

#endif
