/* The first reads of a new database take the cluster's write lock.
 *
 * PRAGMA journal_mode=WAL reads, and then asks for the write lock without a busy handler. It fails if another commit comes in
 * between, which is likely when copies of a program start together. Nothing tells its read from any other. So while the
 * program may still be choosing its journal mode, a read begins by waiting for the write lock.
 *
 *   IDLE ──a reader's first lock──▶ ACQUIRING ──▶ KEPT ──it asks for the write lock──▶ WRITING
 *   KEPT ──it unlocks, or HOLD_MS pass──▶ IDLE
 *
 * That ends with WAL mode, after READS_MAX reads, or CHOOSING_MS after the database got its content.
 *
 * Invariant: a reader waits before it has any lock of SQLite's, so it is in no writer's way.
 *
 * Failure case: the lock does not come within WAIT_MS, as without a majority. The read goes on, and no later one waits. */
#include <poll.h>

#include "tools/dust/run/view/view_impl.h"
#include "vfs/util/clock.h"

#define READS_MAX 32U
#define CHOOSING_MS 2000U
#define WAIT_MS 2000U
#define HOLD_MS 500U

void early_lock_init(struct view *v)
{
    v->early.reads_left = v->facts.size == 0 ? READS_MAX : 0;
}

bool early_lock_is_due(struct view *v)
{
    if (v->early.reads_left == 0 || v->form.is_wal || v->is_cut_off) {
        return false;
    }
    if (v->facts.size == 0) {
        return true;
    }
    if (v->early.until_ms == 0) {
        v->early.until_ms = clock_ms() + CHOOSING_MS;
    }
    return clock_ms() < v->early.until_ms;
}

/* Makes one short attempt to get the cluster's write lock for a reader. Returns one of dust's codes. */
static int try_to_take(struct view *v)
{
    if (v->early.holder != 0 || v->state >= VIEW_ACQUIRING || view_is_locked_exclusively(v)) {
        return DUST_BUSY;
    }
    return v->state == VIEW_KEPT ? DUST_OK : view_try_to_keep(v);
}

/* Keeps the write lock for this process's read, unless the newest version makes that needless. */
static void hold(struct view *v, pid_t process)
{
    view_move(v, false);
    if (!early_lock_is_due(v)) {
        view_end(v, false);
        return;
    }
    v->early.reads_left--;
    v->early.holder = process;
    v->kept_until_ms = clock_ms() + HOLD_MS;
}

/* Another connection of the same process may not be able to go on while this one waits. */
static bool has_lock_already(const struct view *v, pid_t process)
{
    return v->early.holder == process || (v->state == VIEW_WRITING && caller_process(&v->txn.granted_to) == process);
}

/* Waits for the cluster's write lock before one of the first reads of a new database, and keeps it for that reader. */
void early_lock_take(struct view *v, const struct caller *c)
{
    uint64_t until_ms = clock_ms() + WAIT_MS;
    pid_t process;

    if (!early_lock_is_due(v) || !caller_may_write_through(c, (int)c->args[0])) {
        return;
    }
    process = caller_process(c);
    while (early_lock_is_due(v) && !has_lock_already(v, process)) {
        int rv = try_to_take(v);

        if (rv == DUST_OK) {
            hold(v, process);
            return;
        }

        /* Give up for good, so that no later read waits in vain. That also ends this loop. */
        if (rv != DUST_BUSY || clock_ms() >= until_ms) {
            v->early.reads_left = 0;
        }
        view_unlock(v);
        poll(NULL, 0, 1);
        pthread_mutex_lock(&v->mutex);
    }

    /* Give up the place in the queue that the last attempt has kept. */
    if (v->state == VIEW_QUEUED) {
        view_end(v, false);
    }
}

void early_lock_release(struct view *v, const struct caller *c)
{
    if (v->early.holder != 0 && v->early.holder == caller_process(c)) {
        view_end(v, false);
    }
}
