/* shared_member - chooses the one member that holds all files that DUST_DB matches, before a program has opened any.
 *
 * In this order, it is:
 *   - the member that DUST_MEMBER names
 *   - the file itself, if the list names exactly one
 *   - the directory member at the patterns' root, or one above it unless DUST_BIND is another address
 *   - the member that a matching file already has. Of several, it is the one that listens at DUST_BIND
 *   - with `is_needed`, a new directory member at the patterns' root: the deepest directory that they all begin with
 *   - the largest SQLite file that matches, unless a pattern begins with `*` and so matches in any directory
 *
 * The last three need a reason to share: a fixed port, a cluster to join, or `is_needed`. Otherwise each file stays a
 * cluster of its own. If none is chosen, the library makes the first file that the program opens the member.
 *
 * The process must have one thread. */
#ifndef DUST_TOOLS_RUN_SHARED_MEMBER_H
#define DUST_TOOLS_RUN_SHARED_MEMBER_H

#include <stdbool.h>

/* `is_needed`: a lock, an archive or an HTTP server needs one member from the start. It tells the program and the library
 * of the choice, in DUST_DB and DUST_MEMBER, and creates nothing. Returns an exit code. */
int shared_member_choose(bool is_needed);

/* The absolute path of the chosen member's first database, which may not exist yet. NULL: there is none. */
const char *shared_member(void);

/* Was a member chosen for a list that can match several files? Then it imports those that exist. */
bool shared_member_has_several(void);

/* Is that so, and is this the member? */
bool shared_member_is(const char *path);

#define NEEDS_ONE_MEMBER                                                                                               \
    "--db (DUST_DB) has to name one file, or the files of one member. A new member needs --bind, and its files "       \
    "have to be below one directory other than /"

#endif
