/* left_databases - notices that a database was replaced while dust was stopped, and makes the directory count as paused (README.md).
 *
 * `dust run` keeps a list of the databases, each with its id and the change counter that its file has reached. A file has been replaced
 * if it is a plain database, or an earlier version, or that of an earlier database. The list has the format of a pause record.
 *
 * Invariant: a counter is never ahead of its file, so the member's own work, a crash, a chown or a move looks like no replacement.
 *
 * Failure cases
 *   - After a crash the list is a few seconds old, so a copy from those seconds counts as the member's own file.
 *   - There is no list, or a file is merely missing or damaged: the member repairs what it can.
 *   - A cluster of one has crashed, and a database that was not replaced lacks commits: its log is needed, so the member starts. */
#ifndef DUST_TOOLS_PAUSE_LEFT_DATABASES_H
#define DUST_TOOLS_PAUSE_LEFT_DATABASES_H

/* Before the member starts. `first` is its first database. */
void left_databases_check(const char *first);

/* Keeps the list current, on a thread. */
void left_databases_start(const char *first);
void left_databases_stop(void);

/* After the member has made its last checkpoints. */
void left_databases_finish(void);

#endif
