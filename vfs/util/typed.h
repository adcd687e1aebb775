/* typed - values as people type them, or as they come out of an environment file. Pure functions; any thread. */
#ifndef DUST_VFS_UTIL_TYPED_H
#define DUST_VFS_UTIL_TYPED_H

#include <limits.h>
#include <stdbool.h>
#include <stddef.h>

#include "vfs/util/path.h"

/* Removes white space and pairs of quotes from both ends of the *n bytes at `text`, and a UTF-8 byte order mark from the
 * start. Returns the new start, and sets *n to the new length. */
const char *typed_trim(const char *text, size_t *n);

/* Is the text NULL, or empty once it is trimmed? */
bool typed_is_blank(const char *text);

/* Is the trimmed text equal to `word`, in any letter case? */
bool typed_is(const char *text, const char *word);

/* Copies the n bytes at `text`, trimmed and with a leading ~/ replaced by $HOME. Returns false if the result is empty
 * or too long. */
bool typed_path(const char *text, size_t n, char out[PATH_SIZE]);

#endif
