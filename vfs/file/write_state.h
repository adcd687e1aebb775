/* write_state - how far the write transaction of a file has come.
 *
 *   idle ──xLock(RESERVED)──▶ open ──the commit point──▶ committing ──▶ committed ──SQLite confirms──▶ accepted
 *                             │  ▲                           │
 *               a write fails ▼  │ SQLite has rolled back    │ an error, or an unknown outcome
 *                            failed ◀────────────────────────┘
 *
 * The transaction ends when the lock is lowered:
 *
 *   open, failed ──its pages are dropped──▶ idle
 *   accepted ──the snapshot moves to the new version──▶ idle, or displaced if the commit had to be sent again
 *   committed ──SQLite has rolled back, too late──▶ displaced
 *   displaced ──the next snapshot is pinned──▶ idle
 *
 * Invariants
 *   - Outside a transaction the write set is empty, and `torn` and `snap_lost` are false.
 *   - `snap_lost` implies `torn`. Both can be set in any state of a transaction, and last until it ends.
 *   - A transaction that is torn, or has failed and was not rolled back, does not commit.
 *
 * Failure cases
 *   - SQLite comes to the commit point again without having put the old pages back: the state stays "failed".
 *   - Another file of the transaction fails after this one has committed: SQLite's rollback is ignored.
 *   - With locking_mode=EXCLUSIVE no xUnlock comes. A commit lowers the lock itself, and a rollback leaves it "open".
 *   - The process forks: the child forgets the transaction, in whatever state it is.
 *
 * Under the mutex of the connection. */
#ifndef DUST_VFS_FILE_WRITE_STATE_H
#define DUST_VFS_FILE_WRITE_STATE_H

#include <stdbool.h>

struct dfile;

enum write_state {
    WRITE_IDLE,       /* There is no write transaction. */
    WRITE_DISPLACED,  /* There is none, and no page may be read, because SQLite's cache does not match the snapshot. */
    WRITE_OPEN,       /* SQLite's writes go to the write set. */
    WRITE_FAILED,     /* A write or the commit has failed, and SQLite has to roll back. */
    WRITE_COMMITTING, /* file_commit is running. */
    WRITE_COMMITTED,  /* The cluster has committed the transaction, and `next_snap` holds the new version. */
    WRITE_ACCEPTED,   /* SQLite takes it for committed too. */
};

static inline bool write_is_active(enum write_state state)
{
    return state != WRITE_IDLE && state != WRITE_DISPLACED;
}

static inline bool write_is_committed(enum write_state state)
{
    return state == WRITE_COMMITTED || state == WRITE_ACCEPTED;
}

static inline bool write_is_uncommitted(enum write_state state)
{
    return write_is_active(state) && !write_is_committed(state);
}

/* Changes the state. Asserts that the transition is allowed, and that the invariants hold. */
void write_state_move(struct dfile *f, enum write_state to);

/* SQLite will not roll back any more. This does nothing unless the transaction has committed. */
void write_state_accept(struct dfile *f);

/* Forgets a transaction that belongs to the parent process. */
void write_state_forget(struct dfile *f);

#endif
