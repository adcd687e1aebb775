/* directory - makes a directory ready to be opened as a member, for `dust serve`, `dust start` and `dust join`. */
#ifndef DUST_TOOLS_DUST_DIRECTORY_H
#define DUST_TOOLS_DUST_DIRECTORY_H

#include "tools/dust/cli/command.h"
#include "vfs/util/err.h"

/* Puts the database that is to be opened for r->args[0] into `path`, which has REAL_PATH_SIZE bytes. For an added
 * database that is the member's first one, and for a directory it is DIR/.member. With --bind, a missing directory is
 * created. The only member in a directory becomes that directory's member. Returns an exit code. */
int directory_prepare(const struct request *r, char *path);

/* Creates the missing directories above the file. Under root, they take the owner of the one above them. */
void directory_make_parents(const char *path);

/* Under root, creates a missing database for the owner of its directory, who is likely to be the application's user. */
void directory_create_for_owner(const char *path);

/* After a member has failed to start: if this user cannot write to the directory of `path`, says so, with the remedy. */
void directory_explain_access(const char *path);

/* Opens a path with O_PATH. With `may_create`, its last name becomes a directory if it is missing. DUST_REFUSED: this process is
 * root, and the path leads through another user's symbolic link. */
int directory_open_trusted(const char *path, bool may_create, int *fd, struct err *e);

/* Refuses such a path as a destination. It need not exist. Returns an exit code. */
int directory_check_links(const char *path);

#endif
