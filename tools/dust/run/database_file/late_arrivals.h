/* late_arrivals - the databases that reached this member only when it caught up, while a program was already running.
 *
 * The program may have found such a file missing, and be about to copy a template there. So it may not replace or delete the
 * database until it has opened it with SQLite. If it has really looked for the file in vain, its first such open fails too, because
 * that may be for a restore or for a script that drops the tables.
 *
 * Each `dust run` has a record of its own, in the directory `late-arrivals` of the data directory.
 *
 *   no record ──the program starts or runs while the member is behind──▶ behind ──the member has the cluster's names──▶ caught up
 *   caught up ──it is cut off again──▶ behind;  either ──the program ends, or starts with the cluster's names──▶ no record
 *
 * A database has arrived late if its label was written while the record said "behind". The first database has no label. It has
 * arrived late if it was missing before that time, and not after it.
 *
 * Failure cases
 *   - `dust run` is killed: the next one removes its record.
 *   - The record cannot be written: only a call that itself finds the file missing is refused (cluster_confirm_free).
 *
 * The libraries in the program have this file too. `first` is the member's first database, or NULL. Any thread and any process. */
#ifndef DUST_TOOLS_DATABASE_FILE_LATE_ARRIVALS_H
#define DUST_TOOLS_DATABASE_FILE_LATE_ARRIVALS_H

#include <stdbool.h>
#include <sys/types.h>

void late_arrivals_set_behind(const char *first, pid_t run);
void late_arrivals_set_caught_up(const char *first, pid_t run);
bool late_arrivals_is_behind(const char *first, pid_t run);

/* Removes this record, and those of processes that have gone. */
void late_arrivals_remove(const char *first, pid_t run);

/* Has any `dust run` a record? */
bool late_arrivals_are_recorded(const char *first);

/* The program has opened or created the database at this path, if there is one. */
void late_arrivals_note_use(const char *first, pid_t run, const char *path);

/* The program has found no file at this path. */
void late_arrivals_note_missing(const char *first, pid_t run, const char *path);

/* The program is opening the database with SQLite. False, with a message: the open is to fail. Otherwise it counts as a use. */
bool late_arrivals_allow_open(const char *first, pid_t run, const char *path);

/* Has it arrived late, and not been used since? */
bool late_arrivals_has(const char *first, pid_t run, const char *path);

#endif
