/* conflicts - which queries have lately been followed by a refused write, for transactions=auto. The processes of a
 * member share this in the page store's memory. A query is known by a hash of its text.
 *
 * Rare refusals cost less than locking first, so a query may have one for every WRITES_PER_REFUSAL writes, but never two
 * in a row. After any other refusal, it takes the write lock first in its next LOCKED_LEAST transactions. Then it tries
 * without again. If it is soon refused again, that number grows. It shrinks quickly when the transactions turn out only
 * to read.
 *
 * These are hints, and nothing is locked: two queries may share a place, and an update may be lost. Any thread. */
#ifndef DUST_VFS_STORE_CONFLICTS_H
#define DUST_VFS_STORE_CONFLICTS_H

#include <stdbool.h>
#include <stdint.h>

#define CONFLICT_PLACES 256

struct store;

struct conflict {
    _Atomic uint32_t query;
    _Atomic uint16_t locked; /* transactions that are still to take the lock first */
    _Atomic uint16_t period; /* what `locked` was set to last */
    _Atomic uint16_t calm;   /* transactions that have written since the last refusal, without the lock first */
    _Atomic uint16_t credit; /* writes that no refusal has been charged to yet */
};

enum conflict_outcome { CONFLICT_REFUSED, CONFLICT_WROTE, CONFLICT_ONLY_READ };

bool conflicts_expected(const struct store *s, uint32_t query);

/* A transaction with this query has ended. */
void conflicts_note(struct store *s, uint32_t query, enum conflict_outcome outcome);

#endif
