/* Views through which the program cannot write again until it closes its connections.
 *
 *   following ──the database is dropped or renamed, or gets another page size──▶ cut off
 *   cut off ──another view takes its place (view_table.h)──▶ retired, for good
 *   following ──another's commit, beside a lock that the program keeps──▶ held back ──it unlocks──▶ following
 *   kept by a lock or a reader from showing the program's own replacement of the file ──a new connection──▶ retired
 *
 * A view is *stuck* while it is held back, or while it is cut off and the program keeps using it. `dust run` then reports the
 * program as failing, or restarts it (tools/dust/run/supervision.h).
 *
 * Invariant: a view that is cut off takes no write, and lets no transaction begin.
 *
 * Failure cases
 *   - The program only forgets an old connection, or closes it after an error: the view is not stuck.
 *   - The program keeps the WAL's write lock while others commit: that is only logged, because it ends with the transaction
 *     or the checkpoint.
 *   - No database has the name any more: nor is it stuck then, because a restart could only create an empty one.
 *
 * Any thread. */
#include <errno.h>
#include <poll.h>
#include <unistd.h>

#include "tools/dust/run/view/view_impl.h"
#include "vfs/file/stuck_sign.h"
#include "vfs/util/byte_lock.h"
#include "vfs/util/clock.h"

#define HELD_BACK_MS 2000U
#define READER_WAIT_MS 200U /* for a read to end, before its view is given up */

/* ---- cut off ---- */

void view_cut_off(struct view *v, const char *why)
{
    view_complain(v, 0, why);
    v->is_cut_off = true;
    if (v->form.is_wal && wal_index_lock(&v->index)) {
        wal_index_bar(&v->index);
        wal_index_tear(&v->index); /* otherwise a read would fail without any call */
        wal_index_unlock(&v->index);
    }
}

bool view_is_cut_off(const struct view *v)
{
    return v->is_cut_off;
}

int view_refuse_cut_off(struct view *v)
{
    v->stuck.last_refused_ms = clock_ms();
    if (v->stuck.first_refused_ms == 0) {
        v->stuck.first_refused_ms = v->stuck.last_refused_ms;
    }
    if (!v->form.is_wal) {
        rollback_mode_abort(v); /* SQLite cannot put the old pages back */
    }
    return EIO;
}

void view_expect_replacement(struct view *v)
{
    v->expects_replacement = true;
}

/* With a rollback journal, any reader keeps the view from showing the file that the program has put in place. */
static bool reader_hides_replacement(struct view *v)
{
    if (!v->expects_replacement || v->form.is_wal || v->state >= VIEW_ACQUIRING) {
        return false;
    }
    return byte_lock_conflicts(v->fds[VIEW_DATABASE], F_WRLCK, LOCK_BYTE_SHARED, LOCK_BYTES_SHARED) && !view_refresh(v);
}

/* Most reads are short, and their connections can then go on. It releases the mutex while it waits. */
static void await_readers(struct view *v)
{
    uint64_t until = clock_ms() + READER_WAIT_MS;

    while (!v->is_retired && reader_hides_replacement(v) && clock_ms() < until) {
        view_unlock(v);
        poll(NULL, 0, 2);
        pthread_mutex_lock(&v->mutex);
    }
}

/* Returns whether a new connection could not get the database's current content from this view. */
static bool is_obsolete(struct view *v)
{
    if (member_api->has_left(v->shown)) {
        return true;
    }
    if (v->is_cut_off) {
        return !view_refresh(v);
    }
    if (reader_hides_replacement(v)) {
        return true;
    }
    if (!v->expects_replacement || v->state != VIEW_IDLE) {
        return false;
    }
    return view_is_locked_exclusively(v) && !view_refresh(v);
}

/* Retires the view if a new connection could not get the database's current content from it. Its old connections then
 * fail. */
bool view_retire_if_obsolete(struct view *v)
{
    bool is_retired;

    pthread_mutex_lock(&v->mutex);
    await_readers(v);
    if (!v->is_retired && is_obsolete(v)) {
        v->is_retired = true;
        if (view_is_lent(v)) {
            view_cut_off(v, "the database was dropped, renamed or replaced while the program had it open, or its "
                            "member was removed. Those connections fail until they are closed");
        }
        pthread_mutex_lock(&v->copy.mutex);     /* this may use the file, as the copy does */
        member_api->set_shown(v->shown, false); /* a schema change would wait for this view */
        pthread_mutex_unlock(&v->copy.mutex);
    }
    is_retired = v->is_retired;
    view_unlock(v);
    return is_retired;
}

/* ---- held back ---- */

/* Beside other connections, the lock could be that of a long read, which ends by itself. */
void view_note_stale_writer(struct view *v, const struct caller *c)
{
    if (v->stuck.stale_writer == 0 && view_count_open(v, c, VIEW_DATABASE, 2) == 1) {
        v->stuck.stale_writer = caller_process(c);
    }
}

void view_note_unlock(struct view *v, const struct caller *c)
{
    if (v->stuck.stale_writer != 0 && v->stuck.stale_writer == caller_process(c)) {
        v->stuck.stale_writer = 0;
        v->stuck.held_back_ms = 0;
    }
}

static bool is_held_back(const struct view *v)
{
    return v->stuck.held_back_ms != 0 && clock_ms() - v->stuck.held_back_ms >= HELD_BACK_MS;
}

/* Logs once if the program has kept the WAL's write lock for long while the view is behind. */
static void note_write_lock(struct view *v)
{
    if (!v->form.is_wal || !wal_index_is_locked(&v->index)) {
        v->stuck.write_locked_ms = 0;
    } else if (v->stuck.write_locked_ms == 0) {
        v->stuck.write_locked_ms = clock_ms();
    } else if (clock_ms() - v->stuck.write_locked_ms >= HELD_BACK_MS && !v->stuck.is_write_lock_logged) {
        v->stuck.is_write_lock_logged = true;
        view_complain(v, 0,
            "the program keeps SQLite's write lock, in a transaction that has timed out or in a checkpoint that waits "
            "for readers. Until that ends, its connections cannot see what others commit. If it does not end, "
            "restart the program");
    }
}

/* Notes that the view could not show a newer version, and logs once if a lock that the program keeps has prevented that
 * for long. */
void view_note_held_back(struct view *v)
{
    bool keeps_lock = v->stuck.stale_writer != 0 || view_is_locked_exclusively(v);

    note_write_lock(v);
    if (!keeps_lock) {
        v->stuck.held_back_ms = 0;
    } else if (v->stuck.held_back_ms == 0) {
        v->stuck.held_back_ms = clock_ms();
    } else if (is_held_back(v) && v->state == VIEW_IDLE && !v->stuck.is_logged) {
        v->stuck.is_logged = true;
        view_complain(v, 0,
            "another program has written to the database, but this one keeps SQLite's lock, as with PRAGMA "
            "locking_mode=EXCLUSIVE. It neither sees that commit nor can write until it has closed the database. "
            "Restart it; with --restart, dust does that");
    }
}

/* ---- for `dust run` ---- */

static enum stuck_cause find_cause(struct view *v)
{
    bool is_still_used = v->stuck.last_refused_ms - v->stuck.first_refused_ms >= STUCK_REFUSED_MS;

    if (!v->is_cut_off) {
        return is_held_back(v) ? STUCK_KEEPS_LOCK : STUCK_NOT;
    }
    if (is_still_used && view_is_lent(v) && access(v->path, F_OK) == 0) {
        return STUCK_OLD_CONNECTION;
    }
    return STUCK_NOT;
}

void view_tick_stuck(struct view *v)
{
    v->stuck_cause = find_cause(v);
}

enum stuck_cause view_stuck_cause(const struct view *v)
{
    return v->stuck_cause;
}
