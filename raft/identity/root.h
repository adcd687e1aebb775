/* root - the directory below which a member keeps its databases.
 *
 * It is the directory of the first database, unless the file `root` in the data directory names one further up. Only
 * this machine's own settings choose it, never another member. Once the member has an added database, it stays. These
 * functions block; any thread. */
#ifndef DUST_RAFT_IDENTITY_ROOT_H
#define DUST_RAFT_IDENTITY_ROOT_H

#include <limits.h>
#include <stdbool.h>

#include "vfs/util/err.h"
#include "vfs/util/path.h"

struct root {
    char dir[PATH_SIZE];   /* without a slash at its end, so "" for / */
    char first[PATH_SIZE]; /* the first database's path below it */
};

/* The root of the member whose first database is at this absolute path. */
int root_load(const char *first_path, struct root *out, struct err *e);

/* Moves the root up to `dir`, which is an absolute path without links. It does nothing if the root is fixed, or if the
 * first database is not below `dir`. */
int root_raise(const char *first_path, const char *dir, struct err *e);

/* Creates the directory `databases` in the member's data directory, before the first database is added. */
int root_fix(const char *first_path, struct err *e);

/* Has this member ever had an added database? */
bool root_is_fixed(const char *first_path);

/* Do databases that were restored with the first one still wait to be added (tools/dust/restore/restored.c)? */
bool root_awaits_restored(const char *first_path);

/* The part of `path` below the root, or NULL. */
const char *root_name_of(const struct root *root, const char *path);

/* Does this file exist, and may it make its directory a member? In a directory that everybody can write to, only a file of
 * this user, of root or of the directory's owner may. Otherwise any user could capture the databases below /tmp. */
bool root_owner_is_trusted(const char *directory_member);

#endif
