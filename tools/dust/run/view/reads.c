/* Lets a read of the program begin only on a version that its consistency level allows.
 *
 * Every read takes a lock of its own (lockers.h). That is trapped, unless the status page shows that the read may begin.
 *
 *   a read's lock ──a lease covers the store, and the view shows its newest version──▶ the lock is taken
 *                 ──otherwise──▶ the member confirms a version ──▶ the view shows that, or a later one ──▶ the lock is taken
 *
 * If the WAL has changed meanwhile, SQLite takes a new lock at once, which needs no second confirmation.
 *
 * Invariant: a confirmation counts for a read only if it was asked for after the read began.
 *
 * Failure cases
 *   - There is no confirmation, or the program's own locks keep the view from moving: the lock is refused, and stderr says why. At the
 *     levels `stale` and `local`, the read goes on.
 *   - In WAL mode SQLite would repeat a refused lock for 10 s, and report a broken protocol. So the view is *refusing*: it makes the
 *     index's header look torn, and refuses the locks for a recovery. SQLite then calls its busy handler, and reports SQLITE_BUSY.
 *   - The program's named lock expires while a read waits: the view is cut off, so that the read fails without the busy handler.
 *   - The program holds locking_mode=EXCLUSIVE, and so takes no lock for a read: see stuck.c.
 *
 * Any thread. */
#include <errno.h>
#include <stdio.h>

#include "tools/dust/run/view/view_impl.h"
#include "vfs/util/clock.h"

#define SHOW_MS 5000U
#define RETRY_SHOW_MS 20U
#define RETRY_WITHIN_MS 500U
#define REST_MS 400U /* after a failure, because the busy handler does not count the time of further questions */

/* ---- life ---- */

int reads_open(struct view *v, uint64_t token, struct err *e)
{
    int rv = member_file_open(&v->reads.file, v->path, e);

    if (rv == DUST_OK) {
        member_api->set_token(v->reads.file.f, token);
        v->reads.level = member_api->level_of(v->reads.file.f);
    }
    return rv;
}

static bool trusts_lease(const struct view *v)
{
    return v->reads.level == CONSISTENCY_LOCAL || v->reads.level == CONSISTENCY_CURRENT;
}

/* ---- reads that begin again ---- */

/* Without room, the read is confirmed once more. */
static void expect_restart(struct view *v, pid_t thread)
{
    for (struct restart *r = v->reads.restarts; r < v->reads.restarts + RESTARTS_MAX; r++) {
        if (!restart_is_due(r)) {
            *r = (struct restart){thread, clock_ms()};
            return;
        }
    }
}

/* Returns whether this thread was expected to begin its read again. */
static bool take_restart(struct view *v, pid_t thread)
{
    bool was_due = false;

    for (struct restart *r = v->reads.restarts; r < v->reads.restarts + RESTARTS_MAX; r++) {
        if (r->thread == thread) {
            was_due = was_due || restart_is_due(r);
            r->thread = 0;
        }
    }
    return was_due;
}

/* ---- confirmations ---- */

static void ask_member(struct reads *r)
{
    struct version_facts facts;

    r->n_asked++;
    r->result = member_api->pin_confirmed(r->file.f, &r->why);
    if (r->result == DUST_OK && view_measure(r->file.f, &facts)) {
        r->counter = facts.counter;
    } else if (r->result == DUST_OK) {
        r->result = err_set(&r->why, DUST_IO, "cannot read the first page of the database");
    }
    member_api->release(r->file.f);
    r->answered_ms = clock_ms();
}

/* Has the member confirm its newest version, and sets *counter to that version's change counter. It needs no mutex, and returns one of
 * dust's codes. */
static int ask(struct reads *r, bool is_covered, uint32_t *counter, struct err *e)
{
    uint64_t before = r->n_asked;
    bool is_resting;
    int rv;

    pthread_mutex_lock(&r->asking);
    is_resting = r->result != DUST_OK && !is_covered && clock_ms() - r->answered_ms < REST_MS;

    /* If another thread has begun to ask since this call began, its answer is recent enough, and is shared. */
    if (r->n_asked == before && !is_resting) {
        ask_member(r);
    }
    rv = r->result;
    *counter = r->counter;
    *e = r->why;
    pthread_mutex_unlock(&r->asking);
    return rv;
}

/* The counters are compared by their difference, because they wrap around. Others on this member may have seen the program's own
 * commit before its writer has put it into the index, where readers find it. With a rollback journal, the writer's lock keeps them out. */
static bool shows(struct view *v, uint32_t counter)
{
    bool is_own_commit = v->state == VIEW_COMMITTED && counter == v->txn.parent_counter + 1 &&
                         (!v->form.is_wal || wal_mode_has_indexed(v));

    return (int32_t)(v->facts.counter - counter) >= 0 || (is_own_commit && trusts_lease(v)) || view_refresh(v);
}

/* A transaction of the same thread cannot end while this call waits, and other members' writers may be waiting for it. */
static bool is_in_own_way(const struct view *v, const struct caller *c)
{
    return v->state == VIEW_WRITING && v->txn.thread == c->thread;
}

/* It may have to wait for the end of the program's own commit, or with a rollback journal for its readers. It releases the mutex
 * meanwhile. */
static int await_version(struct view *v, const struct caller *c, uint32_t counter, struct err *e)
{
    /* SQLite repeats a refused lock, so the wait is short if another one has just failed. */
    bool is_retry = v->reads.stuck_ms != 0 && clock_ms() - v->reads.stuck_ms < RETRY_WITHIN_MS;
    uint64_t until_ms = clock_ms() + (is_retry ? RETRY_SHOW_MS : SHOW_MS);

    while (!shows(v, counter) && !v->is_cut_off) {
        struct timespec look = deadline_in_ms(1);

        if (clock_ms() >= until_ms || !caller_is_waiting(c) || is_in_own_way(v, c)) {
            v->reads.stuck_ms = clock_ms();
            return err_set(e, DUST_BUSY,
                "another connection of the program holds a lock that keeps the newest "
                "commit from being shown. End that connection's transaction. To read older data instead, use "
                "--consistency local");
        }
        pthread_cond_timedwait(&v->state_changed, &v->mutex, &look);
        lockers_sweep(&v->lockers, c);
    }
    return DUST_OK;
}

static bool shows_newest(struct view *v)
{
    return (!v->is_exclusive && member_api->is_newest(v->shown)) || view_refresh(v);
}

/* Returns one of dust's codes. It releases the mutex while it waits. */
static int confirm(struct view *v, const struct caller *c, struct err *e)
{
    bool is_covered = v->reads.level == CONSISTENCY_STALE || (trusts_lease(v) && member_api->use_lease(v->shown));
    bool may_be_old = v->reads.level <= CONSISTENCY_LOCAL;
    uint32_t counter;
    int rv;

    if (v->is_cut_off || (is_covered && (shows_newest(v) || may_be_old))) {
        return DUST_OK;
    }
    view_unlock(v);
    rv = ask(&v->reads, is_covered, &counter, e);
    pthread_mutex_lock(&v->mutex);
    if (rv == DUST_OK && !may_be_old) {
        return await_version(v, c, counter, e);
    }
    (void)view_refresh(v); /* that also cuts the view off if its database has gone */
    if (rv == DUST_REFUSED && !v->is_cut_off && !may_be_old) {
        v->is_retired = true;
        view_cut_off(v, e->text);
    }
    return may_be_old || v->is_cut_off ? DUST_OK : rv;
}

/* ---- locks ---- */

static void set_refusing(struct view *v, bool is_refusing)
{
    if (is_refusing || v->reads.is_refusing) {
        wal_index_set_torn(&v->index, is_refusing);
    }
    v->reads.is_refusing = is_refusing;
}

/* Returns 0 or EAGAIN. A view that is cut off refuses the read by itself. */
static int admit(struct view *v, const struct caller *c)
{
    char text[ERR_TEXT_MAX + sizeof "a read was refused: "];
    struct err e;
    int rv = confirm(v, c, &e);

    set_refusing(v, rv != DUST_OK && v->form.is_wal);
    if (rv == DUST_OK) {
        return 0;
    }
    if (rv == DUST_NOLEADER && v->reads.level == CONSISTENCY_CURRENT) {
        return EAGAIN; /* the library has logged why */
    }
    snprintf(text, sizeof text, "a read was refused: %s", e.text);
    return view_complain(v, EAGAIN, text);
}

static int admit_to_wal(struct view *v, const struct caller *c)
{
    uint32_t changes = wal_index_changes(&v->index);
    int error = admit(v, c);

    if (error == 0 && wal_index_changes(&v->index) != changes) {
        expect_restart(v, c->thread);
    }
    return error;
}

/* A writer changes its reader's lock when it restarts the WAL, which begins no read. */
static bool is_writers_descriptor(const struct view *v, const struct caller *c)
{
    return v->state == VIEW_WRITING && c->thread == v->txn.thread && (int)c->args[0] == v->txn.fd &&
           !v->txn.was_resumed;
}

static int prepare_index_lock(struct view *v, const struct caller *c, const struct flock *lock)
{
    bool is_on_read_marks = lock_is_on_read_marks(lock);
    bool is_restart;

    /* Between its two tries, SQLite releases its lock, and may move a mark. */
    if (lock->l_type == F_UNLCK || (is_on_read_marks && lock->l_type == F_WRLCK)) {
        return 0;
    }
    is_restart = take_restart(v, c->thread);
    if (is_on_read_marks) {
        return is_restart || is_writers_descriptor(v, c) ? 0 : admit_to_wal(v, c);
    }
    if (!v->reads.is_refusing || v->is_cut_off) {
        return 0;
    }

    /* The caller has found the header torn. It gets no lock in any case, and tries again at once if the refusal has ended. */
    if (lock->l_start == WAL_LOCK_WRITE) {
        (void)admit(v, c);
        return EAGAIN;
    }
    return lock->l_start == WAL_LOCK_RECOVER ? EAGAIN : 0;
}

int reads_prepare_lock(struct view *v, const struct caller *c, enum view_file file, const struct flock *lock)
{
    if (file == VIEW_INDEX) {
        return prepare_index_lock(v, c, lock);
    }

    /* In WAL mode, a connection takes this lock only once. */
    if (file == VIEW_DATABASE && lock->l_type == F_RDLCK && lock->l_start == LOCK_BYTE_PENDING && !v->form.is_wal) {
        return admit(v, c);
    }
    return 0;
}
