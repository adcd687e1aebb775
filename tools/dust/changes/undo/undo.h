/* undo - reverses one transaction on a database that has been written to since.
 *
 *   undo_plan ──▶ the caller begins a write transaction ──▶ undo_write ──▶ the caller commits or rolls back
 *
 * undo_print prints the very statements that undo_write runs, so the two cannot differ (attempt.h).
 *
 * Invariants
 *   - undo_write never ends the transaction, and undo_print leaves the live database as it was.
 *   - A row is changed or deleted only if it is exactly as the transaction left it, and no row is replaced.
 *   - No trigger or foreign key action runs: what they did is part of the transaction.
 *
 * After a failure or a conflict, some of the writes have been made, and the caller has to roll back. */
#ifndef DUST_TOOLS_CHANGES_UNDO_UNDO_H
#define DUST_TOOLS_CHANGES_UNDO_UNDO_H

#include "tools/dust/changes/undo/attempt.h"

/* Set the paths and the directory of the changeset, and leave the rest zero. Its `from` is the version after the
 * transaction. */
struct undo {
    struct changeset set;
    sqlite3_stmt *old_violations;
};

/* Does all that needs no lock. DUST_REFUSED: such a transaction cannot be undone. It is to be freed in any case. */
int undo_plan(struct undo *u, struct err *e);
void undo_free(struct undo *u);

/* Does the transaction have any change to reverse? */
bool undo_has_work(const struct undo *u);

/* Turns foreign keys off, which has to be done outside a transaction. */
int undo_set_up(sqlite3 *db, struct err *e);

/* `mark` is a comment that begins each statement. Conflicts are no failure. */
int undo_write(struct undo *u, sqlite3 *db, const char *mark, struct undo_outcome *out, struct err *e);

/* Prints a script to stdout that does what undo_write does, or changes nothing. First it tries the undo in a
 * transaction of its own, and sets *out to the conflicts that there are already. After a failure the script has no
 * COMMIT. */
int undo_print(struct undo *u, sqlite3 *db, const char *mark, struct undo_outcome *out, struct err *e);

#endif
