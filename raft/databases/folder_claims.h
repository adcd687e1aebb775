/* folder_claims - keeps two members of one cluster from using the same files for their added databases.
 *
 * Each member has a data directory of its own. So a directory can be another member's too only if it is on another mount
 * than that. In the topmost such directory, a member keeps a lock in the empty file FOLDER_CLAIM for as long as it runs.
 * The byte says which member of which cluster it is. A lock ends with its process, and is not copied with the file: so a
 * restart, a new id and a restored directory find none.
 *
 * Limits
 *   - Where the file cannot be created or locked, or locks do not reach the other machines, nothing is noticed.
 *   - A member that exports a directory of its own disk creates no such file. It takes part from the first database that
 *     it opens after another member has.
 *
 * Any thread; it reads the file system. */
#ifndef DUST_RAFT_DATABASES_FOLDER_CLAIMS_H
#define DUST_RAFT_DATABASES_FOLDER_CLAIMS_H

#include "vfs/paths/data_dir.h"
#include "vfs/util/err.h"

#define FOLDER_CLAIM ".claim" DATA_SUFFIX

struct node;

/* NULL: out of memory. */
struct folder_claims *folder_claims_new(void);

/* Gives up all claims. Harmless when called again. */
void folder_claims_release(struct node *n);

/* Claims the directories of the database of this name. DUST_REFUSED: another member of the cluster has one of them. */
int folder_claims_take(struct node *n, const char *name, struct err *e);

/* The same for a directory and those above it, by its absolute path. One outside the member's root is left alone. */
int folder_claims_take_directory(struct node *n, const char *dir, struct err *e);

#endif
