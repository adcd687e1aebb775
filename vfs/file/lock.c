/* The locks of a member's file: SQLite's states (file.h) as snapshots and the write turn.
 *
 * They are dust's own affair: no lock is taken on the real file, which only a checkpoint writes.
 *
 *   SHARED    pins the newest agreed version; with the turn in hand by the hook, the head
 *   RESERVED  needs the turn, and the snapshot to be the head. With the hook the turn was taken before the snapshot,
 *             so it is; without, the snapshot came first: if it is old and SQLite can begin again, it gets SQLITE_BUSY,
 *             and its place in the queue is kept while it does; in an open transaction, SQLITE_BUSY_SNAPSHOT
 *   PENDING, EXCLUSIVE  nothing more
 *
 * A writer without the hook that starts on a version not yet agreed waits here until it is; one with the hook is held
 * back only as speculation.h says, and at its commit.
 *
 * With transactions=immediate, SHARED inside a transaction needs the write lock too, and keeps it (`before_read`) until
 * the transaction ends. If it cannot get the lock, the read fails with SQLITE_BUSY, as BEGIN IMMEDIATE would. */
#include "vfs/file/file.h"

#include <sqlite3ext.h>

#include "vfs/file/busy_credit.h"
#include "vfs/file/confirmation.h"
#include "vfs/file/forked.h"
#include "vfs/file/interrupt.h"
#include "vfs/file/layout.h"
#include "vfs/file/statements.h"
#include "vfs/store/lock_info.h"
#include "vfs/util/clock.h"
#include "vfs/paths/refusals.h"
#include "vfs/paths/sync_names.h"

/* Without the hook, the write lock waits this long for the turn at a time, then lets SQLite's busy handler decide
 * whether to go on. */
#define TURN_SLICE_MS 30
#define TURN_IN_TRANSACTION_MS 1000
/* With the hook, the connection is asked how long it would wait only after a while: to wake up and ask costs half a small
 * transaction. Behind a long queue that is later, or all in it would. */
#define TURN_AWAIT_MS 10
#define TURN_AWAIT_WRITERS_PER_MS 6

/* ---- the turn and waiting, here or with the host ---- */

static int take_turn(struct dfile *f, uint32_t timeout_ms)
{
    uint64_t asked_ms = clock_coarse_ms();
    uint32_t ms = timeout_ms;
    INTERRUPTIBLE(f);
    int rv;

    waiting_asked(f);
    do {
        rv = store_attached(f->store) ? remote_take_turn(f, ms, 0, false) : turn_take(&f->db->turn, &f->ticket, ms, 0);
    } while (rv == DUST_BUSY && timeout_ms == 0 && wait_cancelled() == DUST_OK &&
             (ms = waiting_for_held_up_ms(f, asked_ms)) != 0);
    if (rv == DUST_OK) {
        waiting_granted(f);
    } else {
        waiting_ended(f);
    }
    return rv;
}

int file_take_place(struct dfile *f, uint32_t timeout_ms, uint32_t lease_ms)
{
    int rv;

    pace_asked(&f->pace, clock_us());
    waiting_asked(f);
    rv = store_attached(f->store) ? remote_take_turn(f, timeout_ms, lease_ms, true)
                                  : turn_take_place(&f->db->turn, &f->ticket, timeout_ms, lease_ms);
    f->has_place = rv == DUST_BUSY;
    if (rv == DUST_OK) {
        waiting_granted(f);
    } else if (rv != DUST_BUSY) {
        waiting_ended(f);
    }
    return rv;
}

bool file_holds_turn(struct dfile *f)
{
    return store_attached(f->store) || remote_has_turn(f) ? remote_turn_held(f) : turn_held(&f->db->turn, &f->ticket);
}

bool file_keep_turn(struct dfile *f, bool sure)
{
    f->kept_ms = clock_coarse_ms();
    return store_attached(f->store) || remote_has_turn(f) ? remote_turn_keep(f, sure)
                                                          : turn_keep(&f->db->turn, &f->ticket);
}

static bool is_time_to_keep(const struct dfile *f)
{
    uint32_t of_host = atomic_load_explicit(&lock_info_of(f->store)->idle_timeout_ms, memory_order_relaxed);

    return clock_coarse_ms() - f->kept_ms >= (of_host != 0 ? of_host : f->db->options.turn_timeout_ms) / 8;
}

/* A write lock that the hook has just got from the host process needs no renewal. That saves a message while writers wait. */
static bool keep_turn_to_write(struct dfile *f)
{
    return (f->by_hook && f->remote.turn && !is_time_to_keep(f)) || file_keep_turn(f, !f->by_hook);
}

void file_at_work(struct dfile *f)
{
    if (!(write_is_active(f->write_state) || f->before_read) || write_is_committed(f->write_state) || f->forked) {
        return;
    }
    lock_info_note_work(f->store);
    if (is_time_to_keep(f)) {
        (void)file_keep_turn(f, false); /* if it was lost, the commit tells */
    }
}

bool file_is_newest(struct dfile *f)
{
    struct database *db = f->db;
    struct err e;
    int rv;

    if (f->consistency == CONSISTENCY_STALE) {
        return true;
    }
    if (!store_attached(f->store)) {
        rv = db->rep.confirm_unchanged(db->rep.ctx, f->snap.seq, turn_grant_of(&db->turn, &f->ticket), CONFIRM_WAIT_MS, &e);
    } else {
        rv = remote_confirm_unchanged(f, CONFIRM_WAIT_MS, &e);
    }
    return rv == DUST_OK && store_state(f->store) == STORE_LIVE;
}

/* The hook knows that a writer comes, and holds back what it shows. A turn that is left from a write lock that was tried
 * in vain is for the same statement begun again; but the program may have given up, and this be a read. */
static void pin_with_turn(struct dfile *f)
{
    /* What dies with the host is not built on. */
    bool ahead = f->by_hook && !(store_attached(f->store) && store_ahead_of_host(f->store));
    uint64_t agreed = f->snap.seq;
    struct head_info head;

    if (ahead) {
        store_pin_head(f->store, f->slot[0], &f->snap);
        f->snap_ahead = f->snap.seq != agreed;
        if (store_attached(f->store) && !store_id_of(f->store, f->snap.seq, &f->snap_id)) {
            f->snap_id = (struct vid){{0}};
        }
        return;
    }
    if (f->by_hook) {
        file_wait_for_head(f);
    } else {
        store_head(f->store, &head);
        file_wait_agreed_for(f, head.seq, &head.id, WAITING_LEASE_MS); /* as long as its place is kept */
    }
    store_pin(f->store, f->slot[0], &f->snap);
}

void file_pin_to_write(struct dfile *f)
{
    store_pin(f->store, f->slot[0], &f->snap);
    pin_with_turn(f);
}

/* Pin a snapshot that may be shown. What was confirmed was so of one store; if another process has become the host before the
 * snapshot was taken, it is of that one's store, which may still be behind what was seen before. */
static int pin_confirmed(struct dfile *f)
{
    for (;;) {
        uint32_t bound;
        int rc;

        file_bind_now(f);
        bound = f->n_bound;
        rc = store_state(f->store) == STORE_LEFT ? file_refuse_left(f) : confirmation_await(f);
        if (rc == SQLITE_OK) {
            rc = file_pin(f);
        }
        if (rc != SQLITE_OK || f->n_bound == bound) {
            return rc;
        }
        store_unpin(f->store, &f->snap);
    }
}

/* The program's own busy handler has asked for another try. If the write lock came after the snapshot, the snapshot could
 * be out of date, and SQLite would call the handler once more although the lock is free. */
static void retry_before_snapshot(struct dfile *f)
{
    if (f->in_vain && f->has_place && !f->has_turn) {
        file_bind(f);
        f->waits = true;
        f->has_turn = file_take_place(f, waiting_allowed_ms(f, TURN_SLICE_MS), WAITING_LEASE_MS) == DUST_OK;
        f->by_hook = false;
    }
}

bool file_locks_before_read(const struct dfile *f)
{
    bool may_write = !f->options.read_only && !f->options.query_only && f->loss == LOSS_NONE;

    return (f->options.immediate || f->upgrade.locks_early) && f->lock == SQLITE_LOCK_NONE && may_write &&
           f->conn != NULL && f->lib->api->get_autocommit(f->conn) == 0;
}

/* Without the hook, the write lock was granted only for the length of a retry, and the previous writer's commit may take
 * longer than that. Once the transaction has read, it could not begin again. After `timeout` it reads the older version all the
 * same, because SQLITE_BUSY would make the busy handler repeat this wait. */
static bool keep_lock_to_read(struct dfile *f)
{
    if (file_keep_turn(f, true)) {
        (void)file_wait_for_head(f);
        return true;
    }
    file_pass_turn(f);
    return false;
}

static int take_turn_late(struct dfile *f);

static int lock_shared(struct dfile *f)
{
    bool before_read = file_locks_before_read(f);
    int rc;

    if (atomic_load_explicit(&f->db->left, memory_order_relaxed)) {
        return file_refuse_left(f);
    }
    if (upgrade_is_parked(f)) {
        upgrade_resume(f);
    }
    if (upgrade_is_parked(f)) {
        f->before_read = f->upgrade.locks_early && f->has_turn;
        f->lock = SQLITE_LOCK_SHARED;
        return SQLITE_OK;
    }
    retry_before_snapshot(f);
    /* With no statement running, SQLite is only loading the schema, and gives up that snapshot at once. */
    if (before_read && !f->has_turn && statements_any_is_running(f->lib, f->conn)) {
        file_bind(f);
        rc = take_turn_late(f);
        if (rc != SQLITE_OK) {
            return rc;
        }
    }
    for (;;) {
        rc = pin_confirmed(f);
        if (rc != SQLITE_OK) {
            return rc;
        }
        if (f->write_state == WRITE_DISPLACED) {
            write_state_move(f, WRITE_IDLE);
        }
        f->snap_ahead = false;
        f->snap_id = (struct vid){{0}};
        f->speculation.read_seq = 0;
        f->speculation.early.holds = false;
        if (before_read && f->has_turn && !f->by_hook && !keep_lock_to_read(f)) {
            store_unpin(f->store, &f->snap);
            return waiting_refuse(f);
        }
        if (!f->has_turn || !file_holds_turn(f)) {
            break;
        }
        pin_with_turn(f);
        if (!store_attached(f->store) || store_state(f->store) == STORE_LIVE) {
            break;
        }
        store_unpin(f->store, &f->snap); /* its host has ended meanwhile: there may be nothing in it any more */
        file_pass_turn(f);
    }
    if (f->pager_seq == 0 && !f->adopted) {
        f->pager_seq = f->snap.seq; /* a new pager has nothing cached, and does not ask */
    }
    f->before_read = before_read && f->has_turn;
    f->lock = SQLITE_LOCK_SHARED;
    return SQLITE_OK;
}

static void drop_turn(struct dfile *f)
{
    waiting_ended(f);
    if (store_attached(f->store) || remote_has_turn(f)) {
        remote_pass_turn(f);
    } else {
        turn_drop(&f->db->turn, &f->ticket);
    }
}

void file_leave_queue(struct dfile *f)
{
    f->has_place = false;
    drop_turn(f);
}

void file_pass_turn(struct dfile *f)
{
    if (f->has_turn) {
        f->has_turn = f->has_place = f->is_reserved = f->before_read = false;
        drop_turn(f);
    }
}

/* Within an open transaction SQLite does not ask again, so this is the only time to wait, unless the hook has done so. */
static uint32_t late_wait_ms(const struct dfile *f)
{
    if (file_in_transaction(f)) {
        return f->in_vain ? TURN_SLICE_MS : TURN_IN_TRANSACTION_MS;
    }
    return f->in_vain ? 0 : TURN_SLICE_MS; /* see retry_before_snapshot */
}

static const char *no_turn(int code)
{
    switch (code) {
    case DUST_FULL:
        return "cannot write: the disk that holds this member's log is full. Free some space";
    case DUST_CLOSED:
        return "this member is shutting down";
    case DUST_REFUSED:
        return "cannot write: this member is offline and no longer takes part in its cluster. SELECT "
               "dust_status('failure') shows why";
    case DUST_MOVED:
        return "cannot write: this member's database file or state directory was removed, renamed or replaced. Move it "
               "back (see dust_status for details)";
    default:
        return "cannot write: the disk that holds this member's log is failing (see dust_status for details). Writes "
               "resume when the disk recovers";
    }
}

/* Is this a write for which no hook can have waited? A backup into this database has no statement, VACUUM INTO opens its
 * target only after the hook, and the hook cannot tell to which of several members a statement writes. */
static bool is_unknown_to_hook(const struct dfile *f)
{
    return f->conn != NULL && (!statements_any_is_running(f->lib, f->conn) || statements_vacuum_is_running(f->lib, f->conn) ||
                                  f->next != NULL || f->lib->host->files_of(f->lib, f->conn) != f);
}

/* Will SQLite try again when it is told that the database is locked? Without a busy handler it does not, and nobody
 * would come for the turn. One that waits is asked once: when its time is up later, the lease has to run out. Where the
 * hook is not at work, all have a place that they keep: it is what a program has that tries again by itself. */
static bool comes_back(struct dfile *f)
{
    if (file_in_transaction(f)) {
        return false;
    }
    if ((!f->hooked && !is_unknown_to_hook(f)) || f->busy == NULL || f->in_vain) { /* in vain: the hook gives the place up when the statement ends */
        return true;
    }
    f->waits = f->waits || f->busy(f->busy_arg) != 0;
    return f->waits;
}

/* A transaction that has read cannot write, and no busy timeout helps. The option `transactions` would. */
static void note_conflict(const struct dfile *f)
{
    if (!f->options.immediate && !f->options.automatic && !is_file_store(f->db->path)) {
        refusals_note(REFUSAL_CONFLICT, f->db->path);
    }
}

static int say_stale(struct dfile *f)
{
    note_conflict(f);
    return file_refuse(f, DUST_STALE,
        "the database has changed since this transaction read it: roll back and retry. Use BEGIN IMMEDIATE to wait for "
        "the write lock before reading");
}

/* Get the turn without the hook's help: the snapshot exists already. */
static int take_turn_late(struct dfile *f)
{
    uint64_t began_ms = clock_ms();
    struct head_info head;
    int rv;

    store_head(f->store, &head);
    if (head.seq != f->snap.seq && file_in_transaction(f)) {
        return say_stale(f);
    }
    (void)busy_credit_remains();
    rv = file_take_place(f, waiting_allowed_ms(f, late_wait_ms(f)), WAITING_LEASE_MS);
    if (rv == DUST_BUSY && !comes_back(f)) {
        file_leave_queue(f);
        rv = f->in_vain ? DUST_BUSY : take_turn(f, 0); /* it waits on if another member has it, and only then */
    }
    if (rv == DUST_BUSY && file_in_transaction(f)) {
        note_conflict(f);
    }
    if (rv == DUST_BUSY) {
        busy_credit_add(began_ms);
    }
    if (rv != DUST_OK) {
        return rv == DUST_BUSY ? waiting_refuse(f) : file_refuse(f, rv, no_turn(rv));
    }
    f->has_turn = true;
    f->by_hook = false;
    return SQLITE_OK;
}

static int lock_reserved(struct dfile *f)
{
    struct head_info head;
    struct err lost;
    int rc;

    if (f->write_state == WRITE_DISPLACED) {
        return SQLITE_BUSY_SNAPSHOT;
    }
    if (f->loss != LOSS_NONE) {
        f->loss = LOSS_REPORTED;
        return file_refuse(f, DUST_VOID, "this connection's transaction has failed, and is gone: roll back and retry all of it");
    }
    rc = upgrade_check_write(f);
    if (rc != SQLITE_OK) {
        return rc;
    }
    if (f->before_read && waiting_has_lost(f, &lost)) {
        store_head(f->store, &head);
        file_pass_turn(f);
        if (head.seq != f->snap.seq) {
            return file_fail(f, &lost, false);
        }
    }
    if (f->has_turn && !file_holds_turn(f)) {
        file_pass_turn(f); /* it took too long */
    }
    if (!f->has_turn) {
        rc = take_turn_late(f);
        if (rc != SQLITE_OK) {
            return rc;
        }
    }
    store_head(f->store, &head);
    if (head.seq != f->snap.seq || !keep_turn_to_write(f)) {
        if (file_in_transaction(f)) {
            file_pass_turn(f);
            return say_stale(f);
        }
        if (!comes_back(f)) {
            file_pass_turn(f);
        }
        return SQLITE_BUSY; /* SQLite lets go of the snapshot and begins again; the turn waits for it a while */
    }
    if (!f->by_hook) {
        int rv = file_wait_agreed(f, f->snap.seq, &head.id);

        if (rv == DUST_OK && store_snap_void(f->store, &f->snap)) {
            rv = DUST_VOID;
        }
        if (rv != DUST_OK) {
            file_pass_turn(f);
            return rv == DUST_VOID ? SQLITE_BUSY_SNAPSHOT : SQLITE_BUSY;
        }
    }
    txn_begin(&f->txn, f->store, layout_visible_pages(f));
    write_state_move(f, WRITE_OPEN);
    return SQLITE_OK;
}

static void say_shared(struct err *e)
{
    err_set(e, DUST_REFUSED,
        "two connections to a member's database use SQLite's shared cache, which dust does not support: close both and "
        "open them without the shared cache");
}

void file_connection(struct dfile *f, sqlite3 *conn)
{
    if (conn == NULL || conn == f->conn) {
        return;
    }
    if (f->conn == NULL) {
        f->conn = conn;
        f->lib->host->connected(f->lib, f, conn);
        return;
    }
    f->shared = true;
    say_shared(&f->last);
    f->lib->host->failed(f->lib, SQLITE_CANTOPEN, &f->last);
}

int file_lock(struct dfile *f, int level)
{
    struct err e;
    int rc = SQLITE_OK;

    if (f->lock >= level) {
        return SQLITE_OK;
    }
    if (f->adopting && level >= SQLITE_LOCK_RESERVED) {
        return SQLITE_BUSY; /* on its way to a journal in memory, SQLite would delete the one on disk: a checkpoint's, maybe */
    }
    if (f->upgrade.is_lost) {
        return upgrade_refuse_lost(f);
    }
    if (f->loss == LOSS_NO_READS) {
        return SQLITE_INTERRUPT; /* the wait that failed has recorded why */
    }
    if (f->speculation.lock_refusal != SQLITE_OK) {
        return f->speculation.lock_refusal;
    }
    if (f->shared) {
        say_shared(&e);
        file_fail(f, &e, false);
        return SQLITE_CANTOPEN;
    }
    if (f->lock == SQLITE_LOCK_NONE) {
        rc = lock_shared(f);
    }
    if (rc == SQLITE_OK && level >= SQLITE_LOCK_RESERVED && !write_is_active(f->write_state) && !f->naming_wal) {
        f->upgrade.has_asked_to_write = true;
        rc = lock_reserved(f);
    }
    if (rc == SQLITE_OK && level == SQLITE_LOCK_EXCLUSIVE && f->snap_ahead && file_writes_others_only(f) &&
        file_wait_to_show(f) != DUST_OK) {
        rc = SQLITE_BUSY_SNAPSHOT;
    }
    if (rc == SQLITE_OK) {
        f->lock = level;
    }

    /* SQLite's busy handler would go on waiting. A commit's lock is left out, because COMMIT must not end with that code. */
    return rc == SQLITE_BUSY && level < SQLITE_LOCK_EXCLUSIVE && interrupt_is_pending(f) ? SQLITE_INTERRUPT : rc;
}

/* To the version committed, which may be in another store: there was another host meanwhile. */
static void move_on(struct dfile *f)
{
    uint32_t slot = f->slot[0];

    store_unpin(f->store, &f->snap);
    if (f->next_store == NULL) {
        txn_disown(&f->txn);
        f->slot[0] = f->slot[1];
        f->slot[1] = slot;
    } else {
        struct store *s = f->next_store;

        txn_reset(&f->txn); /* its own memory */
        slot = f->next_slot;
        f->next_store = NULL;
        if (s != f->store) {
            file_unbind(f);
            f->store = s;
        } else {
            store_slot_give(f->store, f->slot[0]);
            store_close(s);
        }
        f->slot[0] = slot;
        f->has_slot[0] = true;
    }
    f->snap = f->next_snap;
    f->snap_ahead = f->speculation.is_unconfirmed = false;
    f->pager_seq = f->remote.resent ? UINT64_MAX : f->snap.seq;
}

/* The transaction was one over several files, and SQLite could not commit another of them, so it has rolled back here too:
 * too late, for this file's part of it is agreed on. The pager believes that it is where the transaction began, and so is
 * the snapshot; the next one finds the version committed, and the program can find out. */
static void step_back(struct dfile *f)
{
    char hex[VID_HEX_SIZE];
    struct err e;

    if (f->next_store == NULL) {
        txn_disown(&f->txn);
        store_unpin(f->store, &f->next_snap);
    } else {
        txn_reset(&f->txn);
        store_unpin(f->next_store, &f->next_snap);
    }
    f->pager_seq = UINT64_MAX;
    file_set_unknown(f, &f->next_id, f->next_after);
    err_set(&e, DUST_UNKNOWN,
        "the transaction was committed in this database, but failed to commit in another database that it wrote to. "
        "The committed part is transaction %s",
        vid_hex(&f->next_id, hex));
    file_fail(f, &e, true);
}

/* Leave WRITING: to the version committed, or back to where the transaction began. */
static void end_writing(struct dfile *f)
{
    enum write_state next = WRITE_IDLE;

    if (!write_is_active(f->write_state)) {
        return;
    }
    if (f->write_state == WRITE_ACCEPTED) {
        move_on(f);
        if (f->remote.resent) {
            next = WRITE_DISPLACED; /* found in the log, it may have others on top */
        }
    } else if (f->write_state == WRITE_COMMITTED) {
        step_back(f);
        /* For statements under way: the pager has put nothing back if the super-journal was gone already. */
        next = WRITE_DISPLACED;
    } else {
        txn_reset(&f->txn);
    }
    f->undone = f->write_state != WRITE_ACCEPTED;
    f->refused = f->refused || (f->undone && f->has_failed);
    if (f->pager_differs) {
        f->pager_seq = UINT64_MAX;
    }
    f->layered = (struct layered){.kind = f->layered.kind};
    f->joint = (struct joint){.journal = NULL};
    f->torn = f->snap_lost = f->is_kept = f->pager_differs = f->remote.resent = false;
    write_state_move(f, next);
    sqltext_forget(&f->sql);
    file_pass_turn(f);
}

void file_unlock(struct dfile *f, int level)
{
    if (f->lock <= level) {
        return;
    }
    if (level <= SQLITE_LOCK_SHARED) {
        bool gives_answer = f->write_state == WRITE_OPEN && f->speculation.gives_answer;

        if (gives_answer) {
            speculation_confirm_answer(f);
        }

        speculation_unpin_committed(f);

        /* The write lock is passed on now, so that the next writer need not wait for this statement's answer. */
        end_writing(f);
        if (gives_answer) {
            speculation_await_answer(f);
            f->refused = f->refused || f->speculation.has_false_answer;
        }
    }
    if (level == SQLITE_LOCK_NONE && f->before_read) {
        file_pass_turn(f);
    }
    if (level == SQLITE_LOCK_NONE && f->snap.seq != 0 && !upgrade_keeps_snapshot(f)) {
        store_unpin(f->store, &f->snap);
        f->pager_seq = f->snap_ahead ? UINT64_MAX : f->pager_seq; /* nobody has waited for what is cached */
    }
    f->lock = level;
}

/* ---- for the statement hook ---- */

static int await(struct dfile *f, uint32_t timeout_ms)
{
    int rv = store_attached(f->store) ? DUST_BUSY : file_take_place(f, timeout_ms, 0);

    f->has_turn = f->by_hook = rv == DUST_OK;
    return rv;
}

int file_await_briefly(struct dfile *f)
{
    return await(f, waiting_allowed_ms(f, TURN_AWAIT_MS + turn_queued(&f->db->turn) / TURN_AWAIT_WRITERS_PER_MS));
}

int file_await_turn(struct dfile *f)
{
    struct head_info head;
    struct err e;
    int rv = file_rejoin(f, &e);

    f->hooked = true;
    if (f->is_reserved && f->lock == SQLITE_LOCK_NONE) {
        f->is_reserved = false;
        f->by_hook = f->has_turn;
    }
    file_at_work(f);
    if (rv != DUST_OK || f->has_turn || write_is_active(f->write_state)) {
        return DUST_OK; /* (the lock says why) */
    }
    file_bind(f);
    if (store_state(f->store) == STORE_LEFT) {
        return DUST_OK;
    }
    store_head(f->store, &head);
    if (f->snap.seq != 0 && head.seq != f->snap.seq && file_in_transaction(f)) {
        return DUST_OK; /* it is too old to write, and waiting makes it no younger */
    }
    return f->waiting.has_timeout ? file_await_briefly(f) : await(f, 0);
}

int file_take_turn(struct dfile *f, uint32_t timeout_ms)
{
    int rv = take_turn(f, timeout_ms);

    f->has_place = false;
    f->has_turn = f->by_hook = rv == DUST_OK;
    f->in_vain = rv == DUST_BUSY;
    f->speculation.is_turn_refused = rv != DUST_OK;
    f->kept_ms = clock_coarse_ms();
    return rv;
}

void file_drop_torn_pages(struct dfile *f)
{
    if (f->snap_lost && !f->forked && f->conn != NULL) {
        f->lib->api->db_cacheflush(f->conn); /* changed pages cannot be released until they are written */
        f->lib->api->db_release_memory(f->conn);
    }
}

void file_return_turn(struct dfile *f)
{
    f->in_vain = f->speculation.is_turn_refused = false;
    if (!write_is_active(f->write_state) && !f->forked &&
        !(f->before_read && f->lib->api->get_autocommit(f->conn) == 0)) {
        if (f->has_place && !f->has_turn) { /* nobody would wait at it */
            file_leave_queue(f);
        }
        file_pass_turn(f);
        sqltext_forget(&f->sql);
    }
}
