/* commit_time - the time that a transaction records when it commits.
 *
 * The writer reads its own clock while it holds the write lock, and takes a later time if the clock is not past the
 * newest one that its member knows. That newest time is in the page store, where client processes can read it.
 *
 * Invariant: a version's time is noted before a writer can start on that version. So times grow strictly along the log,
 * as long as the members' clocks are within CLOCK_TOLERANCE_US of each other.
 *
 * Failure cases
 *   - A clock is a little behind: that member's times advance by one microsecond each, until the clock has caught up.
 *   - A time is further ahead of a member's clock than the tolerance: the member does not follow it, and warns. So a
 *     wrong clock dates only the transactions that are written with it, and the times go back before or after them.
 *   - The member restarts: it finds the newest time in its log (raft/replication/log_start.c).
 *   - The member got its pages by a snapshot transfer: the lease messages bring the newest time (raft/lease/).
 *
 * Any thread. The functions that change something are for the host process only. */
#ifndef DUST_VFS_STORE_COMMIT_TIME_H
#define DUST_VFS_STORE_COMMIT_TIME_H

#include <stdint.h>

struct store;

/* Later transactions must have a later time than this one, unless it is too far ahead of the clock. */
void commit_time_note(struct store *s, uint64_t time_us);
uint64_t commit_time_newest(const struct store *s);

/* The time for the transaction that is being committed. Also for client processes. */
uint64_t commit_time_next(struct store *s);

/* By how much a time was too far ahead of the clock since the last call, or 0. */
uint64_t commit_time_take_conflict(struct store *s);

#endif
