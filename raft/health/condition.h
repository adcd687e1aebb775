/* condition - whether this member has all of the cluster's data, and which keys it has, for its health line.
 *
 * Nothing notices that the file of a sleeping database has gone. So once a second, the next few files are looked for.
 *
 *   idle ──a second──▶ looking in the thread pool ──▶ idle, and the next look begins at a file that was missing
 *
 * Invariants
 *   - A file counts as missing only if two looks in a row have missed it.
 *   - Of a key, only the fingerprint is told, which every message has in the clear.
 *
 * If the file system hangs, only the look waits. Event loop only. */
#ifndef DUST_RAFT_HEALTH_CONDITION_H
#define DUST_RAFT_HEALTH_CONDITION_H

#include "raft/core/state.h"
#include "raft/net/health_line.h"

/* Allocates the state. NULL: out of memory. */
struct condition *condition_new(void);

/* Fills in that part of this member's line. Call it several times a second. */
void condition_summarize(struct node *n, struct health_line *line);

/* On the leader, for each report of another member: has its log stood still for a while, although it lacks entries? */
bool condition_has_stalled(struct node *n, raft_id id);

#endif
