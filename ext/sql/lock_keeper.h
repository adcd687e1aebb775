/* lock_keeper - a thread that takes one named lock for a connection, renews it, and releases it.
 *
 * The thread has a file of its own, on the member's first database. So the program may do anything meanwhile, or nothing.
 *
 *   waiting ──the lock is taken──▶ holding ──keeper_stop──▶ ended
 *   waiting ──the time is up, an error, keeper_stop──▶ ended
 *
 * Invariants
 *   - The outcome of a phase is written before the phase changes, and is read only afterwards.
 *   - When the lock is taken, this member has applied every commit of the former holder.
 *   - "Another holds it" is said only from a table that a majority has confirmed since the start.
 *
 * Failure cases
 *   - The process dies, stalls or is cut off: another may take the lock after the lease. The thread goes on renewing all the same,
 *     because the token protects the data (vfs/file/fencing.h), and is good until somebody has taken the lock.
 *   - The release cannot be committed: the lock expires.
 *   - The process forks: the child has no thread, and must not use the keeper.
 *
 * One thread at a time calls the functions. */
#ifndef DUST_EXT_SQL_LOCK_KEEPER_H
#define DUST_EXT_SQL_LOCK_KEEPER_H

#include <stdbool.h>
#include <stdint.h>

#include "vfs/file/lib.h"
#include "vfs/util/err.h"

enum keeper_phase { KEEPER_WAITING, KEEPER_HOLDING, KEEPER_ENDED };

struct lock_keeper;

/* `path` is that of the member's first database, which the caller keeps open. `name` has to be valid. */
int keeper_start(struct sqlite_lib *lib, const char *path, const char *name, uint32_t wait_ms, struct lock_keeper **out,
    struct err *e);

/* Waits until the keeper has reached that phase or a later one, for at most `ms`. Returns whether it has. */
bool keeper_await(struct lock_keeper *k, enum keeper_phase phase, uint32_t ms);

/* After the phase of waiting. DUST_OK, with the token. DUST_EXISTS: another holds the lock. */
int keeper_outcome(const struct lock_keeper *k, uint64_t *token, struct err *e);

/* Tells it to stop waiting, or to release the lock. */
void keeper_stop(struct lock_keeper *k);

/* Once it has ended: is the lock known to have gone to another before the release? */
bool keeper_has_lost(const struct lock_keeper *k);

/* Stops it, and waits until it has ended. */
void keeper_free(struct lock_keeper *k);

#endif
