/* wal_index - SQLite's -shm file, which the view changes as another SQLite process would.
 *
 * The format and the locks are SQLite's: https://www.sqlite.org/walformat.html. The locks are real ones, so the kernel
 * releases those of a program that dies. One thread at a time. */
#ifndef DUST_TOOLS_VIEW_WAL_INDEX_H
#define DUST_TOOLS_VIEW_WAL_INDEX_H

#include <stdbool.h>
#include <stdint.h>

/* The bytes that are locked. */
enum {
    WAL_LOCK_WRITE = 120,
    WAL_LOCK_CHECKPOINT,
    WAL_LOCK_RECOVER,
    WAL_LOCK_READ_0, /* of the readers that use only the database file */
    WAL_LOCK_READ_1,
    WAL_LOCK_IN_USE = 128,
};

#define WAL_HEADER_BYTES 32U
#define WAL_FRAME_HEADER_BYTES 24U

struct wal_index {
    int fd;
    uint8_t *map;
    uint64_t allocated; /* bytes */
};

/* Returns 0 or an errno value. */
int wal_index_open(struct wal_index *w);
void wal_index_close(struct wal_index *w);

/* Describes an empty WAL. No program may be using the index. */
void wal_index_reset(struct wal_index *w, uint32_t page_size, uint32_t n_pages);

/* The last committed frame, and the last one that the database file has too. */
uint32_t wal_index_frames(const struct wal_index *w);
uint32_t wal_index_checkpointed(const struct wal_index *w);

/* Does a program hold the write lock? */
bool wal_index_is_locked(const struct wal_index *w);

/* Takes the write lock without waiting, and mends the header if a writer died while it changed that. */
bool wal_index_lock(struct wal_index *w);
void wal_index_unlock(struct wal_index *w);

/* With the write lock: indexes the frame after the last one that was added. False: there is no memory. */
bool wal_index_add(struct wal_index *w, uint32_t frame, uint32_t pgno);

/* With the write lock: shows the frames up to this one to new readers. */
void wal_index_commit(struct wal_index *w, uint32_t frame, uint32_t n_pages);

/* With the write lock: begins again at the first frame, if all are checkpointed and no reader uses one. */
bool wal_index_restart(struct wal_index *w);

/* If no reader is behind the last frame, calls `replace`, which makes the database file equal to that version. No frame
 * may be committed meanwhile. Returns whether all frames are checkpointed now. */
bool wal_index_checkpoint(struct wal_index *w, void (*replace)(void *ctx), void *ctx);

#endif
