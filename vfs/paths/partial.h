/* partial - the private directory DEST-dust.partial, in which a backup or a recovery is made before it gets the name DEST.
 *
 *   none ──begin──▶ held ──publish──▶ held, and DEST is whole ──end──▶ none
 *                    └──the process or the machine dies──▶ abandoned ──the next begin──▶ held, and empty
 *
 * Invariants
 *   - Only the holder of the lock on the directory's file `lock` deletes anything in it. The lock ends with its process.
 *   - A result is made only in a directory that its maker has just created, so no other user can have prepared that.
 *   - Publishing replaces nothing, and deleting follows no link.
 *
 * Failure cases
 *   - Two begin at once: one gets DUST_BUSY, and the other is not disturbed.
 *   - An abandoned directory cannot be deleted, or its file system has no locks: the error names it.
 *
 * Any thread. */
#ifndef DUST_VFS_UTIL_PARTIAL_H
#define DUST_VFS_UTIL_PARTIAL_H

#include <limits.h>

#include "vfs/util/err.h"

#define PARTIAL_SUFFIX "-dust.partial"
#define PARTIAL_RESULT PARTIAL_SUFFIX "/copy"

struct partial {
    char result[PATH_MAX]; /* where the file or directory is to be made. Other names may begin with it */
    int directory, lock;
};

/* `dest` does not end in a slash. After a success, partial_end has to follow. */
int partial_begin(struct partial *p, const char *dest, struct err *e);

/* Renames the result, which the caller has flushed. The caller flushes the new name too. DUST_EXISTS: `dest` is taken. */
int partial_publish(const struct partial *p, const char *dest, struct err *e);

/* Deletes the directory with all that is still in it. */
void partial_end(struct partial *p);

/* Deletes a file, or a directory with all that is in it, as far as that is possible. */
void partial_delete_tree(const char *path);

/* Leaves the directory to the next partial_begin instead. */
void partial_leave(struct partial *p);

#endif
