/* The program's calls in WAL mode.
 *
 * A commit is the write that completes the commit frame. If that fails, SQLite has not touched the index yet, and rolls back.
 *
 * SQLite writes a frame's header and its page separately: the header first until 3.54, and the page first since 3.55. The file
 * cannot tell which half is new, because a WAL is used again. Programs with both versions may share a view, so the first write
 * of each transaction decides. That is always trapped.
 *
 *   unknown ──a header──▶ header first ──a commit, or another writer──▶ unknown
 *   unknown ──a page────▶ page first ────the same─────────────────────▶ unknown
 *
 * The program's checkpoints are real ones, though they mostly find their work done. One that waits for readers takes SQLite's
 * write lock, but not the cluster's.
 *
 * With locking_mode=EXCLUSIVE a connection holds the database's EXCLUSIVE lock instead of any in the index, and may keep an
 * index of its own. The view then counts the frames itself, and begins a new WAL when that lock has gone.
 *
 * A checkpoint writes only to the copy. Any other write to the database's file belongs to a transaction that leaves WAL mode. */
#include <errno.h>
#include <unistd.h>

#include "tools/dust/run/view/view_impl.h"
#include "tools/dust/run/view/written.h"
#include "vfs/util/byte_lock.h"
#include "vfs/util/bytes.h"
#include "vfs/util/clock.h"

#define STALE_WITHIN_MS 100U
#define REFUSED_WITHIN_MS 2U

static uint64_t frame_offset(const struct view *v, uint32_t frame)
{
    return wal_frame_offset(v->facts.page_size, frame);
}

static uint32_t committed_frames(const struct view *v)
{
    return v->is_exclusive ? v->exclusive_frames : wal_index_frames(&v->index);
}

/* ---- the end of a transaction ---- */

bool wal_mode_has_indexed(struct view *v)
{
    return committed_frames(v) >= v->commit_frame;
}

/* Ends the program's transaction, and shows its commit if the WAL index has that. If the writer died before it had
 * indexed its commit, that is shown like another member's. */
static void end_writing(struct view *v)
{
    uint64_t now = clock_ms();
    /* A writer that unlocks at once, just after the view has moved, has probably found its snapshot out of date. The
     * cluster's lock is kept for its next attempt. */
    bool found_stale = v->state == VIEW_WRITING && !v->txn.has_written && !v->txn.was_kept &&
                       now - v->txn.granted_ms <= REFUSED_WITHIN_MS && now - v->behind_ms <= STALE_WITHIN_MS;

    if (v->state == VIEW_COMMITTED && wal_mode_has_indexed(v)) {
        view_set_shown(v, v->writer,
            (struct version_facts){.size = (uint64_t)v->commit_pages * v->facts.page_size,
                .page_size = v->facts.page_size,
                .counter = v->txn.parent_counter + 1});
    }
    v->commit_frame = 0;
    view_end(v, found_stale);
}

/* Makes the WAL usable for others after the EXCLUSIVE lock has gone, and returns whether that has succeeded. A
 * connection that returns to normal locking has kept the shared index up to date, and holds a reader's lock in it. */
static bool end_exclusive_mode(struct view *v)
{
    if (byte_lock_conflicts(v->index.fd, F_WRLCK, WAL_LOCK_READ_0, WAL_LOCK_IN_USE - WAL_LOCK_READ_0)) {
        v->is_exclusive = false;
    } else if (copy_update(&v->copy) == 0) {
        wal_reset(v);
    }
    return !v->is_exclusive;
}

bool wal_mode_settle(struct view *v)
{
    if (view_grant_is_old(v) && wal_index_lock(&v->index)) {
        wal_index_unlock(&v->index);
        end_writing(v);
    }
    if (v->has_journal && !view_is_locked_exclusively(v)) { /* its writer has died as it left WAL mode */
        rollback_mode_forget_journal(v);
    }
    if (!v->is_exclusive || view_is_locked_exclusively(v)) {
        return true;
    }

    /* The connection with locking_mode=EXCLUSIVE has given up its lock. */
    return v->state < VIEW_ACQUIRING && end_exclusive_mode(v);
}

/* ---- locks ---- */

/* Takes the cluster's write lock for SQLite's, and shows the version on which the transaction is based. */
static int begin_writing(struct view *v, const struct caller *c)
{
    int error = wal_index_is_locked(&v->index) ? EAGAIN : view_begin(v, c);

    if (error == 0 && !view_move(v, true)) {
        view_end(v, false);
        return EAGAIN;
    }
    if (error == 0) {
        wal_checkpoint_if_due(v);
        v->txn.granted_ms = clock_ms();
        v->answered.call.thread = 0; /* the next commit may be the first trapped write, and look like the last */
    }
    return error;
}

static bool has_checkpointer(const struct view *v)
{
    return byte_lock_conflicts(v->index.fd, F_RDLCK, WAL_LOCK_CHECKPOINT, 1);
}

/* Prepares for the program's checkpoint lock, and does the checkpoint's work beforehand if it can. Only one request for
 * the checkpoint lock is passed to the kernel at a time, so that the view knows its holder. */
static int begin_checkpoint(struct view *v, const struct caller *c)
{
    bool is_repeated = v->checkpointer.thread == c->thread && v->checkpointer.fd == (int)c->args[0];
    bool is_promised = v->checkpointer.thread != 0 && clock_ms() - v->checkpointer.since_ms < GRANT_MS;

    if (!is_repeated && (has_checkpointer(v) || is_promised)) {
        return EAGAIN;
    }
    view_move(v, false);
    wal_checkpoint(v);
    view_keep_quiet(v);
    v->checkpointer = (struct checkpointer){c->thread, (int)c->args[0], clock_ms()};
    return 0;
}

bool wal_mode_is_checkpointer(const struct view *v, const struct caller *c)
{
    return v->checkpointer.thread == c->thread && v->checkpointer.fd == (int)c->args[0] && has_checkpointer(v);
}

/* Lets a connection of a view that is cut off take the write lock, so that its read fails. The caller has found the
 * index torn. With the lock it looks again, and finds it barred. */
static int lock_to_fail(struct view *v)
{
    (void)view_refuse_cut_off(v);
    if (!wal_index_lock(&v->index)) {
        return EAGAIN;
    }
    wal_index_bar(&v->index);
    wal_index_unlock(&v->index);
    view_keep_quiet(v);
    return 0;
}

/* Prepares for the WAL's write lock. A writer needs the cluster's lock for it, but a checkpoint does not. Go may have
 * given the checkpoint's thread to a writer, which then writes without a grant. */
static int lock_to_write(struct view *v, const struct caller *c)
{
    if (v->is_cut_off) {
        return lock_to_fail(v);
    }
    if (v->frame_order != FRAME_ORDER_UNKNOWN && !wal_index_is_locked(&v->index)) {
        v->frame_order = FRAME_ORDER_UNKNOWN; /* the last writer has rolled back, or died */
    }
    if (!wal_mode_is_checkpointer(v, c)) {
        int error = view_renew_grant(v, c) ? 0 : begin_writing(v, c);

        if (error == EAGAIN) {
            view_note_refused_writer(v, c);
        }
        return error;
    }
    view_keep_quiet(v);
    return v->state >= VIEW_ACQUIRING ? EAGAIN : 0;
}

/* Prepares for a lock or an unlock in the WAL index, where SQLite's transactions and checkpoints begin and end. */
static int lock_index(struct view *v, const struct caller *c, const struct flock *lock)
{
    if (lock->l_type == F_UNLCK && lock->l_start == WAL_LOCK_WRITE && v->state >= VIEW_WRITING &&
        v->state != VIEW_COMMITTING) {
        if (v->state == VIEW_WRITING && !v->txn.has_written) { /* SQLite may have found its snapshot out of date */
            view_note_refused_writer(v, c);
        }
        end_writing(v);
    }
    if (lock->l_type == F_UNLCK && lock->l_start == WAL_LOCK_CHECKPOINT) {
        v->checkpointer.thread = 0;
    }
    if (lock->l_type != F_WRLCK) {
        return 0;
    }
    if (lock_covers(lock, WAL_LOCK_RECOVER)) {
        return EAGAIN; /* the view mends the index itself */
    }
    if (lock_covers(lock, WAL_LOCK_CHECKPOINT)) {
        return begin_checkpoint(v, c);
    }
    return lock_covers(lock, WAL_LOCK_WRITE) ? lock_to_write(v, c) : 0;
}

/* Prepares for a lock on the database's file. SQLite takes the EXCLUSIVE one for locking_mode=EXCLUSIVE, and also to
 * close the WAL. */
static int lock_database(struct view *v, const struct flock *lock)
{
    if (lock->l_type == F_RDLCK && lock->l_start == LOCK_BYTE_SHARED) {
        view_move(v, false); /* the last chance for a new page size */
    }
    if (lock->l_type != F_WRLCK || lock->l_start != LOCK_BYTE_SHARED) {
        return 0;
    }
    if (v->state >= VIEW_ACQUIRING) {
        return EAGAIN;
    }

    /* The view cannot move while the program has that lock, so it is brought up to date first. */
    view_end(v, false);
    view_move(v, false);
    wal_checkpoint(v);
    view_keep_quiet(v);
    return 0;
}

int wal_mode_lock(struct view *v, const struct caller *c, enum view_file file, const struct flock *lock)
{
    if (!wal_mode_settle(v) && lock->l_type != F_UNLCK) {
        return EAGAIN;
    }

    /* Only a connection without a WAL opens the index. So the exclusive one has closed its own, though it has kept its
     * lock, and must not find the index from before its commits. */
    if (file == VIEW_INDEX && lock->l_type == F_RDLCK && lock->l_start == WAL_LOCK_IN_USE && v->is_exclusive &&
        (v->state >= VIEW_ACQUIRING || !end_exclusive_mode(v))) {
        return EAGAIN;
    }
    return file == VIEW_INDEX ? lock_index(v, c, lock) : lock_database(v, lock);
}

/* ---- commits ---- */

static int mark_changed(struct view *v, uint64_t offset, uint64_t length, struct err *e)
{
    return copy_mark(&v->copy, offset, length, true) == 0 ? DUST_OK : err_set(e, DUST_NOMEM, "out of memory");
}

/* Reads one frame of the commit back from the WAL, and writes its page into the member's transaction. */
static int copy_frame(struct view *v, uint32_t frame, struct err *e)
{
    size_t size = v->facts.page_size;
    const char *reason;
    uint64_t offset;
    uint32_t pgno;
    int rv;

    if (pread(v->fds[VIEW_WAL], v->frame, WAL_FRAME_HEADER_BYTES + size, (off_t)frame_offset(v, frame)) !=
        (ssize_t)(WAL_FRAME_HEADER_BYTES + size)) {
        return err_set(e, DUST_IO, "cannot read the program's transaction back from its WAL");
    }
    reason = written_check_frame(v->frame, v->facts.page_size);
    if (reason != NULL) {
        return err_set(e, DUST_IO, "%s", reason);
    }
    pgno = get_be32(v->frame);

    /* The transaction has written this page, and then shrunk the database. */
    if (pgno > v->commit_pages) {
        return DUST_OK;
    }

    /* The page is marked in the copy, so that readers keep the old one until a checkpoint replaces it. */
    offset = (uint64_t)(pgno - 1) * size;
    rv = mark_changed(v, offset, size, e);
    return rv == DUST_OK ? member_api->write(v->writer, v->frame + WAL_FRAME_HEADER_BYTES, size, offset, e) : rv;
}

/* Commits the frames from `first` to the commit frame in the cluster. The frames count by their place, which covers
 * savepoints and frames that were written again. */
static int send_frames(struct view *v, uint32_t first)
{
    uint64_t size = (uint64_t)v->commit_pages * v->facts.page_size;
    struct err e;
    int rv;

    view_set_state(v, VIEW_COMMITTING);
    view_unlock(v); /* nothing else changes what is used here in this state */
    rv = mark_changed(v, 0, HEADER_BYTES, &e);
    if (rv == DUST_OK && size < v->facts.size) {
        rv = mark_changed(v, size, v->facts.size - size, &e);
    }
    for (uint32_t frame = first; frame <= v->commit_frame && rv == DUST_OK; frame++) {
        rv = copy_frame(v, frame, &e);
    }
    pthread_mutex_lock(&v->mutex);
    return rv == DUST_OK ? view_commit(v, v->commit_pages) : view_fail(v, &e);
}

static int refuse_damaged_index(struct view *v)
{
    return view_complain(v, EIO, "a write was refused, because the program's WAL index is damaged. Restart `dust run`");
}

/* Only the buffer of a page leads to the program's pager. If the commit is the write of a header, the pager is the one
 * that was found at the transaction's first page. */
static int check_attached(struct view *v, const struct caller *c)
{
    if (v->frame_order == FRAME_HEADER_FIRST) {
        return view_check_attached(v, c, v->facts.page_size, v->commit_pgno);
    }
    v->pager.caller = c;
    return view_check_pager(v, v->has_pager ? &v->pager : NULL);
}

/* Refuses a commit whose size is not backed by what was written, or that has changed another replicated database too.
 * Every page by which the database grows has a frame. `before` frames are committed, says the program's index. */
static int check_commit(struct view *v, const struct caller *c, uint32_t before)
{
    uint32_t page_size = v->facts.page_size;
    uint64_t backed_bytes;
    int error;

    if (v->commit_frame <= before) {
        return refuse_damaged_index(v);
    }
    backed_bytes = v->facts.size + (uint64_t)(v->commit_frame - before) * page_size;
    error = view_refuse_if(v, written_check_size(v->commit_pages, page_size, backed_bytes));
    return error == 0 ? check_attached(v, c) : error;
}

/* Commits the transaction whose commit frame the program has just written. */
static int commit(struct view *v, const struct caller *c)
{
    uint32_t before = committed_frames(v), seen = v->facts.counter;
    int error = check_commit(v, c, before);

    v->frame_order = FRAME_ORDER_UNKNOWN;
    if (error == 0 && v->state != VIEW_WRITING) {
        error = view_resume(v, c);
    }
    if (error == 0) {
        v->txn.has_written = true;
        error = send_frames(v, before + 1);
    }

    /* After a failure, a connection that reads the WAL without the index must not find a commit there. The frames are
     * cut off, unless the view has appended others meanwhile. */
    if (error != 0 && v->facts.counter == seen && committed_frames(v) == before && before < v->commit_frame) {
        (void)!ftruncate(v->fds[VIEW_WAL], (off_t)frame_offset(v, before + 1));
    }
    if (error == 0 && v->is_exclusive) {
        v->exclusive_frames = v->commit_frame;
    }

    /* With locking_mode=EXCLUSIVE no unlock follows, so the transaction ends here. */
    if (v->is_exclusive && v->state > VIEW_COMMITTING) {
        end_writing(v);
    }
    return error == 0 ? 0 : view_keep_answer(v, c, error);
}

/* ---- writes ---- */

/* Returns whether the program holds one of SQLite's write locks, and notices when it has begun to use
 * locking_mode=EXCLUSIVE. */
static bool may_write_without_grant(struct view *v)
{
    if (!v->is_exclusive && !wal_index_is_locked(&v->index) && view_is_locked_exclusively(v)) {
        v->is_exclusive = true;
        v->exclusive_frames = wal_index_frames(&v->index);
        v->frame_order = FRAME_ORDER_UNKNOWN;
    }
    return v->is_exclusive || wal_index_is_locked(&v->index);
}

/* The number of a frame limits the size of its commit, so it has to be backed by what was written. */
static int check_wal_write(struct view *v, const uint8_t *bytes, size_t n, uint64_t offset)
{
    off_t end = lseek(v->fds[VIEW_WAL], 0, SEEK_END);

    if (end < 0 || wal_leaves_gap(v->facts.page_size, offset, (uint64_t)end)) {
        return refuse_damaged_index(v);
    }
    return view_refuse_if(v, written_check_wal(bytes, n, offset, v->facts.page_size));
}

static uint64_t end_of_commit_frame(const struct view *v)
{
    return frame_offset(v, v->commit_frame + 1);
}

/* Makes a write to the WAL that follows the commit frame, as when SQLite corrects checksums or pads the WAL. */
static int write_after_commit(struct view *v, const uint8_t *bytes, size_t n, uint64_t offset)
{
    bool is_beyond_commit = offset + n > end_of_commit_frame(v);
    int error;

    if (is_beyond_commit && committed_frames(v) >= v->commit_frame) {
        return view_refuse_unlocked_write(v);
    }
    error = write_whole(v->fds[VIEW_WAL], bytes, n, offset);
    if (error != 0) {
        return EIO; /* SQLITE_FULL would tell the program that nothing was committed */
    }
    return 0;
}

/* Makes a write to a committed frame with locking_mode=EXCLUSIVE, where a transaction ends with its commit. SQLite may
 * correct the checksums in the headers, and the kernel may repeat the last call. Neither is part of the next transaction.
 * A page that changes means that SQLite has rolled back what the cluster has committed. */
static int write_committed_frame(struct view *v, const uint8_t *bytes, size_t n, uint64_t offset)
{
    if (wal_is_frame_header(v->facts.page_size, n, offset)) {
        return write_whole(v->fds[VIEW_WAL], bytes, n, offset) == 0 ? 0 : EIO;
    }
    if (pread(v->fds[VIEW_WAL], v->frame, n, (off_t)offset) != (ssize_t)n || memcmp(v->frame, bytes, n) != 0) {
        return refuse_damaged_index(v);
    }
    return 0;
}

/* Returns 0 if the program may write to the WAL now, and otherwise an errno value. */
static int check_writer(struct view *v)
{
    bool may_write;

    if (v->state == VIEW_WRITING) {
        return 0;
    }
    if (v->state > VIEW_WRITING) {
        return EIO;
    }
    may_write = may_write_without_grant(v);
    if (!may_write) {
        return view_refuse_unlocked_write(v);
    }
    return 0;
}

/* If these bytes begin a frame, notes whether that is a commit frame. A frame begins with its page number. The size of
 * the database follows, which is 0 except in a commit frame. */
static void note_if_frame_header(struct view *v, const uint8_t *bytes, size_t n, uint64_t offset)
{
    uint64_t frame_bytes = WAL_FRAME_HEADER_BYTES + v->facts.page_size;
    uint64_t offset_in_frames = offset - WAL_HEADER_BYTES;
    bool begins_frame = offset_in_frames % frame_bytes == 0;

    if (!begins_frame || n < 2 * sizeof(uint32_t)) {
        return;
    }
    v->commit_pgno = get_be32(bytes);
    v->commit_pages = get_be32(bytes + sizeof(uint32_t));
    if (v->commit_pages == 0) {
        v->commit_frame = 0;
    } else {
        v->commit_frame = (uint32_t)(offset_in_frames / frame_bytes) + 1;
    }
}

/* The header before a whole page may have been written without a trap (status_page.h). Returns 0 or an errno value. */
static int note_header_of_page(struct view *v, size_t n, uint64_t offset)
{
    uint8_t header[WAL_FRAME_HEADER_BYTES];

    if (n != v->facts.page_size || !wal_is_at_page(v->facts.page_size, offset)) {
        return 0;
    }
    offset -= sizeof header;
    if (pread(v->fds[VIEW_WAL], header, sizeof header, (off_t)offset) != sizeof header) {
        return EIO;
    }
    note_if_frame_header(v, header, sizeof header, offset);
    return 0;
}

/* For a transaction's first write to a frame. */
static void learn_frame_order(struct view *v, const struct caller *c, uint64_t offset)
{
    if (!wal_is_at_page(v->facts.page_size, offset)) {
        v->frame_order = FRAME_HEADER_FIRST;
        return;
    }
    v->frame_order = FRAME_PAGE_FIRST;
    v->has_pager = pager_probe(&v->pager, c, v->facts.page_size, PAGER_ANY_PAGE);
}

/* Makes a write to a frame that is not committed, and commits if that completes a commit frame. */
static int write_frame(struct view *v, const struct caller *c, const uint8_t *bytes, size_t n, uint64_t offset)
{
    bool completes_frame;
    int error;

    if (v->frame_order == FRAME_ORDER_UNKNOWN) {
        learn_frame_order(v, c, offset);
    }
    error = write_whole(v->fds[VIEW_WAL], bytes, n, offset);
    if (error == 0 && v->frame_order == FRAME_HEADER_FIRST) {
        error = note_header_of_page(v, n, offset);
    }
    if (error != 0) {
        v->commit_frame = 0;
        return error;
    }
    note_if_frame_header(v, bytes, n, offset);
    if (v->frame_order == FRAME_HEADER_FIRST) {
        completes_frame = offset + n == end_of_commit_frame(v);
    } else {
        completes_frame = wal_is_frame_header(v->facts.page_size, n, offset);
    }
    return v->commit_frame != 0 && completes_frame ? commit(v, c) : 0;
}

/* Makes the program's write to the WAL, if it is allowed. */
static int write_wal(struct view *v, const struct caller *c, const uint8_t *bytes, size_t n, uint64_t offset)
{
    int error;

    if (v->state == VIEW_COMMITTED) {
        return write_after_commit(v, bytes, n, offset);
    }
    error = check_writer(v);
    if (error != 0) {
        return error;
    }
    v->txn.has_written = true;
    error = check_wal_write(v, bytes, n, offset);
    if (error != 0) {
        return error;
    }
    if (offset < WAL_HEADER_BYTES) { /* the WAL begins again */
        v->exclusive_frames = 0;
        v->commit_frame = 0;
        return write_whole(v->fds[VIEW_WAL], bytes, n, offset);
    }
    if (v->is_exclusive && offset < frame_offset(v, v->exclusive_frames + 1)) {
        return write_committed_frame(v, bytes, n, offset);
    }
    return write_frame(v, c, bytes, n, offset);
}

static bool is_checkpointing(const struct view *v)
{
    return has_checkpointer(v) || view_is_locked_exclusively(v);
}

/* Returns whether a frame of the WAL has these bytes for the page at this offset. */
static bool is_in_wal(struct view *v, const uint8_t *bytes, size_t n, uint64_t offset)
{
    size_t size = WAL_FRAME_HEADER_BYTES + v->facts.page_size;

    if (n != v->facts.page_size) {
        return false;
    }
    for (uint32_t i = 1; pread(v->fds[VIEW_WAL], v->frame, size, (off_t)frame_offset(v, i)) == (ssize_t)size; i++) {
        if (get_be32(v->frame) == offset / n + 1 && memcmp(v->frame + WAL_FRAME_HEADER_BYTES, bytes, n) == 0) {
            return true;
        }
    }
    return false;
}

/* Returns whether this page is from a checkpoint, and so has been committed. With the EXCLUSIVE lock it may instead be from
 * a transaction that leaves WAL mode. That has closed the WAL, and may spill other pages before its header says so. A
 * checkpoint's page is not always the newest, as beside a reader with unix-excl. */
static bool is_from_checkpoint(struct view *v, const struct caller *c, const uint8_t *bytes, size_t n, uint64_t offset)
{
    if (has_checkpointer(v)) {
        return true;
    }
    if (offset == 0 && bytes[AT_READ_VERSION] == 1) {
        return false;
    }
    if (copy_source_has(&v->copy, bytes, n, offset)) {
        return true;
    }
    return view_count_open(v, c, VIEW_WAL, 1) != 0 && is_in_wal(v, bytes, n, offset);
}

/* Handles a write in WAL mode: to the WAL, where it may commit, or to the database's file. */
int wal_mode_write(
    struct view *v, const struct caller *c, enum view_file file, const uint8_t *bytes, size_t n, uint64_t offset)
{
    int error;

    if (file == VIEW_WAL) {
        return write_wal(v, c, bytes, n, offset);
    }

    /* In WAL mode, only a checkpoint or a change of the journal mode writes to the database's file. */
    if (!is_checkpointing(v)) {
        return view_refuse_unlocked_write(v);
    }
    error = view_refuse_if(v, written_check_page(bytes, n, offset));
    if (error != 0) {
        return error;
    }
    if (is_from_checkpoint(v, c, bytes, n, offset)) {
        return copy_write(&v->copy, bytes, n, offset);
    }
    error = rollback_mode_enter(v, offset == 0 ? bytes : NULL);
    return error == 0 ? rollback_mode_write(v, c, bytes, n, offset) : view_keep_answer(v, c, error);
}

/* Otherwise the WAL is shortened only by the view, which knows what is still needed. */
int wal_mode_truncate(struct view *v, enum view_file file, uint64_t size)
{
    if (file == VIEW_DATABASE) {
        return is_checkpointing(v) ? copy_truncate(&v->copy, size) : view_refuse_unlocked_write(v);
    }
    if (size == 0 && committed_frames(v) == 0 && v->state < VIEW_ACQUIRING && v->commit_frame == 0 &&
        has_checkpointer(v)) {
        (void)!ftruncate(v->fds[VIEW_WAL], 0);
    }
    return 0;
}
