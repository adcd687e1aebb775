/* wal_index - SQLite's -shm file, which the view changes as another SQLite process would.
 *
 * The format and the locks are SQLite's: https://www.sqlite.org/walformat.html. The locks are real ones, so the kernel
 * releases those of a program that dies. One thread at a time. */
#ifndef DUST_TOOLS_VIEW_WAL_INDEX_H
#define DUST_TOOLS_VIEW_WAL_INDEX_H

#include <stdbool.h>
#include <stdint.h>

#include "tools/dust/run/view/sqlite_file.h"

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

/* With the write lock: until the next reset, every read fails at once with SQLITE_CANTOPEN. */
void wal_index_bar(struct wal_index *w);

/* With the write lock: makes the header look half written, so that the next reader asks for that lock. */
void wal_index_tear(struct wal_index *w);

/* The same, or its undoing, without any lock. A commit undoes it too. */
void wal_index_set_torn(struct wal_index *w, bool is_torn);

/* The last committed frame, and the last one that the database file has too. */
uint32_t wal_index_frames(const struct wal_index *w);
uint32_t wal_index_checkpointed(const struct wal_index *w);

/* A number that changes with every commit. A reader that finds it changed as it takes its lock begins again. */
uint32_t wal_index_changes(const struct wal_index *w);

/* Does a program hold the write lock? */
bool wal_index_is_locked(const struct wal_index *w);

/* Takes the write lock without waiting, and mends the header if a writer died while it changed that. */
bool wal_index_lock(struct wal_index *w);
void wal_index_unlock(struct wal_index *w);

/* Frames that the view adds to the WAL, with the write lock. They have SQLite's checksums, because a connection with
 * locking_mode=EXCLUSIVE reads the WAL without the index. */
struct wal_append {
    int fd; /* of the WAL */
    uint32_t page_size, frame, sum[2];
};

/* Begins after the last committed frame. Both return 0 or an errno value. */
int wal_append_begin(struct wal_index *w, struct wal_append *a, int fd, uint32_t page_size);

/* `frame` has room for a header before the page. If `n_pages` is not 0, this commits, and new readers see the frames. */
int wal_append_frame(struct wal_index *w, struct wal_append *a, uint8_t *frame, uint32_t pgno, uint32_t n_pages);

/* With the write lock: begins again at the first frame, if all are checkpointed, and no reader or checkpoint uses one. */
bool wal_index_restart(struct wal_index *w);

/* If no reader is behind the last frame and no program makes a checkpoint, calls `update`, which makes the database file
 * equal to that version. No frame may be committed meanwhile. Returns whether it has succeeded. */
bool wal_index_checkpoint(struct wal_index *w, bool (*update)(void *ctx), void *ctx);

static inline uint64_t wal_frame_offset(uint32_t page_size, uint32_t frame)
{
    return WAL_HEADER_BYTES + (uint64_t)(frame - 1) * (WAL_FRAME_HEADER_BYTES + page_size);
}

#endif
