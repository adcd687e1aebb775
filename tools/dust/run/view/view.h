/* view - shows a member to a program's own SQLite as an ordinary database, and commits what that writes.
 *
 * The program's four files are private to one `dust run`, and have no name. Together they are an ordinary database, in which
 * the view acts as another SQLite process would: it adds the commits of others, under SQLite's own locks. The database file
 * is a copy (copy.h). The view follows the program between WAL mode (wal_mode.c) and a rollback journal (rollback_mode.c).
 * The member and its log never see a difference.
 *
 *   IDLE ──the program asks for the write lock──▶ ACQUIRING ──the cluster grants it──▶ WRITING
 *   ACQUIRING ──no grant yet──▶ QUEUED ──it asks again──▶ ACQUIRING;  QUEUED ──it does not──▶ IDLE
 *   WRITING ──the program's commit──▶ COMMITTING ──▶ COMMITTED, or FAILED ──the program is done──▶ IDLE
 *   WRITING ──it unlocks without a commit──▶ IDLE, or KEPT if its snapshot was out of date
 *   KEPT ──it asks again──▶ WRITING;  KEPT ──a moment later──▶ IDLE
 *   ACQUIRING ──the grant is for one of the first reads of a new database (early_lock.c)──▶ KEPT
 *
 * A program can also write without holding the cluster's write lock. With locking_mode=EXCLUSIVE, it does not ask for it.
 * The view also releases that lock if the program is suspended just after getting it, or is not scheduled for 2 s. In both
 * cases the program holds the kernel's lock when it writes, so the view cannot have moved. The view then asks the cluster.
 *
 * Invariants
 *   - The program reads only committed versions, in their order, and its own transaction. reads.c decides how new they have to be.
 *   - The call that commits returns only when a majority has the transaction. Otherwise it fails.
 *   - In WRITING, the program sees the parent of the transaction, or a newer version. If it is newer, the parent check
 *     rejects the transaction.
 *   - A write to the database is part of a commit, or repeats or restores committed bytes, or fails.
 *   - Only the view writes to the database file, the WAL and the journal.
 *
 * Failure cases
 *   - The write lock is not to be had, or there is no leader: the lock call fails, which SQLite reports as SQLITE_BUSY.
 *   - A commit is aborted, or its outcome is unknown: the call fails with EIO, and the reason goes to stderr. If the
 *     transaction commits later, it is shown like another member's.
 *   - The writer dies: its lock is gone, which is noticed within a tick. What it had not committed is dropped.
 *   - Another transaction has committed before a write without a grant: the write fails, and stderr says why.
 *   - SQLite would make no call after the last write of a commit (pager_probe.h): the first write fails.
 *   - What is written is not in SQLite's format, as with encryption (written.h): the transaction fails.
 *   - The transaction has to commit another replicated database atomically (attached.c): it fails in both.
 *   - The kernel repeats a call that has been answered (server.h): it gets the same answer, and changes nothing.
 *   - The disk is full: the program keeps the version that it has, and cannot write.
 *   - Another process becomes the member's host: the view compares the pages, and goes on.
 *
 * Any thread. Results are 0 or an errno value, unless they are answers (caller.h). */
#ifndef DUST_TOOLS_VIEW_VIEW_H
#define DUST_TOOLS_VIEW_VIEW_H

#include <fcntl.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "tools/dust/run/view/caller.h"
#include "tools/dust/run/view/filter.h"
#include "vfs/util/err.h"

struct view;

enum view_file { VIEW_DATABASE, VIEW_WAL, VIEW_INDEX, VIEW_JOURNAL, VIEW_FILES };

/* `path` is that of a running member. Commits need the named lock with this token, unless it is 0. Returns one of dust's
 * codes. */
int view_open(struct view **out, const char *path, uint64_t token, const struct filter *filter, struct err *e);

/* Lets a view's threads end, so that several views can be closed without waiting for each. Only view_close may follow. */
void view_begin_closing(struct view *v);

/* No other call may be under way. */
void view_close(struct view *v);

/* The view's own descriptor, from which the program's are made. */
int view_descriptor(const struct view *v, enum view_file file);

/* Can the caller's open or deletion of the journal be for a transaction in this view? */
bool view_expects_journal_call(struct view *v, const struct caller *c, bool is_deletion);

/* Has a transaction of the calling thread ended, and no other begun? */
bool view_is_last_writer(struct view *v, const struct caller *c);

/* ---- stuck.c ---- */

enum stuck_cause { STUCK_NOT, STUCK_KEEPS_LOCK, STUCK_OLD_CONNECTION };

/* Why the program cannot write until it has closed the database. It takes no mutex. */
enum stuck_cause view_stuck_cause(const struct view *v);

/* Has it found that it cannot follow its database, for example after a drop or a rename? It takes no mutex. */
bool view_is_cut_off(const struct view *v);

/* The program is about to delete or replace the database. It takes no mutex. */
void view_expect_replacement(struct view *v);

/* Cuts it off for good if it is of no use to a new connection. Returns whether it is retired. */
bool view_retire_if_obsolete(struct view *v);

/* ---- descriptor_passing.c ---- */

/* Answers the program's open of one of the files. A database of up to `eager_bytes` is copied first. */
int64_t view_give_descriptor(
    struct view *v, const struct caller *c, enum view_file file, int flags, uint64_t eager_bytes);

/* Puts the database's file, for reading, in the place of a descriptor whose reads are trapped. Returns an answer. */
int64_t view_give_descriptor_at(struct view *v, const struct caller *c, int number);

/* Brings the database's file up to date, as far as the program's readers allow. Returns whether it has every commit. */
bool view_complete_file(struct view *v);

/* Does a process of the program still have the database open? */
bool view_is_lent(struct view *v);

/* How many descriptors of the file the caller's process has, up to `most`; that many if it cannot be inspected. */
unsigned view_count_open(const struct view *v, const struct caller *c, enum view_file file, unsigned most);

/* Answers F_GET_SHARED (status_page.h). */
int64_t view_share(struct view *v, const struct caller *c, enum view_file file, int which);

/* The program is about to read this range of a copy that was not whole. Returns whether the kernel can do that now. With
 * `must_fill`, it is filled if there is room. */
bool view_has_range(struct view *v, uint64_t offset, uint64_t length, bool must_fill);

/* Reads from the database file. *n becomes less at its end. */
int view_read_bytes(struct view *v, uint8_t *out, size_t *n, uint64_t offset);

/* ---- the program's other calls ---- */

/* Takes, releases or tests a lock in the kernel's place (lockers.h). */
int view_lock(struct view *v, const struct caller *c, enum view_file file, const struct flock *lock);
int view_test_lock(struct view *v, const struct caller *c, enum view_file file, struct flock *lock);

/* Has the descriptor in the caller's first argument been used for a trapped lock? */
bool view_knows_locker(struct view *v, const struct caller *c);

/* What to add to that descriptor's device number. */
uint64_t view_device_offset(struct view *v, const struct caller *c);

/* That descriptor is about to be closed or replaced. */
void view_forget_descriptor(struct view *v, const struct caller *c);

/* These take the place of the program's calls. Any of them may commit. */
int view_write(
    struct view *v, const struct caller *c, enum view_file file, const uint8_t *bytes, size_t n, uint64_t offset);
int view_truncate(struct view *v, const struct caller *c, enum view_file file, uint64_t size);
int view_sync(struct view *v, const struct caller *c, enum view_file file);
int view_remove(struct view *v, const struct caller *c, enum view_file file);

/* The option split_commits, for all views. */
void view_set_split_commits(bool is_on);

/* ---- attached.c: `name` is the file name of a super-journal ---- */

enum view_part { VIEW_PART_NONE, VIEW_PART_EMPTY, VIEW_PART_SEPARABLE, VIEW_PART_CHANGES };

/* Does its journal name any? It takes no mutex. */
bool view_has_super_journal(const struct view *v);

/* What the view has to commit for that transaction. */
enum view_part view_part_in(struct view *v, const char *name);

/* Commits, and deletes the file at this path before a reader can see the commit, unless that is NULL. */
int view_commit_part(struct view *v, const struct caller *c, const char *name, const char *to_delete);

/* Reports that another view has changes too. */
int view_refuse_part(struct view *v);

/* SQLite has rolled another part back. */
void view_abort_part(struct view *v, const char *name);

/* ---- member_checkpoint.c ---- */

/* The program asks for this lock, which may be a checkpoint's. EAGAIN: the member's own file cannot be completed now, and
 * SQLite is to report the checkpoint as busy. */
int view_note_lock(struct view *v, const struct caller *c, enum view_file file, const struct flock *lock);

/* The program has set the size of the database file. With locking_mode=EXCLUSIVE, only that shows a checkpoint. */
int view_note_truncation(struct view *v);

/* Before the last close of a process returns. */
void view_note_last_close(struct view *v);

#endif
