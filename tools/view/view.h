/* view - shows a member to a program's own SQLite as an ordinary database, and commits what that writes.
 *
 * The program's four files are private to one `dust run`, and have no name. The database file is empty and only carries
 * locks: its reads are answered from a pinned version, the *base*. The view begins in WAL mode (wal_mode.c), and follows
 * the program to a rollback journal and back (rollback_mode.c). The member and its log never see a difference.
 *
 *   IDLE ──the program asks for the write lock──▶ ACQUIRING ──the cluster grants it──▶ WRITING
 *   WRITING ──the program's commit──▶ COMMITTING ──▶ COMMITTED, or FAILED ──the program unlocks──▶ IDLE
 *   WRITING ──a write fails, or it has stalled──▶ FAILED;  ACQUIRING ──no grant──▶ IDLE
 *   WRITING ──it unlocks without a commit──▶ IDLE, or KEPT if its snapshot was out of date
 *   KEPT ──it asks again──▶ WRITING;  KEPT ──a moment later──▶ IDLE
 *
 * Invariants
 *   - The program reads only committed versions, in their order, and its own transaction.
 *   - The call that commits returns only when a majority has the transaction. Otherwise it fails.
 *   - In WRITING, the program sees the parent of the transaction, or a newer version. If it is newer, the parent check
 *     rejects the transaction.
 *   - Only the view can write to the database file, the WAL and the journal. A write that it misses fails.
 *   - The base changes only when no reader can tell.
 *
 * Failure cases
 *   - The write lock is not to be had, or there is no leader: the lock call fails, which SQLite reports as SQLITE_BUSY.
 *   - A commit is aborted, or its outcome is unknown: the call fails with EIO, and the reason goes to stderr. If the
 *     transaction commits later, it is shown like another member's.
 *   - The writer dies: its lock is gone, which is noticed within a tick. What it had not committed is dropped.
 *   - The writer stalls between the grant and the kernel's lock, and is taken for dead: its first write asks the cluster
 *     again, and fails if another transaction has committed meanwhile.
 *   - Another process becomes the member's host: the view compares the pages, and moves its base.
 *   - The program uses locking_mode=EXCLUSIVE, and so writes without a lock: the write fails, and stderr says why.
 *
 * Any thread. Results are 0 or an errno value. */
#ifndef DUST_TOOLS_VIEW_VIEW_H
#define DUST_TOOLS_VIEW_VIEW_H

#include <fcntl.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "vfs/util/err.h"

struct view;

enum view_file { VIEW_DATABASE, VIEW_WAL, VIEW_INDEX, VIEW_JOURNAL, VIEW_FILES };

/* `path` is that of a running member. Commits need the named lock with this token, unless it is 0. Returns one of dust's
 * codes: DUST_REFUSED if the member's reads need a confirmation, which a view cannot give. */
int view_open(struct view **out, const char *path, uint64_t token, struct err *e);

/* Notes that the program gets this descriptor of the database file, which has an offset of its own. Returns false, with
 * errno, if it cannot. */
bool view_lend(int fd);

/* Does a process of the program still have such a descriptor open? */
bool view_is_lent(const struct view *v);

/* Lets a view's thread end, so that several views can be closed without waiting for each. Only view_close may follow. */
void view_begin_closing(struct view *v);

/* No other call may be under way. */
void view_close(struct view *v);

/* The view's own descriptor, from which the program's are made. */
int view_descriptor(const struct view *v, enum view_file file);

/* The program is about to take or release this lock. On success the kernel is to carry the call out. */
int view_lock(struct view *v, enum view_file file, const struct flock *lock);

/* A thread of the program is about to read: shows what the member has applied. */
void view_catch_up(struct view *v, pid_t thread);

/* The size of the database file. */
uint64_t view_size(struct view *v);

/* Reads from the database file. *n becomes less at its end. */
int view_read(struct view *v, uint8_t *out, size_t *n, uint64_t offset);

/* These take the place of the program's calls. Any of them may commit. */
int view_write(struct view *v, enum view_file file, const uint8_t *bytes, size_t n, uint64_t offset);
int view_truncate(struct view *v, enum view_file file, uint64_t size);
int view_sync(struct view *v, enum view_file file);
int view_remove(struct view *v, enum view_file file);

#endif
