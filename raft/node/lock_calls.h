/* lock_calls - what is asked of a running member about named locks. For SQL threads, like the functions of node.h. */
#ifndef DUST_RAFT_NODE_LOCK_CALLS_H
#define DUST_RAFT_NODE_LOCK_CALLS_H

#include "raft/util/address.h"
#include "vfs/format/lock_table.h"
#include "vfs/util/err.h"

struct node;

struct node_locks {
    struct lock_table table;
    uint64_t member; /* this one */
    uint64_t index;  /* of the last entry that was applied */
    uint32_t election_ms;
    char addresses[LOCKS_MAX][ADDRESS_TEXT_MAX]; /* of the holders; empty for a former member */
    uint64_t confirmed_ms[LOCKS_MAX];            /* as lock_renewal_confirmed_ms */
};

/* *out is from malloc. DUST_AGAIN: the member is catching up. */
int node_locks(struct node *n, struct node_locks **out, struct err *e);

/* Starts a round, and gives what earlier rounds have found: lock_renewal_silence_ms for a probe, and otherwise
 * lock_renewal_confirmed_ms. */
int node_lock_round(struct node *n, uint64_t token, bool is_probe, uint64_t *ms, struct err *e);

/* As lock_renewal_progress, with *progress as its argument and its result. */
int node_lock_progress(struct node *n, uint64_t token, uint64_t *progress, struct err *e);

#endif
