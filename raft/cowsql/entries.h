/* entries - the log in memory, and who keeps the data of its entries alive.
 *
 * Entries that were added together share one `struct share`, which their `batch` points to. It owns their data, and is
 * freed when none of them is in the log or on loan to a write or a message any more. Event loop only. */
#ifndef DUST_RAFT_COWSQL_ENTRIES_H
#define DUST_RAFT_COWSQL_ENTRIES_H

#include "raft/cowsql/compat.h"

struct share;

raft_index entries_last(const struct raft_log *log);

/* NULL if the log does not have this entry. */
const struct raft_entry *entries_get(const struct raft_log *log, raft_index index);

/* Allocate all that entries_append needs for n > 0 entries. NULL: no memory. If it is not used, free() the result. */
struct share *entries_prepare(struct raft_log *log, size_t n);

/* Add at most as many entries as were prepared for. The log takes over their batches and the share. */
void entries_append(struct raft_log *log, struct share *share, const struct raft_entry *entries, size_t n);

/* Remove the entries from `index` on. */
void entries_truncate(struct raft_log *log, raft_index index);

/* Remove the entries up to `offset`, which may lie beyond the last one. */
void entries_compact(struct raft_log *log, raft_index offset);

/* Copy n entries, which the log has, into `loan`. Their data stays valid until entries_return. */
void entries_lend(const struct raft_log *log, raft_index first, struct raft_entry *loan, size_t n);
void entries_return(const struct raft_entry *loan, size_t n);

/* Free the batches of entries that never got into the log. */
void entries_free_batches(const struct raft_entry *entries, size_t n);

void entries_close(struct raft_log *log);

#endif
