/* file_stamp - the modification time that the host process has left on app.db, while that file lacks commits.
 *
 * It lies in the head of the page store. So it costs no write, and the next host process finds it after a crash
 * (vfs/db/overwritten.h).
 *
 *   known ──file_stamp_begin──▶ changing ──file_stamp_end of the last thread──▶ known
 *
 * Invariant: while no thread is changing the file, `time_ns` is 0 or the time that the file had after dust's last change.
 *
 * Failure cases. After the first the time is unknown, and after the others no stamp is found.
 *   - The process ends during a change, or a journal is left, whose playback by any SQLite will change the time.
 *   - The machine restarts: neither the page store nor the time was flushed. A stamp that has reached the disk still
 *     counts if the file was put there since. If the file has changed long after the stamp, it counts as a hint.
 *   - The data directory is copied: the database's copy may have any time.
 *
 * The thread that applies commits and the one that makes a checkpoint may both be changing the file. Neither waits. */
#ifndef DUST_VFS_STORE_FILE_STAMP_H
#define DUST_VFS_STORE_FILE_STAMP_H

#include <stdbool.h>
#include <stdint.h>

#include "vfs/format/vid.h"

#define BOOT_ID_SIZE 36

struct store;

struct file_stamp {
    _Atomic uint64_t changes;    /* low half: those under way; high half: those that have ended */
    _Atomic uint64_t time_ns;    /* 0: unknown */
    _Atomic uint64_t parent_seq; /* of the last commit of data, which the file lacks until it is beyond that version */
    _Atomic uint64_t identity;   /* of the page store's file; 0 until the first commit */
    char boot_id[BOOT_ID_SIZE];
};

/* Before a commit of data becomes visible, between the next two. For the thread that applies commits. */
void file_stamp_note_commit(struct store *s);

/* Around whatever may change the file at `path`. They do nothing if the store is NULL or not formatted. */
void file_stamp_begin(struct store *s);
void file_stamp_end(struct store *s, const char *path, bool has_changed);

/* What the previous host process has left. */
struct stamped_file {
    const char *store; /* its name in the data directory */
    struct vid version;
    struct vid next; /* that a checkpoint was writing; otherwise none */
    uint32_t page_size, n_pages;
    bool has_other_time;  /* false if the time is unknown */
    bool may_be_outdated; /* a power loss may explain the other time, so that is no reason to refuse the file */
};

/* Returns false unless the page store of the database at `path` has a stamp. With the host lock, before database_host. */
bool file_stamp_find(const char *path, struct stamped_file *out);

/* Removes that stamp, because the old page store keeps its name for a while after this process begins to change the file. */
void file_stamp_forget(const char *path, const struct stamped_file *found);

/* Has the file changed since the machine started, although its page store is from before? That needs no stamp. */
bool file_stamp_changed_since_boot(const char *path);

#endif
