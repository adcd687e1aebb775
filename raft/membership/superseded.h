/* superseded - stops a new cluster that has taken the address of a member of an existing one.
 *
 * A first member is started with `bind` alone. If it loses its disk, the same command line begins a second cluster, and
 * the application would write to two databases. The members of the old cluster go on calling that address, which gives
 * it away.
 *
 *   listening ──called as a member of another cluster──▶ the start fails, and leaves no member
 *       ▼ after SUPERSEDED_LISTEN_MS, or at once if nobody can call
 *   just begun ──another member joins, or a day passes──▶ established: such calls are only logged
 *       └──called as a member of another cluster──▶ failed, and refused at every later start
 *
 * Invariant: while it listens, it has no `member` file and admits nobody. So a start that is killed then listens again.
 *
 * A cluster that was begun on existing data yields only to a leader. It may be restored from a backup, and a survivor
 * of the old cluster that has no majority must not stop it. One that was recovered from the caller's never yields
 * (retire.h).
 *
 * Failure cases
 *   - The old members are down or cut off while it listens: writes are accepted until the first call arrives. They
 *     stay in this member's files, where dust_recover finds them.
 *   - The `member` file cannot be written: the member stops all the same, and the next call stops it again. */
#ifndef DUST_RAFT_MEMBERSHIP_SUPERSEDED_H
#define DUST_RAFT_MEMBERSHIP_SUPERSEDED_H

#include "raft/identity/member.h"
#include "raft/net/wire.h"

/* Followers that have lost their leader call within two election timeouts, and a caller whose connection is dead makes a
 * new one after PEER_WATCHDOG_MS. */
#define SUPERSEDED_LISTEN_MS 2500u

struct node;

/* Note in *self that its cluster is begun now, without the agreement of other members. Any thread. */
void superseded_watch(struct member *self, bool has_data);

/* Could a former cluster call this new member, so that it has to listen first? Any thread. */
bool superseded_may_be_called(const struct member *self);

/* A message of another cluster has arrived. Event loop thread only. */
void superseded_check(struct node *n, const struct wire_head *from, const struct wire_body *body);

/* Fill in what has happened and what to do; `caller` may be NULL. Returns the error code. Any thread. */
int superseded_error(const struct member *self, const char *dir, const char *caller, struct err *e);

#endif
