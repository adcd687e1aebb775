/* reservation - lets a program wait for the write lock in short steps before it begins a transaction, so that its thread stays free.
 *
 *   none ──ask──▶ waiting, with a place in the queue ──ask──▶ held ──BEGIN IMMEDIATE──▶ an ordinary write transaction
 *   waiting, held ──cancel, or another write of the connection ends──▶ none
 *
 * Invariants
 *   - The place is in the same queue as those of writers that block, so neither kind starves the other.
 *   - A lock that is held here gives no speculative snapshot, until the statement hook has taken it over for a write (lock.c).
 *
 * Failure cases
 *   - The lock comes, and the program does not ask within WAITING_LEASE_MS: it goes to the next writer, and the program queues again.
 *   - The program holds the lock and begins nothing: it loses it as an idle transaction does.
 *   - The member has been cut off for longer than an election takes: asking fails. A member that has not caught up since its start
 *     goes on waiting, because the others may be starting too.
 *
 * Used by the connection's thread only, outside a write transaction. */
#ifndef DUST_VFS_FILE_RESERVATION_H
#define DUST_VFS_FILE_RESERVATION_H

#include <stdint.h>

struct dfile;

enum reservation {
    RESERVATION_HELD,
    RESERVATION_WAITING,
    RESERVATION_CUT_OFF,
    RESERVATION_REFUSED, /* the member takes no writes, and BEGIN IMMEDIATE will say why */
};

/* Waits for up to `ms`. Only RESERVATION_WAITING keeps a place in the queue. */
enum reservation reservation_ask(struct dfile *f, uint32_t ms);

/* Gives up the place, or a lock that no transaction has used. */
void reservation_cancel(struct dfile *f);

#endif
