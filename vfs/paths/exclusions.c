#include "vfs/paths/exclusions.h"

#include <fnmatch.h>
#include <stdio.h>
#include <string.h>

#define MARK '='
#define ANY_DIRECTORIES "**/"

/* Decides whether the pattern has a `*` before its end. A `*` at the end may as well match slashes, because all that is
 * below a match is left out too. */
static bool has_inner_star(const char *pattern)
{
    for (const char *c = pattern; *c != '\0'; c++) {
        if (*c == '\\' && c[1] != '\0') {
            c++;
        } else if (*c == '*' && c[strspn(c, "*")] != '\0') {
            return true;
        }
    }
    return false;
}

/* A `*` at the beginning of a name may match slashes too, because the name matches at any depth. */
void exclusion_for_name(const char *name, char out[EXCLUSION_SIZE])
{
    if (has_inner_star(name + strspn(name, "*"))) {
        snprintf(out, EXCLUSION_SIZE, "%c" ANY_ROOT_KEY "/" ANY_DIRECTORIES "%s", MARK, name);
    } else {
        snprintf(out, EXCLUSION_SIZE, "*/%s", name);
    }
}

void exclusion_for_path(const char *path, char out[EXCLUSION_SIZE])
{
    if (has_inner_star(path)) {
        snprintf(out, EXCLUSION_SIZE, "%c%s", MARK, path);
    } else {
        snprintf(out, EXCLUSION_SIZE, "%s", path);
    }
}

/* Does the first name in the pattern match the first name in the key? */
static bool first_names_match(const char *pattern, const char *key)
{
    char pattern_name[PATH_MAX], name[NAME_MAX + 1];

    snprintf(pattern_name, sizeof pattern_name, "%.*s", (int)strcspn(pattern, "/"), pattern);
    snprintf(name, sizeof name, "%.*s", (int)strcspn(key, "/"), key);
    return fnmatch(pattern_name, name, 0) == 0;
}

/* Returns what follows the first name and its slash, or NULL if that name is the last. */
static const char *after_first_name(const char *path)
{
    const char *slash = strchr(path, '/');

    return slash != NULL ? slash + 1 : NULL;
}

/* Matches a marked pattern name by name, so that a single `*` does not match a slash. After a mismatch, the last
 * ANY_DIRECTORIES takes one more name, and the rest is tried again. */
static bool matches_by_names(const char *pattern, const char *key)
{
    const char *retry_pattern = NULL, *retry_key = NULL;

    while (pattern != NULL && key != NULL) {
        const char *stars = strstr(pattern, "**");
        bool crosses_slashes = stars != NULL && stars < pattern + strcspn(pattern, "/"); /* as in `**.log` */

        if (strncmp(pattern, ANY_DIRECTORIES, strlen(ANY_DIRECTORIES)) == 0) {
            pattern += strlen(ANY_DIRECTORIES);
            retry_pattern = pattern;
            retry_key = key;
        } else if (crosses_slashes && fnmatch(pattern, key, FNM_LEADING_DIR) == 0) {
            return true;
        } else if (!crosses_slashes && first_names_match(pattern, key)) {
            pattern = after_first_name(pattern);
            key = after_first_name(key);
        } else if (retry_key != NULL) {
            pattern = retry_pattern;
            retry_key = after_first_name(retry_key);
            key = retry_key;
        } else {
            return false;
        }
    }
    return pattern == NULL;
}

bool exclusion_matches(const char *pattern, const char *key)
{
    if (pattern[0] == MARK) {
        return matches_by_names(pattern + 1, key);
    }
    return fnmatch(pattern, key, FNM_LEADING_DIR) == 0;
}
