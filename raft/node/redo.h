/* redo - applies all that a log has of one database to a plain copy, which does not say what version it has.
 *
 * A transaction sets bytes, whatever they were (vfs/format/delta.c). So repeating those that the copy has already does no harm, and
 * any version that the log passes through leads to the newest.
 *
 * Failure case: the copy is older than the log, or has changes that the log lacks. That cannot be told, and the result is a mixture.
 *
 * Blocking; any thread. */
#ifndef DUST_RAFT_NODE_REDO_H
#define DUST_RAFT_NODE_REDO_H

#include "raft/libraft/api.h"
#include "raft/storage/listing.h"
#include "vfs/util/err.h"

/* `fd` is the copy, open for reading and writing. DUST_IO, DUST_CORRUPT, DUST_NOMEM. */
int redo_onto_copy(int fd, const struct listing *database, const struct raft_entry *entries, size_t n, struct err *e);

#endif
