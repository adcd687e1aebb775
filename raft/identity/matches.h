/* matches - finds the members and the files that a list of patterns (vfs/paths/patterns.h) stands for.
 *
 * The patterns are first expanded as a shell would, which is cheap and follows symbolic links. Because a wildcard also matches
 * '/', a longer reach then walks the directories below them. A path can be visited more than once. No state; any thread. */
#ifndef DUST_RAFT_IDENTITY_MATCHES_H
#define DUST_RAFT_IDENTITY_MATCHES_H

#include "vfs/util/tree.h"

/* A pattern that begins with '*' matches in any directory, but only the current one can be searched. */
enum reach {
    REACH_EXPANSION,
    REACH_PATTERNS, /* below the directories that the other patterns begin with, for a limited number of names */
    REACH_NEAR,     /* all of those, and a few levels below the current directory */
    REACH_CURRENT_DIRECTORY /* all of that too */
};

/* `path` is absolute, without symbolic links. Returns true to stop the search. */
typedef bool (*match_fn)(void *ctx, const char *path);

/* Visits the matching databases that have a data directory. Returns true if the visitor has stopped it. */
bool matches_visit_members(const char *patterns, enum reach reach, match_fn visit, void *ctx);

/* The same among the entries of one directory. */
bool matches_visit_members_in(const char *patterns, const char *dir, match_fn visit, void *ctx);

/* Visits the regular files that match, also if they are too deep to be added to a member. */
bool matches_visit_files(const char *patterns, enum reach reach, match_fn visit, void *ctx);

#endif
