#include "vfs/paths/patterns.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "vfs/paths/data_dir.h"
#include "vfs/paths/path_kind.h"
#include "vfs/util/typed.h"
#include "vfs/util/wildcard.h"

#define WILDCARDS "*?[\\"
#define SEPARATORS ":,;\n"
#define LINKS_MAX 8

struct cursor {
    const char *at, *end, *separators;
    char pattern[PATH_SIZE];
};

static void cursor_init(struct cursor *c, const char *list, const char *separators)
{
    size_t n = strlen(list);

    c->at = typed_trim(list, &n);
    c->end = c->at + n;
    c->separators = separators;
}

static bool cursor_next(struct cursor *c)
{
    while (c->at < c->end) {
        const char *start = c->at;
        size_t n = strcspn(start, c->separators), left = (size_t)(c->end - start);

        c->at = n < left ? start + n + 1 : c->end;
        if (typed_path(start, n < left ? n : left, c->pattern)) {
            return true;
        }
    }
    return false;
}

const char *patterns_file_name(const char *path)
{
    const char *slash = strrchr(path, '/');

    return slash != NULL ? slash + 1 : path;
}

static bool has_wildcard(const char *text)
{
    return strpbrk(text, WILDCARDS) != NULL;
}

/* Resolves the directory in the first n bytes of `text`. Returns the rest of `path` if it is below that directory. */
static const char *below(const char *text, size_t n, const char *path)
{
    char real[PATH_SIZE];

    if (snprintf(real, sizeof real, "%.*s.", (int)n, text) >= (int)sizeof real || !path_resolve(real, real)) {
        return NULL;
    }
    n = strcmp(real, "/") == 0 ? 0 : strlen(real);
    return strncmp(path, real, n) == 0 && path[n] == '/' ? path + n + 1 : NULL;
}

/* Replaces `at` by what it links to. Returns 0 if it is no link, and -1 if the result is too long. Not inlined, so that
 * its buffer is gone when it returns. */
__attribute__((noinline)) static int follow_link(char at[PATH_SIZE])
{
    size_t dir = (size_t)(patterns_file_name(at) - at);
    char target[PATH_SIZE];
    ssize_t n = readlink(at, target, sizeof target);

    if (n <= 0) {
        return 0;
    }
    dir = target[0] == '/' ? 0 : dir;
    if (dir + (size_t)n >= PATH_SIZE) {
        return -1;
    }
    memcpy(at + dir, target, (size_t)n);
    at[dir + (size_t)n] = '\0';
    return 1;
}

/* Does `name` lead to `path`? The file need not exist yet, even if `name` is a symbolic link to it. */
static bool leads_to(const char *name, const char *path)
{
    const char *file, *rest;
    char at[PATH_SIZE];
    int followed = 1;

    snprintf(at, sizeof at, "%s", name);
    for (int i = 0; i < LINKS_MAX && followed > 0; i++) {
        followed = follow_link(at);
    }

    /* Only the directory has to exist, so it alone is resolved, and the file names are compared as text. */
    file = patterns_file_name(at);
    if (followed != 0 || strcmp(file, patterns_file_name(path)) != 0) {
        return false;
    }
    rest = below(at, (size_t)(file - at), path);
    return rest != NULL && strcmp(rest, file) == 0;
}

static bool holds_directly(void *path, const char *dir)
{
    const char *rest = below(dir, strlen(dir), path);

    return rest != NULL && strchr(rest, '/') == NULL;
}

/* Decides whether the pattern's directories expand to the one that holds `path`. That finds a symbolic link to a
 * directory at or after a wildcard. */
static bool matches_in_expansion(const char *pattern, const char *path)
{
    char dirs[PATH_SIZE];

    snprintf(dirs, sizeof dirs, "%.*s", (int)(patterns_file_name(pattern) - pattern), pattern);
    return dirs[0] != '*' && has_wildcard(dirs) && wildcard_expand(dirs, holds_directly, (void *)path);
}

/* Decides whether one pattern matches a resolved path: as it is written, or with its own symbolic links resolved. */
static bool matches(const char *pattern, const char *path)
{
    size_t dir = strcspn(pattern, WILDCARDS);
    const char *rest;

    if (wildcard_match(pattern, path)) {
        return true;
    }
    if (pattern[0] == '*' && pattern[1] == '/') {
        pattern += 2; /* the wildcard may stand for the current directory, and a symbolic link may follow it */
        dir = strcspn(pattern, WILDCARDS);
    }
    if (leads_to(pattern, path)) {
        return true;
    }

    /* Resolve the directory before the first wildcard, and match the rest. The last resort, which reads directories, is
     * tried only if the file name fits. */
    while (dir > 0 && pattern[dir - 1] != '/') {
        dir--;
    }
    rest = has_wildcard(pattern) ? below(pattern, dir, path) : NULL;
    return (rest != NULL && wildcard_match(pattern + dir, rest)) ||
           (wildcard_match(patterns_file_name(pattern), patterns_file_name(path)) &&
               matches_in_expansion(pattern, path));
}

static bool any_matches(const char *list, const char *separators, const char *path)
{
    struct cursor c;

    for (cursor_init(&c, list, separators); cursor_next(&c);) {
        if (matches(c.pattern, path)) {
            return true;
        }
    }
    return false;
}

/* Matches the patterns without trimming them. A file name may really end in a space. */
static bool matches_verbatim(const char *list, const char *path)
{
    char pattern[PATH_SIZE];

    while (*list != '\0') {
        size_t n = strcspn(list, ":");

        if (snprintf(pattern, sizeof pattern, "%.*s", (int)n, list) < PATH_SIZE && wildcard_match(pattern, path)) {
            return true;
        }
        list += n + (list[n] == ':');
    }
    return false;
}

bool patterns_match(const char *list, const char *path)
{
    if (strstr(path, DATA_SUFFIX "/") != NULL && path_is_in_state(path)) {
        return false;
    }

    /* A comma or a semicolon may be part of a name, so they are taken for separators last. */
    return matches_verbatim(list, path) || any_matches(list, ":", path) ||
           (strpbrk(list, ",;\n") != NULL && any_matches(list, SEPARATORS, path));
}

bool patterns_match_name(const char *list, const char *name)
{
    struct cursor c;

    for (cursor_init(&c, list, SEPARATORS); cursor_next(&c);) {
        if (wildcard_match(patterns_file_name(c.pattern), name)) {
            return true;
        }
    }
    return false;
}

bool patterns_visit(const char *list, bool (*visit)(void *ctx, const char *pattern), void *ctx)
{
    struct cursor c;

    for (cursor_init(&c, list, SEPARATORS); cursor_next(&c);) {
        if (visit(ctx, c.pattern)) {
            return true;
        }
    }
    return false;
}

static bool begins_with_star(void *unused, const char *pattern)
{
    (void)unused;
    return pattern[0] == '*';
}

bool patterns_match_anywhere(const char *list)
{
    return patterns_visit(list, begins_with_star, NULL);
}

bool patterns_have_one_name(const char *list)
{
    char first[PATH_SIZE] = "";
    struct cursor c;

    for (cursor_init(&c, list, SEPARATORS); cursor_next(&c);) {
        const char *name = patterns_file_name(c.pattern);

        if (has_wildcard(name) || (first[0] != '\0' && strcmp(first, name) != 0)) {
            return false;
        }
        snprintf(first, sizeof first, "%s", name);
    }
    return true;
}

bool patterns_match_one_name_anywhere(const char *list)
{
    return patterns_match_anywhere(list) && patterns_have_one_name(list);
}

void patterns_begin_with(const char *list, const char *directory, char *out, size_t size)
{
    struct cursor c;
    size_t n = 0;

    out[0] = '\0';
    for (cursor_init(&c, list, SEPARATORS); n < size && cursor_next(&c);) {
        const char *separator = n != 0 ? ":" : "";

        if (c.pattern[0] == '*' && directory == NULL) {
            n += (size_t)snprintf(out + n, size - n, "%s./%s", separator, c.pattern + (c.pattern[1] == '/' ? 2 : 0));
        } else if (c.pattern[0] == '*') {
            n += (size_t)snprintf(out + n, size - n, "%s%s/%s", separator, directory, patterns_file_name(c.pattern));
        } else {
            n += (size_t)snprintf(out + n, size - n, "%s%s", separator, c.pattern);
        }
    }
}

/* Copies the list, and appends an absolute form of each pattern that depends on the current directory or on HOME. */
bool patterns_add_absolute(const char *list, char *out, size_t size)
{
    char cwd[PATH_SIZE];
    bool usable = getcwd(cwd, sizeof cwd) != NULL && strpbrk(cwd, WILDCARDS SEPARATORS) == NULL;
    size_t n = (size_t)snprintf(out, size, "%s", list);
    struct cursor c;

    for (cursor_init(&c, list, SEPARATORS); usable && n < size && cursor_next(&c);) {
        bool is_in_home = c.pattern[0] == '/' && strstr(list, c.pattern) == NULL; /* it was written with ~/ */

        if ((c.pattern[0] == '/' && !is_in_home) || c.pattern[0] == '*') {
            continue;
        }
        if (n == strlen(list)) { /* quotes around the whole list would no longer be at its ends */
            const char *trimmed = typed_trim(list, &n);

            snprintf(out, size, "%.*s", (int)n, trimmed);
        }
        if (is_in_home) {
            n += (size_t)snprintf(out + n, size - n, ":%s", c.pattern);
        } else {
            n += (size_t)snprintf(out + n, size - n, ":%s/%s", cwd, c.pattern);
        }
    }
    return n < size;
}

/* Joins an absolute directory and the first n bytes of `rest`, without a final slash. Returns whether that fits. */
static bool join_path(const char *directory, const char *rest, size_t n, char out[PATH_SIZE])
{
    bool is_root = directory[1] == '\0';
    const char *separator = "/";
    int length;

    if (n != 0 && rest[n - 1] == '/') {
        n--;
    }
    if (n == 0 || is_root) {
        separator = "";
    }
    length = snprintf(out, PATH_SIZE, "%s%s%.*s", directory, separator, (int)n, rest);
    return length < PATH_SIZE;
}

/* Returns the length up to and including the last slash in the first n bytes, or 0 if there is none. */
static size_t directory_length(const char *text, size_t n)
{
    while (n != 0 && text[n - 1] != '/') {
        n--;
    }
    return n;
}

/* Resolves as much of the first n bytes of `text` as exists. */
static bool resolve(const char *text, size_t n, char out[PATH_SIZE])
{
    size_t end = directory_length(text, n);
    char real[PATH_SIZE + 2];

    for (;;) {
        bool exists;

        snprintf(real, sizeof real, "%.*s.", (int)end, text);
        exists = path_resolve(real, real);
        if (exists) {
            return join_path(real, text + end, n - end, out);
        }
        if (end == 0) {
            return false;
        }
        end = directory_length(text, end - 1);
    }
}

/* Decides whether the list also has this relative pattern in an absolute form. patterns_add_absolute adds that, because
 * the current directory may change. */
static bool has_absolute_form(const char *list, const char *pattern)
{
    size_t len = strlen(pattern);
    struct cursor c;

    for (cursor_init(&c, list, SEPARATORS); pattern[0] != '/' && cursor_next(&c);) {
        size_t n = strlen(c.pattern);

        if (c.pattern[0] == '/' && n > len && c.pattern[n - len - 1] == '/' &&
            strcmp(c.pattern + n - len, pattern) == 0) {
            return true;
        }
    }
    return false;
}

/* Visits the fixed beginning of each pattern, with its links resolved: the whole of it, or the directory before its
 * first wildcard. */
bool patterns_visit_stems(const char *list, bool (*visit)(void *ctx, const char *stem, bool is_file), void *ctx)
{
    char stem[PATH_SIZE];
    struct cursor c;

    for (cursor_init(&c, list, SEPARATORS); cursor_next(&c);) {
        size_t n = strcspn(c.pattern, WILDCARDS);
        bool is_file = c.pattern[n] == '\0';

        while (!is_file && n > 0 && c.pattern[n - 1] != '/') {
            n--;
        }

        /* A relative pattern is left out if its absolute form is listed too, because the current directory may have
         * changed. */
        if (c.pattern[0] != '*' && !has_absolute_form(list, c.pattern) && resolve(c.pattern, n, stem) &&
            visit(ctx, stem, is_file)) {
            return true;
        }
    }
    return false;
}

static bool widen_root(void *ctx, const char *stem, bool is_file)
{
    size_t n = is_file ? (size_t)(patterns_file_name(stem) - stem) - 1 : strlen(stem), len;
    char *root = ctx;

    while ((len = strlen(root)) != 0 && (len > n || strncmp(root, stem, len) != 0 || (len < n && stem[len] != '/'))) {
        *strrchr(root, '/') = '\0';
    }
    return false;
}

void patterns_root(const char *list, const char *path, char out[PATH_SIZE])
{
    snprintf(out, PATH_SIZE, "%.*s", (int)(patterns_file_name(path) - path) - 1, path);
    patterns_visit_stems(list, widen_root, out);
    if (out[0] == '\0') {
        snprintf(out, PATH_SIZE, "/");
    }
}

static bool note_stem(void *inside, const char *stem, bool is_file)
{
    snprintf(inside, PATH_SIZE, "%s%s", stem, is_file ? "" : stem[1] != '\0' ? "/x" : "x");
    return true;
}

bool patterns_own_root(const char *list, char out[PATH_SIZE])
{
    bool is_anchored = !patterns_match_anywhere(list);
    char inside[PATH_SIZE];

    if ((!is_anchored || !patterns_visit_stems(list, note_stem, inside)) && !resolve("x", 1, inside)) {
        snprintf(inside, sizeof inside, "/x");
    }
    patterns_root(list, inside, out);
    return is_anchored;
}
