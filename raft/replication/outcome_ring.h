/* outcome_ring - the outcomes of recent transactions whose writers stopped waiting for them.
 *
 * When the ring is full, the oldest record is overwritten; after that only the log can tell (outcome.h). Any thread:
 * the functions take the node's mutex. */
#ifndef DUST_RAFT_REPLICATION_OUTCOME_RING_H
#define DUST_RAFT_REPLICATION_OUTCOME_RING_H

#include <stdbool.h>
#include <stdint.h>

#include "vfs/format/vid.h"

struct replica;

enum outcome {
    OUTCOME_UNKNOWN, /* not in this member's log, and not known otherwise */
    OUTCOME_PENDING, /* it may still commit */
    OUTCOME_AGREED,  /* it is committed */
    OUTCOME_VOID,    /* it was aborted and will never commit */
};

struct outcome_record {
    struct vid id;
    uint64_t after; /* an index that was applied before the transaction began, so its entry comes later */
    enum outcome what;
};

/* Allocate an empty ring. NULL: out of memory. */
struct outcome_ring *outcome_ring_new(void);

/* Add a record, or update the outcome of an existing one. */
void outcome_ring_set(struct replica *r, const struct vid *id, uint64_t after, enum outcome what);

/* Copy the record of this transaction. Returns false, with *out untouched, if there is none. */
bool outcome_ring_get(struct replica *r, const struct vid *id, struct outcome_record *out);

#endif
