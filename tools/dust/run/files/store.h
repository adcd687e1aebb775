/* store - the replicated database that holds the files of one lock. Most of their bytes are in its packs (packs.h).
 *
 * Invariants
 *   - Only the holder of the lock changes entries and chunks, and its token fences that.
 *   - Every chunk of an entry exists. Chunks go ahead in transactions of their own, and one last transaction has the entries.
 *
 * Failure case: the holder dies between the two. The next one deletes the chunks without references. */
#ifndef DUST_TOOLS_FILE_REPLICATION_STORE_H
#define DUST_TOOLS_FILE_REPLICATION_STORE_H

#include "tools/dust/run/files/entry.h"

/* `dust leave` makes the store a plain file, which still names a holder, unlike a saved store (export.h). This gives such a file
 * the name of a dropped one, and returns whether it was one. */
bool sync_store_discard_leftover(const char *path);

/* Gives a plain file of a store the name of a dropped one. `to` gets that name, and may be NULL. */
bool sync_store_set_part_aside(const char *path, char to[PATH_MAX]);

/* Opens one of the member's databases. `out` is to be closed after a failure too. */
bool sync_open_in_member(
    const struct sync_settings *settings, const char *path, int flags, struct sql *out, struct err *e);

/* Opens the index or a pack, without a token. `out` is to be closed after a failure too. */
bool sync_store_open_part(struct sync *s, const char *path, int flags, struct sql *out, struct err *e);
void sync_store_fence_part(struct sql *part, uint64_t token);

/* It is created if --files is given. */
bool sync_store_open(struct sync *s);
void sync_store_close(struct sync *s);

/* Has it the tables of the files? Those of tools/dust/doctor/findings/protection.h can be there first. */
bool sync_store_has_tables(struct sql *store);

/* Creates those that are missing. */
void sync_store_create_tables(struct sync *s);

/* From now on its commits need the lock with this token, unless that is 0. */
void sync_store_set_token(struct sync *s, uint64_t token);
bool sync_store_was_dropped(struct sync *s);

/* Reads s->stored, and which directories are seeded. */
bool sync_store_read_state(struct sync *s);

struct file_entry sync_store_get(struct sync *s, const char *key);

/* ---- for the holder ---- */

/* Gives a store of an earlier release the present format. The holder calls it before it stores anything. It has no transaction. */
void sync_store_upgrade(struct sync *s);

/* For the commits that wait for the files. */
#define SYNC_LOCK_LOST                                                                                                 \
    "`dust run` has stopped watching them, because it no longer holds the lock. The program has to exit"

/* A new version: begin, put each entry, and commit. The first fails with DUST_MOVED if the directories are to be seeded again. */
void sync_store_begin_version(struct sync *s);
void sync_store_put(struct sync *s, const char *key, const struct file_entry *e);
bool sync_store_commit_version(struct sync *s);

/* Deletes some old tombstones, and some chunks without references. Returns whether more may be left. */
bool sync_store_collect_garbage(struct sync *s, bool keeps_blocks);

#endif
