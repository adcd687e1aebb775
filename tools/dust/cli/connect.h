/* connect - opens the database that a subcommand names. A directory stands for its member's first database. */
#ifndef DUST_TOOLS_DUST_CONNECT_H
#define DUST_TOOLS_DUST_CONNECT_H

#include <sqlite3.h>
#include <stdbool.h>

#include "tools/dust/cli/command.h"

#define CANNOT_REGISTER "cannot load dust into SQLite. Check that libdust.so and libsqlite3 are installed correctly"

/* Is it a member's database or directory? And could it be a path, rather than SQL? */
bool stands_for_member(const char *argument);
bool looks_like_path(const char *argument);

/* Which argument is the database: that beside which a member's folder is; if both are, the last one. If none is, it is
 * also the last one, unless that is the SQL of `dust sql`. */
int database_argument(const struct request *r);

/* Where the member is meant: its first database if the argument is an added one, and otherwise the argument. `out` has
 * REAL_PATH_SIZE bytes. */
const char *member_argument(const char *argument, char *out);

/* From now on, no open creates or imports a database, or begins or moves a member, whatever the environment says. */
void connect_only_to_read(void);

/* Open the first database of the member that has this one, or complain: EXIT_NO_MEMBER, EXIT_BUSY, EXIT_FAILED. With
 * r->member, open the file itself, as a database of that member. */
int connect_member(const struct request *r, const char *path, sqlite3 **db);

/* Open the database itself, to read from it or run SQL: it does not fail for want of a leader, because the statements may need
 * none. With `may_be_stale` it does not fail if a leader is known but does not answer, either. */
int open_to_read(const struct request *r, const char *path, bool may_be_stale, sqlite3 **db);

/* Open one to look at the member itself: that it has no leader, so that nothing it has can be confirmed, is a thing to
 * see, and is told on stderr. Otherwise as connect_member. */
int open_to_look(const struct request *r, const char *path, sqlite3 **db);

/* The same for a member that is known to be running: it neither waits for a leader nor says that there is none. */
int open_running(const struct request *r, const char *path, sqlite3 **db);

/* Open a file that a pause has handed out, without dust. */
int open_plain(const char *path, sqlite3 **db);

/* Open it so that it becomes one: with the request's bind, join and so on as parameters. */
int open_new(const struct request *r, const char *path, sqlite3 **db);

/* Either, to keep it up whatever its state: it may have much to fetch, or know no leader yet. */
int open_to_serve(const struct request *r, const char *path, sqlite3 **db);

/* Open it as a program under `dust run` would, with the options in the environment. Returns SQLite's code. */
int open_to_hold(const char *path, bool may_create, sqlite3 **db);

/* Open a file as a database of this member, which adds it if need be. Returns SQLite's code. */
int open_in_member(const char *first, const char *path, sqlite3 **db);

/* Say that a member which has just been made goes down with this program. */
void print_stays(const char *path);

#endif
