/* answers - keeps a write that has changed nothing from answering with uncommitted or outdated data.
 *
 * A write reads speculative pages without waiting (vfs/file/speculation.h). If it changes rows, its result is true when its commit
 * succeeds. If it fails, or finds nothing to change, no commit will tell. So it waits at its end, as a query would have at its start:
 *
 *   it has changed rows ──▶ its result stands
 *   it has changed none ──what it read is committed and current──▶ its result stands
 *                       ──that aborts, or the wait ends──▶ SQLITE_INTERRUPT, which rolls the transaction back
 *
 * A COMMIT that a deferred foreign key refuses waits too. If SQLite has rolled back, the wait is in the file's unlock, after the write
 * lock is passed on. Outside a transaction, the commit itself confirms a success that has changed nothing.
 *
 * The hook cannot return an error. But SQLite takes a statement's error only after the hook, so a second run that is interrupted
 * replaces it. Only SQLITE_NOMEM can replace a success there. So a shared SQLite's sqlite3_step is redirected (vfs/util/rebind.h), and
 * makes the second run for a success itself.
 *
 * Invariant: a second run changes nothing. It is interrupted before its first change, and gets no new lock on a member's database.
 *
 * Failure cases
 *   - This SQLite keeps the first result (probes.h), or is too old to have a success replaced: writes wait for speculative pages as queries do.
 *   - A success has to be replaced in a static SQLite: the program gets SQLITE_NOMEM, and connection_error has the cause.
 *
 * Under the mutex of the connection. */
#ifndef DUST_EXT_CONN_ANSWERS_H
#define DUST_EXT_CONN_ANSWERS_H

#include "ext/conn/conn.h"

/* Once for each copy of SQLite, by one thread at a time. */
void answers_start(struct sqlite_lib *lib);

/* Is this thread running the write through the redirected sqlite3_step, which tells recording.h of a failure? */
bool answers_is_redirected(const sqlite3_stmt *stmt);

/* A statement begins that is not a query. */
void answers_begin(struct conn *c, sqlite3_stmt *stmt, const char *sql);

/* Any statement of the program's has ended. */
void answers_end(struct conn *c, sqlite3_stmt *stmt);

/* Call it first for each event of the hook. True: the event belongs to a second run, and needs nothing more. */
bool answers_handle_event(struct conn *c, unsigned event);

#endif
