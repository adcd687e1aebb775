/* lengthening - keeps the member's file as long as the newest committed version, although only a checkpoint writes its pages.
 *
 * dust cannot answer the stat() of a program that does not use the C library. An archiver takes the size from that call, and would
 * cut the newest version short. What is added is a hole, which SQLite ignores because the header has the number of pages.
 *
 * Invariants
 *   - Only a file with the header marker and a valid page count is lengthened.
 *   - What lies beyond the checkpointed version reads as zeros.
 *   - A commit never shortens the file. A checkpoint's writes extend it without the mutex, but not beyond `checkpoint_bytes`.
 *
 * Failure cases
 *   - A checkpoint is cutting the file, which can take long: the commit does not wait, and the checkpoint lengthens it afterwards.
 *   - The file cannot be lengthened: the next commit tries again.
 *   - A crash, or the rollback of a checkpoint, leaves either length: both are the same database.
 *
 * One thread commits, and one at a time makes checkpoints. */
#ifndef DUST_VFS_DISK_LENGTHENING_H
#define DUST_VFS_DISK_LENGTHENING_H

#include <pthread.h>
#include <sqlite3.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

struct lengthening {
    pthread_mutex_t mutex;
    _Atomic int64_t wanted_bytes; /* of the newest committed version */
    bool is_paused;
    int64_t known_bytes;      /* the file has at least this length */
    int64_t checkpoint_bytes; /* of the version that is being written; 0: none is */
};

void lengthening_init(struct lengthening *l);
void lengthening_deinit(struct lengthening *l);

/* Before a version of this size becomes visible. Returns whether it has changed the file. */
bool lengthening_commit(struct lengthening *l, sqlite3_file *file, int64_t bytes);

/* Before a checkpoint of a version of this size. */
void lengthening_begin_checkpoint(struct lengthening *l, int64_t bytes);

/* Before the checkpoint cuts the file or rolls it back. */
void lengthening_pause(struct lengthening *l);

/* After the checkpoint's last write. */
void lengthening_resume(struct lengthening *l, sqlite3_file *file);

#endif
