/* waiting - how a connection without a busy timeout waits for the write lock, and what it is told when it does not get
 * the lock, or loses it.
 *
 * Such a program may have a busy handler of its own. Ruby and gevent let other threads run only there, and the lock's
 * holder may be one of those. So dust calls the handler, and between the calls only looks whether the lock has come:
 *
 *   asking ──not at once──▶ in the handler, with a place in the queue ──it returns non-zero──▶ asking
 *   in the handler ──it returns zero──▶ the place is given up: SQLITE_BUSY
 *   in the handler ──zero at the first call, as without a handler──▶ waits as with a busy timeout of 0
 *
 * Invariants
 *   - Once a connection is known to have a handler, it does not block while another connection of its process holds the
 *     lock or has a place.
 *   - No connection blocks on a holder that was last used by its own thread, unless its busy timeout says so.
 *
 * Failure cases
 *   - The lock comes while the handler sleeps for long, or never returns: it goes to the next after WAITING_LEASE_MS.
 *   - The handler gives up while there is no leader: the wait goes on as without a handler, to outlast an election.
 *   - The connection was open before dust was loaded, so dust cannot call its handler: SQLite does, when the statement
 *     finds the lock taken (lock.c).
 *
 * Used by the connection's thread only. */
#ifndef DUST_VFS_FILE_WAITING_H
#define DUST_VFS_FILE_WAITING_H

#include <stdbool.h>
#include <stdint.h>

#include "vfs/util/err.h"

#define WAITING_LEASE_MS 300 /* for which the lock waits for a connection that has a place and is not looking */

struct dfile;

struct waiting {
    bool has_timeout; /* the connection had a busy timeout when the statement hook last asked */
    bool is_counted;  /* in database.contenders */
    uint32_t thread;  /* that got the lock; 0: the file does not have it */
    uint32_t losses;  /* lock_info.losses at that time */
    uint32_t n_bound; /* dfile.n_bound at that time */
};

/* The file asks for the write lock; has got it; has neither the lock nor a place any more. */
void waiting_asked(struct dfile *f);
void waiting_granted(struct dfile *f);
void waiting_ended(struct dfile *f);

/* How much of a wait that dust would choose by itself the invariants allow: all of it, or none. */
uint32_t waiting_allowed_ms(const struct dfile *f, uint32_t ms);

/* Under --data, a writer without a timeout waits for one that dust is holding up. Returns for how long to try again, or 0. */
uint32_t waiting_for_held_up_ms(const struct dfile *f, uint64_t asked_ms);

/* Waits for the write lock for up to `ms`, and keeps the file's place in the queue if it does not come. */
int waiting_poll(struct dfile *f, uint32_t ms);

/* For the statement hook, in place of file_take_turn. */
int waiting_without_timeout(struct dfile *f);

/* For the statement hook: a statement begins, which shows that a holder of the lock is not idle. */
void waiting_note_statement(struct dfile *f, const char *sql);

/* Says that the lock was not to be had in time, and who has it. */
void waiting_explain(const struct dfile *f, struct err *e);

/* Records that. A SQLite code. */
int waiting_refuse(struct dfile *f);

/* Has the file lost the write lock to idle_timeout or lock_timeout? Then *e says so, with DUST_STALE. */
bool waiting_has_lost(const struct dfile *f, struct err *e);

#endif
