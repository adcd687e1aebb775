/* slow_disk - how long this member's disk takes for a flush, and whether that is much longer than on a majority.
 *
 *   well ──a flush takes SLOW_US, and SLOW_FACTOR times a majority's──▶ suspect ──for an election timeout──▶ slow
 *   suspect, slow ──that is no longer so──▶ well
 *
 * A slow member fails its readiness probes. The leader does not wait for it to catch up, passes it over as a successor,
 * and grants it the write lease only while no other member writes.
 *
 * Invariant: a member is slow only if the other voters are a majority without it. So all cannot be slow at once.
 *
 * Failure cases
 *   - A flush hangs: it counts with the ticks that have passed. After 10 s the member goes offline (replication/io.c).
 *   - The process was stopped during a flush, or the disk has recovered, and nothing is written: a suspect member
 *     flushes a file of its own from time to time.
 *   - The other members send no reports: this member has nothing to compare with, and does not count as slow.
 *
 * Event loop only. */
#ifndef DUST_RAFT_HEALTH_SLOW_DISK_H
#define DUST_RAFT_HEALTH_SLOW_DISK_H

#include "raft/core/state.h"

#define SLOW_FACTOR 3U

/* Allocates the state. NULL: out of memory. */
struct slow_disk *slow_disk_new(void);

void slow_disk_tick(struct node *n);

/* How long recent flushes took, or how long the current flush has taken so far, whichever is longer. */
uint64_t slow_disk_flush_us(struct node *n);

bool slow_disk_is_slow(const struct node *n);

/* For a member that is slow: the reason and the remedy. */
void slow_disk_explain(struct node *n, char out[ERR_TEXT_MAX]);

#endif
