/* recording - keeps the text of a transaction's statements for the log (vfs/file/sqltext.h), without those that were undone.
 *
 * A statement is added when it begins, because one outside a transaction commits before it ends. It is taken out again if it fails, or
 * if ROLLBACK TO goes back to a savepoint before it. One that fails after it or its triggers have changed rows gets FAILED_MARK
 * instead, because those rows may have stayed.
 *
 * The hook is not told of errors, so a failure is seen only where sqlite3_step is redirected (answers.h). Elsewhere an INSERT, UPDATE
 * or DELETE is taken out if no row has changed when the next statement begins: it has failed, or has found nothing to do. Its own end
 * is too early to tell, because after a change of the schema SQLite runs it again without the hook.
 *
 * Invariant: a statement whose changes to rows or to the schema are committed is never taken out.
 *
 * Failure cases
 *   - sqlite3_step is not redirected: a failed change of the schema stays, and so does a failed statement whose triggers had run.
 *   - There is no memory for a savepoint: all are forgotten, and ROLLBACK TO takes nothing out.
 *
 * Under the mutex of the connection. */
#ifndef DUST_EXT_CONN_RECORDING_H
#define DUST_EXT_CONN_RECORDING_H

#include "vfs/file/file.h"

struct conn;

struct recording {
    /* The statement that was added last, until the next one begins. It may have been finalized. NULL: there is none. */
    const void *last;
    struct sqltext_place before_last, after_last;
    int total_changes;      /* of the connection, when it began */
    bool is_judged_by_rows; /* it is an INSERT, UPDATE or DELETE whose failure would not be seen */
    bool returns_rows;

    struct recorded_savepoint *savepoints; /* the innermost comes last */
    size_t n_savepoints, room;
};

/* Any statement of the program's begins. */
void recording_begin_statement(struct conn *c, const char *sql);

/* That statement writes to the connection's one replicated file. */
void recording_add(struct conn *c, sqlite3_stmt *stmt, const char *sql);

/* sqlite3_step has returned an error for a write. This one takes the mutex itself. */
void recording_note_failure(const sqlite3_api_routines *api, sqlite3_stmt *stmt);

/* Forgets all places in the text. The connection may go on. */
void recording_free(struct conn *c);

#endif
