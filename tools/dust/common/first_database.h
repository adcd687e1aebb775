/* first_database - finds a member's first database, whose data directory has its identity, log and socket.
 *
 * It reads only files, and opens no connection. Each `out` has REAL_PATH_SIZE bytes. Any thread. */
#ifndef DUST_TOOLS_COMMON_FIRST_DATABASE_H
#define DUST_TOOLS_COMMON_FIRST_DATABASE_H

#include <stdbool.h>

#include "raft/identity/database_name.h"

/* The real path of the first database of the member that has this database. Any other file is its own. Returns `out`. */
const char *first_database(const char *path, char *out);

/* Is this argument an existing directory, or does it end in a slash? */
bool names_directory(const char *argument);

/* The database that an argument of the command stands for. A file stands for itself. A directory stands for the first
 * database of its member, and for DIR/.member if it has none or several. Returns `argument` or `out`. */
const char *database_named(const char *argument, char *out);

/* Both steps together. */
const char *first_database_named(const char *argument, char *out);

/* How many members have a database directly in this directory: 0, 1, or 2 for more. `out` gets the first database of one. */
unsigned members_in_directory(const char *dir, char *out);

/* Is the file, which need not exist, below a directory member? `out` gets that member's first database. */
bool directory_member_above(const char *path, char *out);

/* The member that has this file, or else the nearest one whose root is above it. The file need not exist. */
bool member_responsible_for(const char *path, char *out);

/* The file's path below the root of that member. False: it is not below it. */
bool name_in_member(const char *first, const char *path, char *out);

/* Is this a data directory, and not a directory of the user's whose name happens to end in -dust? */
bool is_data_directory(const char *path);

#endif
