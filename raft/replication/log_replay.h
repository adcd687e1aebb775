/* log_replay - gives a member that starts the commits in its own log, without a leader. See log_replay.c. Event loop
 * thread only. */
#ifndef DUST_RAFT_REPLICATION_LOG_REPLAY_H
#define DUST_RAFT_REPLICATION_LOG_REPLAY_H

#include <stdint.h>

#include "raft/core/replica.h"
#include "raft/storage/envelope.h"

/* Call it when the database has just been opened, before it has a writer. */
void log_replay_committed(struct replica *r);

/* How many entries of the log may hold a commit that this database's head lacks. Those that are not known to be committed
 * count whichever database they are for. The Raft instance must be running. */
uint64_t log_replay_entries_left(const struct replica *r);

/* Reads the envelope of the entry at this index. False: the entry is one of Raft's own, or cannot be read. */
bool log_replay_envelope(const struct node *n, raft_index index, struct envelope *v);

#endif
