/* restoring - keeps other programs away from a database while one process restores it. Otherwise a program would create
 * an empty database in its place, and serve that. Any thread.
 *
 * The restoring process locks one byte of the database's directory, which the file's name chooses. A restore that has
 * to be completed before anybody may use the database also creates the file PATH-restoring.
 *
 *   lock   file   state         another program that opens the database
 *   free   no     no restore    goes on
 *   held   any    restoring     waits, and is refused when its time is up
 *   free   yes    interrupted   is refused, unless the database has become a member meanwhile
 *
 * Invariants
 *   - The lock is taken before the file is created, and released after it is removed.
 *   - No other process begins a cluster on the database in the states "restoring" and "interrupted". It looks again
 *     when it has claimed the data directory, and the restoring process looks for that directory before it puts the
 *     restored data in place. So one of the two sees the other.
 *
 * Failure cases
 *   - The restoring process is killed: the kernel releases the lock, and the file stays.
 *   - Two processes restore at once: the second is told so.
 *   - The directory cannot be read, and so not locked: programs are refused instead of waiting. */
#ifndef DUST_EXT_MEMBER_RESTORING_H
#define DUST_EXT_MEMBER_RESTORING_H

#include <stdbool.h>

#include "vfs/util/err.h"

/* This process restores the database at this full path, and no other. `must_complete` creates the file. It can be
 * called again. DUST_BUSY: another process restores it. */
int restoring_begin(const char *path, bool must_complete, struct err *e);

/* The database at this full path is complete, or there was nothing to restore. */
void restoring_end(const char *path);

/* As restoring_check, but it waits up to 15 s for a restore that is under way. */
int restoring_await(const char *path, struct err *e);

/* May this process begin a cluster on the database? It does not wait. DUST_BUSY, DUST_REFUSED. */
int restoring_check(const char *path, struct err *e);

#endif
