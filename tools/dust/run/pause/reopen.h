/* reopen - gives the directory back to the operator after a collection has failed or was interrupted (README.md).
 *
 * A collection keeps each plain file in the stage until the pause ends. Reopening moves the member's databases away from their paths, and those files
 * back. The next `dust resume` compares again, so nothing that an earlier one has staged is ever committed.
 *
 *   a plain file ──▶ staged, or kept if it is unchanged ──the member's file is at its path──▶ placed ──it is committed──▶ kept
 *   placed ──the operator deletes the member's file──▶ deleted
 *
 * Invariant: a file that is at a database's path stays there, and a deletion by the operator is not undone.
 *
 * Failure cases
 *   - A kill while reopening: the next start does it again.
 *   - The disk is too full for the member to leave a path: it is tried again, and the operator may meanwhile put files back.
 *   - The collection was begun by 0.8.0, which keeps nothing: a database without a plain file stays as the member has it. */
#ifndef DUST_TOOLS_PAUSE_REOPEN_H
#define DUST_TOOLS_PAUSE_REOPEN_H

#include "tools/dust/run/pause/paused_directory.h"

/* In place of the fingerprint of a database that has no plain file, although the operator has not deleted that. */
#define NO_PLAIN_FILE 2U

#define PARTLY_COMMITTED_TEXT                                                                                          \
    "A `dust resume` has begun to commit this directory, so it can only be finished, and `--use cluster` is refused. " \
    "To finish it, run `dust resume`. To go back instead, put a copy of the whole directory back first"

/* Was the directory reopened when a database may have been committed? That lasts as long as the record. */
bool reopen_is_partly_committed(const char *first);

/* Moves a plain file into the stage: the one at the database's path, or the staged one once that is committed. */
int reopen_keep(struct paused_directory *p, const struct paused_database *d, const char *file);

/* For a file that is about to be imported, which changes it. */
int reopen_keep_copy(struct paused_directory *p, const struct paused_database *d);

/* The member's file has taken the database's path. */
int reopen_note_placed(struct paused_directory *p, const struct paused_database *d);

/* Before a member starts: if a collection was interrupted, the member must neither fill nor adopt what is at the paths. */
int reopen_before_start(const char *first, struct err *e);

/* Takes the record from PAUSE_COLLECTING back to PAUSE_OPEN. */
int reopen_directory(struct paused_directory *p);

#endif
