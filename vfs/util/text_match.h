/* text_match - compares the beginnings and ends of texts and paths. It calls only string functions. Any thread. */
#ifndef DUST_VFS_UTIL_TEXT_MATCH_H
#define DUST_VFS_UTIL_TEXT_MATCH_H

#include <stdbool.h>
#include <string.h>
#include <strings.h>

static inline bool has_prefix(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

static inline bool has_prefix_any_case(const char *text, const char *prefix)
{
    return strncasecmp(text, prefix, strlen(prefix)) == 0;
}

static inline bool ends_with(const char *text, const char *suffix)
{
    size_t n = strlen(text), m = strlen(suffix);

    return n >= m && strcmp(text + n - m, suffix) == 0;
}

/* False, and the text stays as it is, if it has no such suffix or nothing else. */
static inline bool cut_suffix(char *text, const char *suffix)
{
    size_t n = strlen(text), m = strlen(suffix);

    if (n <= m || strcmp(text + n - m, suffix) != 0) {
        return false;
    }
    text[n - m] = '\0';
    return true;
}

/* Here and below, `directory` has no slash at its end. */
static inline bool path_is_below(const char *path, const char *directory)
{
    return has_prefix(path, directory) && path[strlen(directory)] == '/';
}

static inline bool path_is_at_or_below(const char *path, const char *directory)
{
    return strcmp(path, directory) == 0 || path_is_below(path, directory);
}

static inline bool is_among_texts(const char *text, const char *const *texts, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        if (strcmp(text, texts[i]) == 0) {
            return true;
        }
    }
    return false;
}

#define IS_AMONG(text, array) is_among_texts(text, array, sizeof(array) / sizeof *(array))

/* The entry of the list that equals the text, or NULL. */
static inline const char *one_of(const char *text, const char *const *list)
{
    while (*list != NULL && (text == NULL || strcasecmp(text, *list) != 0)) {
        list++;
    }
    return *list;
}

#endif
