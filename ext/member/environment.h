/* environment - which databases the DUST_ variables turn into members, and which of them may join.
 *
 * DUST_JOIN names one cluster, and a cluster holds one database. If DUST_DB can match files of different names, a
 * second file would become another copy of the first: emptying a test database would empty production. So a file that
 * joins by such a pattern passes two checks:
 *
 *   on this machine   No file of another name that matches the pattern is a member. dust looks in the file's directory
 *                     and at what the pattern expands to, and remembers the name that this process has joined with.
 *   on the leader     If the name of the leader's file matches the pattern, it is the joining file's name. This stops a
 *                     test database that comes first on its machine (raft/membership/join.c).
 *
 * The first check runs after the data directory is created and before the cluster is contacted. Of two processes that
 * join at once, at least one therefore sees the other; both may be refused. A refused join leaves no data directory. A
 * leader of an older release does not make the second check. */
#ifndef DUST_EXT_ENVIRONMENT_H
#define DUST_EXT_ENVIRONMENT_H

#include "ext/member/options.h"

/* See options_read_environment. */
int environment_read(struct sqlite_lib *lib, const char *path, struct start_options *o, struct err *e);

/* Do the variables make a member of the database at this full path? */
bool environment_makes_member(const char *path);

/* As environment_read, for an existing member, before this process starts it or attaches to it. It needs no `bind`. */
int environment_read_for_member(struct sqlite_lib *lib, const char *path, struct start_options *o, struct err *e);

/* The check on this machine, for o->patterns. Returns DUST_REFUSED if `path` must not join. Call both functions with
 * the registry's lock held, the second one when the join has succeeded. */
int environment_check_join(const char *path, const struct start_options *o, struct err *e);
void environment_joined(const char *path, const struct start_options *o);

#endif
