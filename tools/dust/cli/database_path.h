/* database_path - where the name of a database is asked for, its path will do. */
#ifndef DUST_TOOLS_DUST_DATABASE_PATH_H
#define DUST_TOOLS_DUST_DATABASE_PATH_H

#include <stdbool.h>

/* Is the text a path below a member's root that cannot be meant as a name? It could be if it is relative, has no leading ./ or ../,
 * and the current directory is within that root. `first` gets the member's first database, and `name` the name. Both have
 * REAL_PATH_SIZE bytes. */
bool database_path_is_certain(const char *text, char *first, char *name);

/* The same, but also if a database is at that path, and no file has that name. */
bool database_path_is_likely(const char *text, char *first, char *name);

#endif
