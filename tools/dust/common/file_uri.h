/* file_uri - URIs with which SQLite opens a path. Any thread. */
#ifndef DUST_TOOLS_COMMON_FILE_URI_H
#define DUST_TOOLS_COMMON_FILE_URI_H

#include <sqlite3.h>

/* Writes %XX for every sign that could mean something in a URI. */
void file_uri_append(sqlite3_str *uri, const char *text);

/* The URI that opens `path` as a database of the member whose first database is `first`, and adds it if need be. `parameters` is
 * empty or begins with '&'. Free the result with sqlite3_free. Returns NULL without memory. */
char *file_uri_in_member(const char *path, const char *first, const char *parameters);

#endif
