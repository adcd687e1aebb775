/* reports - members tell each other how they are (net/health_line.h).
 *
 * Each member sends its own line to the leader, and the leader sends all lines to every member. Both do so once a second,
 * and sooner when something has changed that others act on.
 *
 * Start records (start_table.h) go the same way, but only when they change, or when a line says that its member lacks some.
 *
 * Invariant: a member takes nothing of its own line from another member, except the offset of its clock.
 *
 * Failure cases
 *   - A message is lost: the next one has everything.
 *   - The leader changes just as a member goes offline: every member gets its last line, and accepts it in any term.
 *   - The leader does not get that last line: the others know only how the member was a second earlier.
 *   - A member is down, or there is no leader: the lines grow old.
 *
 * Event loop only. */
#ifndef DUST_RAFT_HEALTH_REPORTS_H
#define DUST_RAFT_HEALTH_REPORTS_H

#include "raft/core/state.h"
#include "raft/net/wire.h"

/* Allocates the state. NULL: out of memory. */
struct reports *reports_new(void);

void reports_tick(struct node *n);

/* Sends the lines without waiting for a tick, so that they arrive before what is sent next. */
void reports_send_now(struct node *n);

/* Sends a last line, while the member still has its peers. `code` is what its writers get. */
void reports_going_offline(struct node *n, int code);

/* RPC_HEALTH has arrived. */
void reports_received(struct node *n, const struct wire_head *from, const struct note *note);

#endif
