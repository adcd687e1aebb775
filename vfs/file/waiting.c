#include "vfs/file/waiting.h"

#include "vfs/file/file.h"
#include "vfs/paths/data_scope.h"
#include "vfs/store/lock_info.h"
#include "vfs/util/clock.h"

#define ANSWER_MS 2    /* for the host process or the leader to hand over a lock that nobody is using */
#define LOOK_MAX_MS 30 /* between two calls of a handler */
#define HELD_UP_STEP_MS 100U
#define HELD_UP_MAX_MS 60000U

/* ---- who in this process wants the lock ---- */

static uint32_t this_thread(void)
{
    static _Atomic uint32_t last;
    static _Thread_local uint32_t number;

    while (number == 0) {
        number = atomic_fetch_add(&last, 1) + 1;
    }
    return number;
}

void waiting_asked(struct dfile *f)
{
    if (!f->waiting.is_counted) {
        f->waiting.is_counted = true;
        atomic_fetch_add_explicit(&f->db->contenders, 1, memory_order_relaxed);
    }
}

void waiting_granted(struct dfile *f)
{
    f->waiting.thread = this_thread();
    f->waiting.losses = atomic_load(&lock_info_of(f->store)->losses);
    f->waiting.n_bound = f->n_bound;
    lock_info_end_held_up(f->store); /* the previous holder may have died in its wait */
    atomic_store_explicit(&f->db->writer_thread, f->waiting.thread, memory_order_relaxed);
}

void waiting_ended(struct dfile *f)
{
    uint32_t thread = f->waiting.thread;

    if (thread != 0) {
        atomic_compare_exchange_strong(&f->db->writer_thread, &thread, 0);
        f->waiting.thread = 0;
    }
    if (f->waiting.is_counted) {
        f->waiting.is_counted = false;
        atomic_fetch_sub_explicit(&f->db->contenders, 1, memory_order_relaxed);
    }
}

uint32_t waiting_allowed_ms(const struct dfile *f, uint32_t ms)
{
    bool has_handler = f->hooked && f->waits && !f->waiting.has_timeout;

    if (atomic_load_explicit(&f->db->writer_thread, memory_order_relaxed) == this_thread()) {
        return 0;
    }
    return has_handler && atomic_load_explicit(&f->db->contenders, memory_order_relaxed) > f->waiting.is_counted ? 0
                                                                                                                 : ms;
}

uint32_t waiting_for_held_up_ms(const struct dfile *f, uint64_t asked_ms)
{
    bool is_worth_it =
        data_scope_is_set() && lock_info_was_held_up(f->store) && clock_coarse_ms() - asked_ms < HELD_UP_MAX_MS;

    return is_worth_it ? HELD_UP_STEP_MS : 0;
}

/* ---- the program's busy handler ---- */

int waiting_poll(struct dfile *f, uint32_t ms)
{
    int rv = file_take_place(f, waiting_allowed_ms(f, ms), WAITING_LEASE_MS);

    /* The lock is on a short lease when it comes, and may have gone to the next already. */
    if (rv == DUST_OK && !file_keep_turn(f, true)) {
        waiting_ended(f);
        return DUST_BUSY;
    }
    f->has_turn = f->by_hook = rv == DUST_OK;
    return rv;
}

/* Waits for the write lock by calling the program's busy handler, until the lock comes or the handler gives up. */
static int wait_in_handler(struct dfile *f)
{
    int rv = waiting_poll(f, ANSWER_MS);

    for (bool is_first = true; rv == DUST_BUSY; is_first = false) {
        uint64_t slept_ms = clock_ms();
        bool goes_on = f->busy(f->busy_arg) != 0;

        /* Zero at the first call is also what a connection without a handler returns. */
        f->waits = goes_on || !is_first;
        if (!goes_on) {
            break;
        }

        /* A handler that sleeps for long would often leave the lock unused, so dust looks about as long as it has
         * slept. */
        slept_ms = clock_ms() - slept_ms;
        rv = waiting_poll(f, slept_ms < LOOK_MAX_MS ? (uint32_t)slept_ms : LOOK_MAX_MS);
    }
    return rv;
}

/* Takes the write lock for a connection without a busy timeout, and lets the program's own busy handler do the waiting
 * if it has one. */
int waiting_without_timeout(struct dfile *f)
{
    bool sqlite_would_wait = !file_in_transaction(f);
    int rv;

    /* dust cannot call this connection's handler. Look briefly, and leave the waiting to SQLite. */
    if (sqlite_would_wait && f->busy == NULL && f->waits) {
        rv = waiting_poll(f, ANSWER_MS);
        f->in_vain = rv == DUST_BUSY;
        return rv;
    }
    if (sqlite_would_wait && f->busy != NULL) {
        rv = wait_in_handler(f);
        if (rv != DUST_BUSY) {
            return rv;
        }
        file_leave_queue(f);

        /* A handler that has given up is obeyed only if some member holds the write lease. Otherwise an election may be
         * under way, and the wait goes on. */
        if (f->waits && atomic_load(&lock_info_of(f->store)->member) != 0) {
            f->in_vain = true;
            return DUST_BUSY;
        }
    }
    return file_await_briefly(f) == DUST_OK ? DUST_OK : file_take_turn(f, 0);
}

/* ---- the holder ---- */

void waiting_note_statement(struct dfile *f, const char *sql)
{
    f->hinted_ms = 0;
    if (f->has_turn && !f->forked) {
        file_at_work(f);
        lock_info_set_statement(f->store, f->statements != STATEMENTS_OFF ? sql : "");
    }
}

void waiting_explain(const struct dfile *f, struct err *e)
{
    char address[LOCK_ADDRESS_SIZE];
    unsigned long long member = lock_info_member(f->store, address);

    if (lock_info_is_cut_off(f->store)) {
        err_set(e, DUST_BUSY, "timed out waiting for the write lock or write lease: " CUT_OFF_TEXT);
    } else if (member == 0) {
        err_set(e, DUST_BUSY,
            "timed out waiting for the write lock or write lease: another connection or member is writing, or there is "
            "no leader (SELECT dust_leader() returns NULL) because a majority of the voters is not reachable");
    } else {
        err_set(e, DUST_BUSY,
            "timed out waiting for the write lock: %s member %llu (%s)%s is writing. Increase the busy timeout to "
            "wait longer. That member's log names a process that keeps others waiting",
            member == f->db->origin ? "another connection on this member," : "a connection on", member, address,
            member == f->db->origin ? "," : "");
    }
}

/* SQLite has only "database is locked" for that; connection_error says more. */
int waiting_refuse(struct dfile *f)
{
    struct err e;

    waiting_explain(f, &e);
    return file_fail(f, &e, false);
}

/* Decides whether the file has lost the write lock to a time limit, and says to which. Only one connection has the lock
 * at a time, so the first loss after this file got it is its own. */
bool waiting_has_lost(const struct dfile *f, struct err *e)
{
    const struct lock_info *info = lock_info_of(f->store);
    bool was_idle;

    if (f->waiting.thread == 0 || f->waiting.n_bound != f->n_bound || f->waiting.losses == atomic_load(&info->losses)) {
        return false;
    }
    was_idle = atomic_load(&info->lost_idle) != 0;
    err_set(e, DUST_STALE,
        was_idle
            ? "this transaction has lost the write lock, because it was idle for %u ms while others waited (option "
              "idle_timeout): roll back and retry"
            : "this transaction has lost the write lock, because it kept others waiting for %u ms (option "
              "lock_timeout): roll back and retry",
        atomic_load(was_idle ? &info->idle_timeout_ms : &info->lock_timeout_ms));
    return true;
}
