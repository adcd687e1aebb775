/* address_loan - the part of `dust run --data` in an address that follows the application. `dust address` does the rest.
 *
 *   none ──the program is about to start──▶ lent ──the program has ended──▶ recalled ──the addresses are gone──▶ none
 *   lent ──the lock's deadline passes──▶ lapsed ──the program has ended──▶ recalled
 *
 * Invariants
 *   - A loan that has lapsed is not extended, because another member may have taken the lock meanwhile.
 *   - The lock is released only when the addresses are gone. Otherwise it expires, and they do so before it.
 *
 * Failure cases
 *   - `dust address` does not run: the program starts without the addresses, after a warning. They come when it does.
 *   - It is stopped or killed: the release waits until they have expired.
 *   - A former `dust run` has left them: the release waits for those of --address too. A process without that flag, such as
 *     `dust exec`, waits for any such address, until those would have expired.
 *
 * For the main thread. */
#ifndef DUST_TOOLS_RUN_ADDRESS_LOAN_H
#define DUST_TOOLS_RUN_ADDRESS_LOAN_H

#include "ext/sql/lock_claim.h"
#include "tools/dust/cli/command.h"

/* Reads the values of --address. Returns an exit code. */
int address_loan_init(const struct request *r);

/* Begins or extends the loan, after a renewal of the lock. Returns false if it has lapsed. A single job gets no address. */
bool address_loan_extend(const struct lock_claim *claim);

/* Lends the addresses, and waits a limited time for them. `tick` is the caller's periodic work. Returns false if that does,
 * or if the lock is to be given up. */
bool address_loan_begin(struct lock_claim *claim, bool (*tick)(void *ctx), void *ctx);

/* This process is about to take over the lock of one that has died on this machine. */
void address_loan_inherit(void);

/* Follows the file of flags, and tells the doctors of the addresses, and of one that is missing. Call it several times a second. */
void address_loan_publish(void);

void address_loan_recall(void);

/* Recalls the addresses, and waits until they are gone. It renews the lock meanwhile. */
void address_loan_end(struct lock_claim *claim);

#endif
