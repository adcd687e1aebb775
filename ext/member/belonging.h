/* belonging - which member a file is added to, if it is not a member's first database itself. The first rule that
 * applies decides:
 *
 *   1. Its label names the member.
 *   2. The option `member` does.
 *   3. Its URI has a `bind`, or DUST_DB is set and does not match it: none.
 *   4. A directory above it has DIRECTORY_MEMBER, which belongs to that directory's owner, to this user or to root.
 *   5. DUST_DB also matches a member, and the variables cannot mean a cluster for each file: DUST_BIND is that member's
 *      address, or the member has added databases already, or DUST_JOIN is set and the member is not alone.
 *
 * It reads the file system and changes nothing. Any thread. */
#ifndef DUST_EXT_MEMBER_BELONGING_H
#define DUST_EXT_MEMBER_BELONGING_H

#include <limits.h>

#include "ext/member/options.h"
#include "vfs/util/path.h"

#define FIRST_PATH_SIZE (PATH_SIZE + 2)

/* `first` gets the path of the member's first database, with two NULs at its end; or "" for none. That member may not
 * exist yet. DUST_BUSY: another process is creating a member that the file may belong to. */
int belonging_find(const char *path, const struct start_options *o, char first[FIRST_PATH_SIZE], struct err *e);

/* Do the rules 2 or 4 apply, given the value of `member` in the URI? */
bool belonging_is_declared(const char *path, const char *uri_member);

/* The directory that holds all that DUST_DB matches. False: it does not match this path. */
bool belonging_root(const char *path, char out[PATH_SIZE]);

#endif
