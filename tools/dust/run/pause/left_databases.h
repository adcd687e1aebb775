/* left_databases - notices that a database was replaced while dust was stopped, and makes the directory count as paused (README.md).
 *
 * `dust run` keeps a list of the databases, each with its id and the change counter that its file has reached. A file has been replaced
 * if it is a plain database, or an earlier version, or that of an earlier database or another cluster. The list has the format of a pause record.
 *
 * Invariants
 *   - An entry stays true however old the list is. A counter is never ahead of its file, and the member voids an entry before it frees
 *     that name (raft/databases/vacated.h). So the member's work, the program's, a crash, a chown or a move looks like no replacement.
 *   - A cluster of one gives its log up unasked only if it has stopped with every commit in the files, or no database of its own is left.
 *
 * Failure cases
 *   - After a crash the list is a few seconds old, so a copy from those seconds counts as the member's own file.
 *   - There is no list, or a file is merely missing or damaged: the member repairs what it can.
 *   - A cluster of one has crashed, and only some databases were replaced: it changes nothing, and waits for `dust resume`. */
#ifndef DUST_TOOLS_PAUSE_LEFT_DATABASES_H
#define DUST_TOOLS_PAUSE_LEFT_DATABASES_H

#include <stdbool.h>

#include "vfs/util/err.h"

/* Before the member starts. `first` is its first database. `address` is where the others are to reach it, or NULL. */
void left_databases_check(const char *first, const char *address);

/* For a cluster of one in which that check has found a replacement. DUST_REFUSED: a database may need the log, and *e says what to do. */
int left_databases_check_log(const char *first, struct err *e);

/* Takes the finding back, so that the member starts with its log. */
int left_databases_keep_log(const char *first, struct err *e);

/* Keeps the list and the outside record (record_keeper.h) current, on a thread. */
void left_databases_start(const char *first, const char *replicated, bool archives);
void left_databases_stop(void);

/* After the member has made its last checkpoints. */
void left_databases_finish(void);

#endif
