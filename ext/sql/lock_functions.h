/* lock_functions - dust_lock() and dust_unlock(): the named locks of one connection. Each has a keeper (lock_keeper.h).
 *
 *   none ──dust_lock──▶ requested ──the keeper holds it──▶ granted ──dust_unlock──▶ given up ──the keeper has ended──▶ none
 *
 * A request that fails goes back to none, and dust_unlock withdraws one. With 'poll', a call returns in the states requested and given
 * up, and the next call goes on from there.
 *
 * Invariants
 *   - The connection's files have the token of each lock that is granted, whether or not it has been lost since.
 *   - A lock is granted only while the connection has no snapshot, so whatever it reads under the lock is newer than the grant.
 *   - A lock is given up only outside a write transaction, so no write escapes the fence.
 *
 * Failure cases
 *   - The connection closes: its locks are released.
 *   - The wait is interrupted: the request is withdrawn.
 *   - The process forks: the locks stay the parent's. The child's copy of the connection keeps their tokens until its own dust_unlock.
 *
 * Used by the connection's thread only. */
#ifndef DUST_EXT_SQL_LOCK_FUNCTIONS_H
#define DUST_EXT_SQL_LOCK_FUNCTIONS_H

#include "ext/conn/conn.h"

enum { LOCK_RESULT_PENDING = -1, LOCK_RESULT_NULL = -2 };

/* The connection has to have a member. *result is the token, or null if another holds the lock. `name` may be NULL. */
int lock_function_take(struct conn *c, const char *name, int64_t ms, bool polls, int64_t *result, struct err *e);

/* *result is 1, or 0 if the lock had been lost, or null if the connection did not have it. */
int lock_function_release(struct conn *c, const char *name, bool polls, int64_t *result, struct err *e);

#endif
