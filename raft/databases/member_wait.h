/* member_wait - a change of the schema returns only when the members that are up show it, with or without a read lease.
 * SQLite compiles a statement before dust takes the write lock. So on a member that is a moment behind, the next statement
 * of a migration would fail, or do nothing. The wait follows the commit, which has passed the write lock on.
 *
 *   writer ──RPC_SCHEMA_WAIT──▶ leader ──RPC_SHOWN, a question──▶ every member, the leader too
 *   writer ◀──RPC_CHANGE_REPLY── leader ◀──RPC_SHOWN, the answer──┘ once it shows that index
 *
 * A member shows an index when it has applied it, and the views of `dust run` have moved there (vfs/store/mirror.h).
 *
 * Invariant: the transaction has committed before the wait begins, and no failure here changes its result.
 *
 * Failure cases
 *   - A question or an answer is lost: the question is repeated.
 *   - Too many waits are under way: the writer asks again.
 *   - The writer's request or the reply is lost, or the leader changes. The writer asks again (core/forward.h),
 *     for at most four election timeouts in all.
 *   - A member is down. It is not waited for.
 *   - A member is up and does not answer for two election timeouts. It is late, and is not waited for until it
 *     answers or restarts, or for LATE_MS, so that it does not slow down every statement of a migration.
 *
 * Event loop thread only, except member_wait_for_members. */
#ifndef DUST_RAFT_DATABASES_MEMBER_WAIT_H
#define DUST_RAFT_DATABASES_MEMBER_WAIT_H

#include <stdint.h>

#include "raft/net/wire.h"

struct node;
struct replica;

/* Allocate the state. NULL: out of memory. */
struct member_wait *member_wait_new(void);

/* Waits until the members show what this one has applied, for at most timeout_ms. SQL threads. */
void member_wait_for_members(struct replica *r, uint32_t timeout_ms);

/* RPC_SCHEMA_WAIT or RPC_SHOWN has arrived. */
void member_wait_received(struct node *n, const struct wire_head *from, const struct note *note);

/* Sends what is due. Call before the event loop sleeps. */
void member_wait_poll(struct node *n);

/* Ends every wait, because the libraft instance is closing. */
void member_wait_fail(struct node *n);

#endif
