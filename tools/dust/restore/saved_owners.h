/* saved_owners - gives the databases of a backup or a restore to their application's user, as their files are.
 *
 * A backup takes the rights from the originals. An archive has none, so they come from a saved store (tools/dust/run/files/export.h), or
 * else from the database's directory.
 *
 * Invariant: no link is followed, and no file with a second name is changed, because that user may write to the directories.
 *
 * Failure case: this process may not change owners. The file then stays with the user who created it.
 *
 * All paths are real ones, except that of an original. */
#ifndef DUST_TOOLS_DUST_SAVED_OWNERS_H
#define DUST_TOOLS_DUST_SAVED_OWNERS_H

#include <limits.h>
#include <stdbool.h>
#include <sys/stat.h>

#include "vfs/util/file_rights.h"

#define OWNERS_LINK_SIZE sizeof "/proc/self/fd/-2147483648"

/* Returns a descriptor, and in `link` a name for chown(); or -1 if the invariant forbids a change. */
int saved_owners_open(const char *path, char link[OWNERS_LINK_SIZE], struct stat *st);

/* Who may read a copy. A private directory may have protected the original, so only a copy in one can have all of its rights. */
enum saved_readers { SAVED_FOR_WRITERS, SAVED_AS_ORIGINAL };

/* Gives a new database the rights of its original, and a new directory the owner and the group. */
void saved_owners_copy(const char *original, const char *copy, enum saved_readers readers);

/* Gives a database that was restored without its store the rights that the store had for it. It may change `rights`. */
void saved_owners_give_rights(const char *path, struct file_rights *rights);

/* The rest acts only on this user's own files, and changes owners only under root. */

struct saved_owners {
    char store[PATH_MAX]; /* or empty */
};

/* Looks for a saved store beside this first database. */
void saved_owners_init(struct saved_owners *owners, const char *first);

/* Gives away a restored database or directory. */
void saved_owners_give(const struct saved_owners *owners, const char *path);

/* The same for the database `name` below `root`, and for the directories between them. A private directory may have root's own
 * files, so it stays root's unless they are `all_new`. */
void saved_owners_give_below(const struct saved_owners *owners, const char *root, const char *name, bool all_new);

/* saved_owners_init and saved_owners_give for one path. */
void saved_owners_give_one(const char *path);

/* Is this process root, and the first database still root's, as a restore makes it? */
bool saved_owners_are_missing(const char *first);

#endif
