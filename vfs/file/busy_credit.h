/* busy_credit - makes the time that dust waits for a lock count against the connection's busy timeout.
 *
 * SQLite's busy handler counts only its own sleep, for which it calls the VFS. So the time that a refused lock has taken is a credit,
 * and the handler's next sleeps are shortened by it. The statement then fails after the longer of the two times, not after their sum.
 *
 *   none ──a lock is refused──▶ offered ──the handler sleeps──▶ taken ──the lock is refused again──▶ offered
 *   offered ──another lock is asked for, or a moment passes──▶ none: the handler has given up, or is the program's own
 *
 * The state belongs to the calling thread. */
#ifndef DUST_VFS_FILE_BUSY_CREDIT_H
#define DUST_VFS_FILE_BUSY_CREDIT_H

#include <stdbool.h>
#include <stdint.h>

/* Before a wait. Has this statement waited for longer than its handler has allowed so far? */
bool busy_credit_remains(void);

/* A lock is refused after a wait that began at this time, by clock_ms(). Call the above first. */
void busy_credit_add(uint64_t since_ms);

/* For xSleep. Returns for how long to sleep. */
int busy_credit_take(int sleep_us);

#endif
