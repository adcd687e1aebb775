/* named_locks - the table of named locks, as a part of the state machine (vfs/format/lock_table.h).
 *
 * A transaction may carry a new table, which counts if the transaction commits. A Raft snapshot has the table of its
 * version. The database can be ahead of the log, after a start or a snapshot transfer. So this part repeats the
 * parent check on the entries of the first database, which alone carry tables.
 *
 * That check also fences off a former holder there. In an added database the leader does it: a transaction names its
 * token, and is not proposed after an entry that takes the lock away.
 *
 *   behind ──the log has led to the database's version──▶ current ──a snapshot transfer, a restart──▶ behind
 *
 * Invariant: only a current table is shown, or published to the processes that commit (vfs/store/lock_tokens.h).
 *
 * Failure cases
 *   - A table cannot be decoded: no lock counts as held, so every holder is fenced off.
 *   - An entry is handed over twice: the second time has no effect.
 *
 * Event loop only. */
#ifndef DUST_RAFT_REPLICATION_NAMED_LOCKS_H
#define DUST_RAFT_REPLICATION_NAMED_LOCKS_H

#include "raft/core/state.h"
#include "vfs/format/entry.h"
#include "vfs/format/lock_table.h"

/* Allocates the state. NULL: out of memory. */
struct named_locks *named_locks_new(void);

/* The log goes on from this version, which has this encoded table; `len` is 0 if it has none. */
void named_locks_begin(struct node *n, const struct vid *version, const uint8_t *table, size_t len);

/* This chunk of the first database is committed. Call it after the chunk has been applied or skipped. */
void named_locks_follow(struct node *n, raft_index index, const void *bytes, size_t len);

/* On the leader: this chunk of the first database goes into the log. NULL: all that was proposed is applied or lost. */
void named_locks_proposed(struct node *n, const struct entry *entry);

/* On a ready leader. A token is in doubt while the entry that ends it is not committed. */
enum token_state { TOKEN_HELD, TOKEN_IN_DOUBT, TOKEN_LOST };
enum token_state named_locks_judge(const struct node *n, uint64_t token);

/* Publishes the table if it is current. For the tick, because a repair makes a version without an entry. */
void named_locks_publish(struct node *n);

/* NULL while it is behind. */
const struct lock_table *named_locks_current(struct node *n);

/* For a Raft snapshot. Returns the bytes used, which are none unless the locks are in use. */
size_t named_locks_encode(const struct node *n, uint8_t out[LOCK_TABLE_BYTES_MAX]);

#endif
