/* packs - added databases that hold the bytes of a store's chunks, so that a snapshot of the archive can skip those that are unchanged.
 *
 * The store's own database, the *index*, says in which pack each chunk is. Pack 0 is the index itself: the first bytes of each cut go
 * there, so that a small change takes one commit. compaction.h moves them on.
 *
 *   open ──it is full, or has too much garbage──▶ sealed ──no chunk is left in it──▶ dropped
 *
 * Invariants
 *   - Rows are only added to a pack, and only while it is open. At most one is open.
 *   - The index lists a pack before that is created, and until it is dropped.
 *   - A pack commits before the index that refers to its rows. So every point of the log has all chunks of its entries.
 *   - A pack's id is random, and is never used again.
 *
 * Failure cases
 *   - The holder dies between the two commits: the pack has rows that nothing refers to, until it is dropped.
 *   - A pack cannot be created: the chunks go into the index meanwhile.
 *   - A member applies its databases independently, so a pack may be behind the index, or already dropped: the read waits a
 *     moment, and then fails with DUST_AGAIN.
 *
 * One thread. */
#ifndef DUST_TOOLS_FILE_REPLICATION_PACKS_H
#define DUST_TOOLS_FILE_REPLICATION_PACKS_H

#include "tools/dust/run/files/context.h"

/* The size at which the packs of a small store are sealed. The other thresholds are shares of it. */
int64_t packs_smallest_bytes(void);

/* Returns `out`. */
const char *packs_path(struct sync *s, int64_t id, char out[PATH_MAX]);

/* Reads a row of a pack. The packs of a saved store are plain files beside it. */
bool packs_read(struct sync *s, struct chunk_row row, uint8_t *out);

/* Makes one attempt, also for a row of the index. A missing pack or row sets no failure. */
bool packs_try_read(struct sync *s, struct chunk_row row, uint8_t *out);

/* A dropped pack takes space for as long as it is open, so this is called after each piece of work. */
void packs_close_readers(struct sync *s);
void packs_close(struct sync *s);

/* Imports the packs that have come with a saved store, and sets aside those that the cluster has already. */
void packs_import_saved(struct sync *s);

/* ---- for the holder ---- */

/* Has a pack open that is not full. It may commit. Returns false without a failure if no pack can be created now. */
bool packs_prepare(struct sync *s);

/* Adds bytes to the open pack, and returns their row. The index's transaction then includes the pack's. */
int64_t packs_append(struct sync *s, const uint8_t *bytes, size_t n);

/* In the index's transaction. */
void packs_seal(struct sync *s, int64_t id);

/* Seals a pack that has grown further for a large file, so that no snapshot repeats it. Call it outside a transaction. */
void packs_seal_if_full(struct sync *s);

#endif
