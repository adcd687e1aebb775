/* log_start - where in the log a database goes on when a libraft instance starts. Event loop thread only. */
#ifndef DUST_RAFT_REPLICATION_LOG_START_H
#define DUST_RAFT_REPLICATION_LOG_START_H

#include <raft.h>
#include <stddef.h>

#include "raft/identity/label.h"
#include "vfs/util/err.h"

struct catalog_row;
struct node;
struct replica;

/* Finds the entry that made the version in the database file, so that the entries up to it are skipped. The arguments
 * are what was loaded from disk. DUST_CORRUPT or DUST_REPLACED: the log and the file do not belong together. */
int log_start_find(struct replica *r, const struct raft_snapshot *snapshot, raft_index start,
    const struct raft_entry *entries, size_t n_entries, struct err *e);

/* An added database wakes up, and its file has this version. Returns the index up to which that holds the log, or 0 if
 * the log does not lead on from it. */
raft_index log_start_locate(
    const struct node *n, const struct catalog_row *row, struct file_note note, const struct vid *file);

#endif
