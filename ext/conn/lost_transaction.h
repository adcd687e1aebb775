/* lost_transaction - keeps a program from taking a transaction that dust has rolled back for committed.
 *
 * Plain SQLite keeps a transaction open when COMMIT finds the database locked, so programs commit again. Many drivers
 * skip a commit() outside a transaction, and report success. So when an error of dust's has ended a transaction, the
 * connection gets an empty one, the *stand-in*, until the program shows that it knows of the loss:
 *
 *   ROLLBACK         ends the stand-in, and the state
 *   BEGIN            the hook ends both first. So it does for a call of dust_outcome, and for a SAVEPOINT after a
 *                    failed RELEASE
 *   COMMIT           fails as it does outside a transaction. The state stays, however often a loop repeats it. But after
 *                    other statements it is the program's second error, and ends the state: a pool may have handed
 *                    the connection on without a ROLLBACK
 *   a write here     fails with SQLITE_BUSY_SNAPSHOT. That is the program's second error, and ends the state
 *   anything else    runs in the stand-in; the state stays
 *
 * Invariants
 *   - The stand-in never writes to a member's database (vfs/file/lock.c). So the hook can commit it and begin another
 *     after each statement, which keeps writes to other databases, and pins no snapshot.
 *
 * Failure cases
 *   - An interrupt, a progress handler or an authorizer stops the hook's statements. The next statement's end tries
 *     again, and a COMMIT that would end the stand-in is interrupted.
 *
 * Under the mutex of the connection. */
#ifndef DUST_EXT_CONN_LOST_TRANSACTION_H
#define DUST_EXT_CONN_LOST_TRANSACTION_H

#include "ext/conn/conn.h"

/* A statement is ending. Rolls its transaction back, and refuses even reads until the next statement begins. */
void lost_transaction_abandon(struct conn *c);

/* A statement is ending. Notes whether an error of dust's has ended the transaction that it ran in. */
void lost_transaction_check(struct conn *c, sqlite3_stmt *stmt);

/* A statement of the program's begins. True: it may write after a loss, and each member's database has to be read first,
 * or SQLite would wait for its whole busy timeout before the write fails. */
bool lost_transaction_before(struct conn *c, sqlite3_stmt *stmt, const char *sql);

/* While c->has_lost: a statement has ended. */
void lost_transaction_after(struct conn *c);

#endif
