/* databases - finds the databases that a list of patterns (DUST_DB) stands for before a program has opened any. */
#ifndef DUST_TOOLS_DATABASES_H
#define DUST_TOOLS_DATABASES_H

#include <limits.h>
#include <stdbool.h>

/* `path` is absolute, without symbolic links. With `may_create` it need not be a member yet, or even exist. */
typedef void (*databases_found_fn)(void *ctx, const char *path, bool may_create);

/* Calls `found` for each path that the list names literally, and for each member that matches it; possibly more than
 * once. An added database stands for its member's first one. A wildcard also matches '/', but only a `deep` search
 * follows it, and only for a few directories. */
void databases_find(const char *list, bool deep, databases_found_fn found, void *ctx);

/* The same deep search, for the files that match and are no members. */
void databases_find_files(const char *list, databases_found_fn found, void *ctx);

/* The deepest directory that all patterns begin with. Returns false if a pattern begins with '*', which is counted
 * as the current directory although it matches any. */
bool databases_root(const char *list, char root[PATH_MAX]);

/* Is DUST_BIND an address for one member only, because it has a fixed port or comes with DUST_JOIN? */
bool databases_share_address(void);

/* Does the list, which may be NULL, name exactly one file, without wildcards? `path` has REAL_PATH_SIZE bytes. */
bool databases_single(const char *list, char *path);

/* Whether the list finds a member, and names no other file. */
bool databases_are_members(const char *list);

#endif
