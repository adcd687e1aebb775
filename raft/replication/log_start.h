/* log_start - where in the log a database goes on when a libraft instance starts. Event loop thread only. */
#ifndef DUST_RAFT_REPLICATION_LOG_START_H
#define DUST_RAFT_REPLICATION_LOG_START_H

#include <raft.h>
#include <stddef.h>

#include "vfs/util/err.h"

struct replica;

/* Finds the entry that made the version in the database file, so that the entries up to it are skipped. The arguments
 * are what was loaded from disk. DUST_CORRUPT or DUST_REPLACED: the log and the file do not belong together. */
int log_start_find(struct replica *r, const struct raft_snapshot *snapshot, raft_index start,
    const struct raft_entry *entries, size_t n_entries, struct err *e);

#endif
