/* slow_leader - a leader that holds up the commits hands over: because its disk is slow, or because it hears nobody.
 *
 * Every commit waits for the leader's own disk. So the leader times single entries: how long its disk takes for one, and
 * how long until a majority has it without the leader. That needs no message, and works with followers of any release.
 *
 *   idle ──an entry is appended──▶ timing ──both times are known──▶ idle, with a new score
 *   idle, timing ──the score reaches an election timeout──▶ handing over ──libraft calls back──▶ idle
 *
 * The score adds up by how much the leader's time exceeds SLOW_FACTOR times the others', and falls when it does not. The
 * others' time is the longest of the recent ones, so disks that are all slow, however unevenly, move nothing.
 *
 * A leader whose port is closed still sends heartbeats, so nobody would campaign until it has stepped down. After an election
 * timeout in which no other voter has answered, it tells one of them to campaign.
 *
 * Invariant: for its disk, it hands over only if the other voters have just been a majority.
 *
 * Failure cases
 *   - The flush hangs: the entry that is being timed counts with the time so far.
 *   - The event loop itself waits for that flush: the followers elect another leader, as if this one were dead.
 *   - The successor does not take over: the leader goes on. Each attempt doubles the score that the next one needs, up
 *     to a limit, and for CALM_MS.
 *
 * Event loop only. */
#ifndef DUST_RAFT_HEALTH_SLOW_LEADER_H
#define DUST_RAFT_HEALTH_SLOW_LEADER_H

#include "raft/core/state.h"

/* Allocates the state. NULL: out of memory. */
struct slow_leader *slow_leader_new(void);

/* Before the log is written. */
void slow_leader_poll(struct node *n);

void slow_leader_tick(struct node *n);

#endif
