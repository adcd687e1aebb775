/* chunks - reads, adds and deletes the pieces of files in a store.
 *
 * A chunk is stored whole, or as a delta (vfs/format/delta.h) from its *base*: the chunk that had its place in the file
 * before, filled up with zeros. So a small write in place costs about its own size. The base may be a delta too. When
 * such a chain has grown as large as the chunk, or slow to read, the next chunk is stored whole.
 *
 * Invariants
 *   - A delta counts as a reference to its base, from the transaction that adds it to the one that deletes it.
 *   - A base is older than its delta, and no longer. So a chain has no cycle, and fits the buffer of its newest chunk.
 *   - There are deltas only in format 3, which the store gets when every member can read it.
 *
 * Failure cases
 *   - The base has been collected, or its pack cannot be read at once: the chunk is stored whole.
 *   - The holder dies before an entry names a delta: the next one deletes that, and so releases its base.
 *   - A chain is broken, endless or malformed: the read fails with DUST_CORRUPT.
 *
 * One thread. */
#ifndef DUST_TOOLS_FILE_REPLICATION_CHUNKS_H
#define DUST_TOOLS_FILE_REPLICATION_CHUNKS_H

#include "tools/dust/run/files/entry.h"

/* Reads a chunk of `n` bytes into s->block. */
bool chunks_read(struct sync *s, const uint8_t *hash, size_t n);

/* Reads the bytes of one row as they are stored, whole or as a delta. */
bool chunks_read_row(struct sync *s, struct chunk_row row, uint8_t *out);

/* ---- for the holder ---- */

/* For a chunk_sink. It may commit. */
void chunks_put(struct sync *s, const struct chunk *chunk);

/* Adds `step` to a chunk's references. It fails with DUST_AGAIN if the chunk has gone, and is needed. */
void chunks_count_reference(struct sync *s, const uint8_t *hash, int64_t step);

/* Frees a row that no chunk uses any more. In a pack, its bytes only stop counting as live, until that is dropped. */
void chunks_release_row(struct sync *s, struct chunk_row row);

/* Deletes some chunks without references, and leaves the transaction open. Returns whether more may be left. */
bool chunks_collect_garbage(struct sync *s, bool keeps_blocks);

#endif
