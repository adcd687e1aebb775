/* wildcard - the shell's patterns: *, ?, [...] and \.
 *
 * glibc's fnmatch and glob take 20 to 30 KB of stack in a program with a UTF-8 locale, which is more than dust may add to
 * an application's. These functions give the same answers with a few hundred bytes. They know no [=a=] and no [.a.].
 * No state; any thread. */
#ifndef DUST_VFS_UTIL_WILDCARD_H
#define DUST_VFS_UTIL_WILDCARD_H

#include <stdbool.h>

/* As fnmatch without flags, so a wildcard also matches '/'. It allocates nothing. */
bool wildcard_match(const char *pattern, const char *text);

/* Calls `visit` for each path that the pattern expands to, in no order, until it returns true. As with glob, a wildcard
 * does not match '/'. It matches a leading '.' only after the pattern's last '/'. Whatever follows the last wildcard
 * need not exist. */
bool wildcard_expand(const char *pattern, bool (*visit)(void *ctx, const char *path), void *ctx);

#endif
