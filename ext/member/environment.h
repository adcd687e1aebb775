/* environment - which databases the DUST_ variables turn into members.
 *
 * The variables describe one member. Unless that exists, the first file that matches DUST_DB becomes its first database.
 * The others are added to it (raft/identity/owning_member.h).
 *
 * A file must never join as a copy of a database with another name: emptying a test database
 * would empty production. So a file that a pattern has chosen joins only under the name of the cluster's first database.
 * Otherwise the leader answers with the name to join with (raft/membership/admit.c). */
#ifndef DUST_EXT_ENVIRONMENT_H
#define DUST_EXT_ENVIRONMENT_H

#include "ext/member/options.h"
#include "raft/identity/owning_member.h"

/* For a database that is not a member. If `path` matches DUST_DB, sets the options of SCOPE_MEMBER that *o lacks from
 * their variables. Logs a warning if the variables look like a mistake. Returns DUST_MISUSE if one is invalid, or if
 * there is a `join` but no `bind`. */
int environment_read(struct sqlite_lib *lib, const char *path, struct start_options *o, struct err *e);

/* owning_member_of_file, with the options from the URI and the variables. */
int environment_find_member(
    const char *path, const struct start_options *o, char first[FIRST_PATH_SIZE], struct err *e);

/* The member of `dust run --data`, for a path that its scope has (vfs/paths/data_scope.h). */
int environment_find_data_member(const char *path, char first[FIRST_PATH_SIZE], struct err *e);

/* Does the database at this full path become a member, or a database of one, given the value of `member` in its URI? */
bool environment_makes_member(const char *path, const char *uri_member);

/* The directory that holds all that DUST_DB matches. False: it does not match this path. */
bool environment_root(const char *path, char out[PATH_SIZE]);

/* As environment_read, for an existing member, before this process starts it or attaches to it. It needs no `bind`.
 * `asked` is the database that is being opened, which may be an added one of that member. */
int environment_read_for_member(
    struct sqlite_lib *lib, const char *path, const char *asked, struct start_options *o, struct err *e);

/* `first` is the path here of the first database that a leader has named. Returns DUST_REFUSED if the patterns do not match it,
 * because the program may then know that database by another name. */
int environment_check_first(const char *first, const struct start_options *o, struct err *e);

#endif
