/* savepoint - ends the savepoint of a RELEASE that failed to commit.
 *
 * SQLite rolls such a transaction back, but keeps its savepoint. A second RELEASE, as of a program that tries again when
 * the database is locked, would report success for nothing, and would call no method of the file. So dust runs a ROLLBACK
 * at the first of these moments:
 *
 *   - when the statement hook hears that the RELEASE has ended;
 *   - if an interrupt prevents that, when the hook hears of the next statement;
 *   - if the program has taken the hook, in xGetLastError. SQLite calls that only after an I/O error, so the RELEASE is
 *     made to fail with one.
 *
 * Under the mutex of the connection. */
#ifndef DUST_EXT_CONN_SAVEPOINT_H
#define DUST_EXT_CONN_SAVEPOINT_H

#include "ext/conn/conn.h"

/* For the statement hook: a transaction has been rolled back, and SQLite still counts it as open. */
void savepoint_end(struct conn *c);

/* For the statement hook, if savepoint_due is set: this statement begins. */
void savepoint_end_before(struct conn *c, const char *sql);

/* For the host callbacks `write_failed` and `error_reported` of the VFS. */
int savepoint_write_failed(struct dfile *f, int rc);
void savepoint_error_reported(void);

#endif
