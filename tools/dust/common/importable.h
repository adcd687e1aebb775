/* importable - tells which files can be added to a member as they are. Any thread. */
#ifndef DUST_TOOLS_COMMON_IMPORTABLE_H
#define DUST_TOOLS_COMMON_IMPORTABLE_H

#include <stdbool.h>

/* Is this a plain SQLite file with a name that a database may have, and no link? An empty file counts if its name
 * ends in .db, .sqlite or .sqlite3. */
bool is_importable(const char *path);

/* Does the path end in a name that dust or SQLite uses for its own files? */
bool has_reserved_name(const char *path);

#endif
