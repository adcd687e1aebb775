/* deferral - lets the program of a first start begin before its large SQLite files are stored.
 *
 * The program is about to open such a file, and the import then commits all of it again. While the cluster has one member and no
 * archive, the stored copy protects nothing. So the first version lists the file as unstored (large_files.h), and it is *deferred*:
 *
 *   deferred ──an import begins──▶ importing ──it ends──▶ a database;  or deferred again, if it has failed
 *   deferred ──DEFERRAL_MS pass, a second member or an archiver comes, or the program flushes it or ends──▶ a pass ──▶ stored
 *   deferred ──it is renamed, replaced or cut short──▶ stored by the next cut, like any file
 *
 * Invariants
 *   - While a file is deferred or importing, the store's table `unstored` lists it, and the holder's row of `member` has
 *     IS_DEFERRING. No other member takes the lock then, unless the operator runs `dust files use`.
 *   - A backup and an archiver on this machine begin only when none is left (tools/dust/run/database_file/deferred_files.h).
 *   - So does a call that deletes, renames or empties a large file, if the view sees it. The old content is then kept as usual.
 *
 * Failure cases
 *   - The holder dies: its next term finishes the imports, and stores the other files before the program starts.
 *   - A file is gone by then: it is named as lost, as in the next case.
 *   - Its machine is lost, and the operator goes on without it: the files are named as lost, and no empty database takes their place.
 *   - The store is saved all the same, as on another machine: the copy names the files, and counts as incomplete (export.h). */
#ifndef DUST_TOOLS_FILE_REPLICATION_DEFERRAL_H
#define DUST_TOOLS_FILE_REPLICATION_DEFERRAL_H

#include <stdbool.h>

struct imports;
struct large_file;
struct large_files;
struct location;
struct sync;

/* May a first version that is made now defer files? */
bool deferral_is_allowed(struct sync *s);

/* Is this a large file with SQLite's header, of which the store has nothing? */
bool deferral_suits(struct sync *s, const struct location *at);

/* Is the deferred file still at this location, and still large? */
bool deferral_goes_on(const struct large_file *f, const struct location *at);

/* Defers a file that has just been listed as unstored. */
void deferral_begin(struct sync *s, struct large_file *f);

/* Between cuts: decides which of the deferred files are due for a pass. */
void deferral_step(struct sync *s, struct large_files *all, const struct imports *imports);

/* For a new holder, before it listens for commits: takes up what its last term has left deferred. */
void deferral_resume(struct sync *s, struct large_files *all);

/* Has another member files that only its machine has? */
bool deferral_holds_back(struct sync *s);

#endif
