/* When the member's own file gets all commits before a call of the program returns. Reads from outside `dust run`
 * cannot be seen, so it has to be complete wherever plain SQLite's would be: after a checkpoint, and after the last close.
 *
 * SQLite's automatic checkpoints make the same calls as the program's. They are rare, because the view's own keep the WAL
 * short: one follows a transaction of 1,000 pages, and each commit while a reader keeps the WAL that long. The latter get
 * nowhere and say so, so they are left out.
 *
 * With a rollback journal, PRAGMA wal_checkpoint makes no call, and so cannot be seen.
 *
 * These functions take the mutex, and do not hold it during the checkpoint. */
#include <errno.h>

#include "tools/dust/run/view/view_impl.h"

#define AUTOMATIC_FRAMES 1000U /* SQLite's default */

/* Makes the member checkpoint its own file. Returns one of dust's codes. The member logs a failure, and tries again. */
static int update_member_file(const struct view *v)
{
    struct member_file file;
    struct err e;
    int rv = member_file_open(&file, v->path, &e);

    if (rv == DUST_OK) {
        rv = member_api->bring_up_to_date(file.f, false, &e);
        member_file_close(&file);
    }
    return rv;
}

/* Returns whether this lock belongs to a checkpoint after which the member's file has to be complete. A checkpoint that
 * waits for readers takes the write lock too. */
static bool is_due_for_lock(struct view *v, const struct caller *c, const struct flock *lock)
{
    if (!lock_covers(lock, WAL_LOCK_CHECKPOINT)) {
        return lock_covers(lock, WAL_LOCK_WRITE) && wal_mode_is_checkpointer(v, c);
    }
    return !lock_covers(lock, WAL_LOCK_RECOVER) &&
           (wal_index_frames(&v->index) < AUTOMATIC_FRAMES || (wal_mode_settle(v) && wal_checkpoint(v)));
}

int view_note_lock(struct view *v, const struct caller *c, enum view_file file, const struct flock *lock)
{
    bool is_due;

    if (file != VIEW_INDEX || lock->l_type != F_WRLCK) {
        return 0;
    }
    pthread_mutex_lock(&v->mutex);
    is_due = v->form.is_wal && is_due_for_lock(v, c, lock) && member_api->is_behind(v->shown);
    view_unlock(v);
    return !is_due || update_member_file(v) == DUST_OK ? 0 : EAGAIN;
}

int view_note_truncation(struct view *v)
{
    bool is_due;

    pthread_mutex_lock(&v->mutex);
    is_due = v->form.is_wal && v->is_exclusive && member_api->is_behind(v->shown);
    view_unlock(v);
    return !is_due || update_member_file(v) == DUST_OK ? 0 : EIO;
}

void view_note_last_close(struct view *v)
{
    bool is_due;

    pthread_mutex_lock(&v->mutex);
    is_due = member_api->is_behind(v->shown);
    view_unlock(v);
    if (is_due) {
        (void)update_member_file(v);
    }
}
