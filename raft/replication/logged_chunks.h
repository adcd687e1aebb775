/* logged_chunks - a large transaction gives up its own copy of each chunk that has reached the log.
 *
 * Its member keeps all chunks until the outcome is known, because a new leader needs them again. A chunk that is in a full
 * file of the log is read from there instead, so the scratch files shrink while the log grows. The transaction has its own
 * mappings of those files, which never change (raft/storage/spill.h), so it does not depend on when the log is compacted.
 *
 *   chunk:  in a scratch file ──applied here, and its file of the log is full──▶ in that file, until the transaction ends
 *
 * Failure case: the file cannot be mapped. The chunk stays where it is, and the next applied chunk brings another attempt.
 *
 * Event loop thread only. */
#ifndef DUST_RAFT_REPLICATION_LOGGED_CHUNKS_H
#define DUST_RAFT_REPLICATION_LOGGED_CHUNKS_H

#include <stdint.h>

struct replica;
struct sealed;

/* All zeros at first. */
struct logged_chunks {
    uint64_t searched;   /* the log up to this index */
    unsigned file;       /* the one that was mapped last */
    const uint8_t *base; /* of its mapping */
};

/* `after` is an index before the transaction's first chunk. */
void logged_chunks_release(struct replica *r, struct sealed *sealed, uint64_t after, struct logged_chunks *state);

#endif
