/* The view with a rollback journal, for a program that asks for one.
 *
 * The base is the only version, and moves when no connection holds SHARED. A writer whose base is out of date gets
 * SQLITE_BUSY for RESERVED, lets go of it and tries again. Writes go straight into the member's transaction. The journal
 * is a private file that only the program reads.
 *
 * A transaction is complete when SQLite has written all its pages, which always include page 1 with a new change counter.
 * A rollback puts the old counter back. What SQLite does next depends on its settings: it flushes the file, or ends the
 * journal, or only lowers its lock. The first of these commits, and SQLite reports the failure of each.
 *
 * With locking_mode=EXCLUSIVE, no journal file and no flush, SQLite makes no call at all after its last write. The view
 * then commits when the file is closed. If another transaction or the program's end comes first, it says what is lost.
 *
 * The transaction that leaves WAL mode changes only the header. It stays in the view, so it needs no majority and
 * conflicts with nothing. */
#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "tools/view/byte_lock.h"
#include "tools/view/view_impl.h"
#include "vfs/util/bytes.h"

static bool is_reserved(const struct view *v)
{
    return byte_lock_conflicts(v->fds[VIEW_DATABASE], F_RDLCK, LOCK_BYTE_RESERVED, 1);
}

/* With base_mutex. */
static void move_to(struct view *v, struct dfile *f, uint64_t size)
{
    view_set_shown(v, f);
    view_set_base(v, f, size);
}

static bool is_being_read(const struct view *v)
{
    return byte_lock_conflicts(v->fds[VIEW_DATABASE], F_WRLCK, LOCK_BYTE_SHARED, LOCK_BYTES_SHARED);
}

/* A reader that locks after the check reads after the move, because both are under base_mutex. */
static void catch_up(struct view *v)
{
    struct dfile *newest = member_api->is_newest(v->base) || is_being_read(v) ? NULL : view_pin_newest(v);
    uint32_t page_size;
    uint64_t size = newest != NULL ? view_measure(newest, &page_size) : 0;

    pthread_mutex_lock(&v->base_mutex);
    if (size != 0 && !is_being_read(v)) {
        move_to(v, newest, size);
    }
    pthread_mutex_unlock(&v->base_mutex);
    view_release(v, newest);
}

static bool is_complete(const struct view *v)
{
    return v->state == VIEW_WRITING && v->txn.has_header &&
           header_change_counter(v->txn.header) != v->txn.parent_counter + v->counter_offset;
}

static bool awaits_any_call(const struct view *v)
{
    return is_complete(v) && !v->txn.has_journal;
}

void rollback_mode_abandon(struct view *v)
{
    if (!v->is_wal && awaits_any_call(v)) {
        view_complain(v, 0,
            "the program's last transaction was NOT stored. Either the program was killed while it committed, or it "
            "uses PRAGMA locking_mode=EXCLUSIVE, which --builtin-sqlite does not support: configure it to use NORMAL");
    }
    view_end(v, false);
}

/* One that has written has had its lock, however new the grant is. */
static void end_if_writer_is_gone(struct view *v)
{
    if ((view_grant_is_old(v) || (v->state == VIEW_WRITING && v->txn.has_written)) && !is_reserved(v)) {
        v->txn.has_lapsed = v->state == VIEW_WRITING && !v->txn.has_written;
        rollback_mode_abandon(v);
    }
}

void rollback_mode_tick(struct view *v)
{
    end_if_writer_is_gone(v);
    catch_up(v);
}

/* ---- the program's transactions ---- */

static int begin_writing(struct view *v)
{
    int error;

    end_if_writer_is_gone(v);
    error = is_reserved(v) ? EAGAIN : view_begin(v);
    if (error == 0 && !view_shows_parent(v)) {
        view_end(v, !v->txn.was_kept);
        return EAGAIN;
    }
    if (error == 0) {
        v->txn.size = v->base_size;
        (void)!ftruncate(v->fds[VIEW_JOURNAL], 0);
    }
    return error;
}

/* If the writer has died, the call is another process's, and pages may be missing. */
int rollback_mode_finish(struct view *v)
{
    uint32_t n_pages = header_n_pages(v->txn.header);
    int error;

    if (v->is_wal || !is_complete(v) || !is_reserved(v)) {
        return 0;
    }
    view_set_state(v, VIEW_COMMITTING);
    error = view_commit(v, n_pages);
    if (error != 0) {
        return error;
    }
    pthread_mutex_lock(&v->base_mutex);
    v->counter_offset = header_change_counter(v->txn.header) - (v->txn.parent_counter + 1);
    move_to(v, v->writer, (uint64_t)n_pages * header_page_size(v->txn.header));
    pthread_mutex_unlock(&v->base_mutex);
    if (v->txn.header[AT_READ_VERSION] == 2) {
        view_end(v, false);
        wal_mode_start(v);
    }
    return 0;
}

int rollback_mode_lock(struct view *v, const struct flock *lock)
{
    if (lock->l_type == F_RDLCK && lock->l_start == LOCK_BYTE_PENDING) {
        rollback_mode_tick(v);
    } else if (lock->l_type == F_RDLCK && v->state == VIEW_COMMITTING) {
        return EAGAIN; /* the base is about to move, even if the writer has died */
    } else if (lock->l_type == F_RDLCK) {
        end_if_writer_is_gone(v);
        return rollback_mode_finish(v);
    } else if (lock->l_type == F_UNLCK && lock->l_len == 0 && awaits_any_call(v)) {
        rollback_mode_finish(v);
        view_end(v, false);
    } else if (lock->l_type == F_WRLCK && lock->l_start == LOCK_BYTE_RESERVED) {
        return begin_writing(v);
    } else if (lock->l_type == F_UNLCK && lock->l_start == LOCK_BYTE_PENDING && lock->l_len == 2 &&
               (v->state == VIEW_WRITING || v->state == VIEW_COMMITTED || v->state == VIEW_FAILED)) {
        view_end(v, false);
    }
    return 0;
}

/* ---- writes ---- */

/* The base may have moved since SQLite read the header, so the next counter that it sees makes it empty its cache. */
static int leave_wal_mode(struct view *v, const uint8_t *bytes, size_t n, uint64_t offset)
{
    uint8_t counter[4];
    struct err e;
    bool leaves;

    pthread_mutex_lock(&v->base_mutex);
    leaves = offset == 0 && n == v->page_size && bytes[AT_READ_VERSION] == 1 && v->state == VIEW_IDLE &&
             v->shown == v->base && member_api->read(v->base, counter, sizeof counter, AT_COUNTER, &e) == DUST_OK;
    if (leaves) {
        v->is_wal = v->txn.has_lapsed = false;
        v->counter_offset = header_change_counter(bytes) + 1 - get_be32(counter);
    }
    pthread_mutex_unlock(&v->base_mutex);
    return leaves ? 0 : view_refuse_exclusive_mode(v);
}

int rollback_mode_write(struct view *v, const uint8_t *bytes, size_t n, uint64_t offset)
{
    struct err e;

    if (v->is_wal) {
        return leave_wal_mode(v, bytes, n, offset);
    }
    if (v->state == VIEW_FAILED || n == 1) { /* SQLite rolls back, or only allocates space */
        return 0;
    }
    if (v->txn.has_lapsed && is_reserved(v) && view_resume(v) != 0) {
        return EIO;
    }
    if (v->state != VIEW_WRITING) {
        return view_refuse_exclusive_mode(v);
    }
    /* A commit writes in ascending order. Without a journal file or a flush, only this shows that another has begun. */
    if (awaits_any_call(v) && offset <= v->txn.last_offset) {
        rollback_mode_abandon(v);
        return EIO;
    }
    if (member_api->write(v->writer, bytes, n, offset, &e) != DUST_OK) {
        return view_fail(v, &e);
    }
    if (offset == 0 && n >= HEADER_SIZE) {
        memcpy(v->txn.header, bytes, HEADER_SIZE);
        v->txn.has_header = true;
    }
    v->txn.has_written = true;
    v->txn.last_offset = offset;
    v->txn.size = offset + n > v->txn.size ? offset + n : v->txn.size;
    return 0;
}
