/* large_commit - no election while the members apply the last chunk of a large transaction.
 *
 * That chunk makes all its pages visible at once, which keeps the event loop busy for a time that grows with their number. Every
 * member knows when that is near, because it applies the same chunks. So each chunk makes it patient for a while.
 *
 *   impatient ──a chunk of a large transaction is applied──▶ patient ──PATIENCE_MS for each chunk so far──▶ impatient
 *
 * Failure cases
 *   - The leader's process ends meanwhile: its connections close, and the followers do not wait.
 *   - Its machine or the network fails meanwhile: the election comes later, by about 4 s for each GB.
 *
 * Event loop only. */
#ifndef DUST_RAFT_REPLICATION_LARGE_COMMIT_H
#define DUST_RAFT_REPLICATION_LARGE_COMMIT_H

#include "raft/core/state.h"

/* The chunk with this number has just been applied. */
void large_commit_applied(struct node *n, uint32_t chunk);

/* May the leader, or on the leader the followers, be silent now without being dead? */
bool large_commit_excuses_silence(const struct node *n);

#endif
