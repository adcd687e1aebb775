/* spill - keeps the large entries of the in-memory log off the heap.
 *
 * libraft needs every entry at an address until the log is compacted, and the log cannot be compacted in the middle of
 * a transaction. So only the newest SPILL_KEEP_BYTES of large entries stay on the heap. Older ones are pointed at
 * their data in the log's own files, which are mapped, and libraft gets a small token to free in its place.
 *
 *   entry:  on the heap ──stored, and enough large entries follow──▶ spilled ──compacted or truncated──▶ gone
 *   file:   full ──an entry in it is spilled──▶ mapped ──those are compacted, or the instance closes──▶ unmapped
 *
 * Invariants
 *   - An entry is moved only when it is on disk and no write or message refers to its data on the heap.
 *   - Nothing reads a spilled entry except through the log, within one iteration of the event loop.
 *   - The log never writes to a mapped file again. It removes the file instead, which leaves the mapping as it is.
 *
 * Failure cases
 *   - An entry is due while it is still being written or sent: the log is searched again when that has ended.
 *   - Its file cannot be mapped, or memory runs out: it stays on the heap, and the next large entries bring another
 *     attempt.
 *
 * Event loop thread only. */
#ifndef DUST_RAFT_STORAGE_SPILL_H
#define DUST_RAFT_STORAGE_SPILL_H

#include <stdbool.h>
#include <stddef.h>

#include "raft/libraft/api.h"
#include "raft/storage/log.h"
#include "vfs/util/scratch.h"

#ifndef SPILL_ENTRY_BYTES                     /* the simulation has a smaller one */
#define SPILL_ENTRY_BYTES ((size_t)256 << 10) /* an entry of this size is large */
#endif
#define SPILL_KEEP_BYTES (2 * SCRATCH_AFTER_BYTES)

/* All zeros at first; see log_spill_to. */
struct spill {
    struct log *log;
    struct spill_file *files; /* newest first */
    size_t n_files;
    raft_index lowest_last;  /* no file can be unmapped until the log is compacted up to here */
    raft_index loaded_until; /* the entries up to here were placed by spill_load */
    raft_index awaited;      /* the newest entry that was due but in use at the last search; 0: none */
    size_t appended_bytes;   /* of large entries, since the log was last searched */
    bool has_freed;          /* much heap memory was freed; for the owner to clear */
};

/* Give an entry that is being loaded its entry->buf.len bytes of data, which are also at `place`. Its `batch` is what
 * has to be freed with raft_free. `s` may be NULL, for the heap. False: out of memory. */
bool spill_load(
    struct spill *s, raft_index index, const struct log_place *place, const void *data, struct raft_entry *entry);

/* These entries have been added to the log, starting at index `first`. */
void spill_appended(struct spill *s, raft_index first, const struct raft_entry *entries, unsigned n);

/* Move the entries that are due, and unmap the files that are no longer needed. Cheap if there is nothing to do. */
void spill_poll(struct spill *s, struct raft *r);

/* After the in-memory log has been freed. */
void spill_deinit(struct spill *s);

#endif
