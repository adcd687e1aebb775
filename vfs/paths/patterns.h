/* patterns - the list of glob patterns in DUST_DB.
 *
 * Patterns are separated by ':'. A comma, a semicolon or a line break is understood too. White space and quotes around
 * the list or a pattern are ignored, and ~/ is the home directory. A wildcard also matches '/'. A relative pattern
 * starts at the current directory. No state; any thread. */
#ifndef DUST_VFS_UTIL_PATTERNS_H
#define DUST_VFS_UTIL_PATTERNS_H

#include <limits.h>
#include <stdbool.h>
#include <stddef.h>

#include "vfs/util/path.h"

/* Returns the part of a path after its last '/'. */
const char *patterns_file_name(const char *path);

/* Does a pattern match this absolute path? SQLite has resolved the symbolic links in the path, so those in the patterns
 * are resolved too. None matches a file in one of dust's data directories. Reads the file system. */
bool patterns_match(const char *list, const char *path);

/* Does the last component of a pattern match this file name? */
bool patterns_match_name(const char *list, const char *name);

/* Calls `visit` for each pattern, until it returns true. */
bool patterns_visit(const char *list, bool (*visit)(void *ctx, const char *pattern), void *ctx);

/* Does a pattern begin with '*'? */
bool patterns_match_anywhere(const char *list);

/* Do all patterns end in the same file name, without a wildcard? */
bool patterns_have_one_name(const char *list);

/* Both together, as in a '*' before "/app.db". Each file that matches is then the one that is meant. */
bool patterns_match_one_name_anywhere(const char *list);

/* For advice: copies the list, with `directory` instead of the directories of each pattern that begins with '*'. With NULL,
 * the current directory takes the place of that '*' alone. */
void patterns_begin_with(const char *list, const char *directory, char *out, size_t size);

/* Copies the list, and adds an absolute form of each relative pattern, so that it still matches after a change of the
 * current directory or of HOME. Returns false if `size` is too small. */
bool patterns_add_absolute(const char *list, char *out, size_t size);

/* Calls `visit` for each pattern that does not begin with a wildcard, until it returns true. `stem` is the pattern with
 * its links resolved: all of it if it has no wildcard, and otherwise the directory before the first one. */
bool patterns_visit_stems(const char *list, bool (*visit)(void *ctx, const char *stem, bool is_file), void *ctx);

/* The deepest directory that holds `path` and all those stems. */
void patterns_root(const char *list, const char *path, char out[PATH_SIZE]);

/* The same without a path. Returns false if a pattern begins with '*', which is counted as the current directory although it
 * matches in any. */
bool patterns_own_root(const char *list, char out[PATH_SIZE]);

#endif
