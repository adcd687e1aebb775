/* exclusions - the patterns of --files-exclude, as they are kept in the store and matched with keys (tools/dust/run/files/settings.h).
 *
 * In version 0.5.0 a `*` also matched slashes. A pattern whose meaning depends on that now has a mark in front, so it differs from the
 * one in force. The members then change over as they do for a removed exclusion (tools/dust/run/files/agreement.h), once all of them have the mark. */
#ifndef DUST_VFS_UTIL_EXCLUSIONS_H
#define DUST_VFS_UTIL_EXCLUSIONS_H

#include <limits.h>
#include <stdbool.h>

#define ANY_ROOT_KEY "????????"
#define EXCLUSION_SIZE (2 * PATH_MAX)

/* The pattern for a name at any depth, and for a path that begins with a directory's key. */
void exclusion_for_name(const char *name, char out[EXCLUSION_SIZE]);
void exclusion_for_path(const char *path, char out[EXCLUSION_SIZE]);

/* Does the pattern match the key, or a directory above it? */
bool exclusion_matches(const char *pattern, const char *key);

#endif
