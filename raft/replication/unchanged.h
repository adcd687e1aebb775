/* unchanged - the commit of a write transaction that has changed nothing. See unchanged.c. */
#ifndef DUST_RAFT_REPLICATION_UNCHANGED_H
#define DUST_RAFT_REPLICATION_UNCHANGED_H

#include <stdint.h>

#include "vfs/util/err.h"

/* replicator.confirm_unchanged (vfs/db/replicator.h); `ctx` is the replica. SQL threads. */
int unchanged_confirm(void *ctx, uint64_t seq, uint64_t grant, uint32_t timeout_ms, struct err *e);

#endif
