#include "vfs/util/wildcard.h"

#include <dirent.h>
#include <stdlib.h>
#include <string.h>
#include <wchar.h>
#include <wctype.h>

#include "vfs/util/path.h"

#define CLASS_NAME_SIZE 16

/* What is left of a pattern or a text. */
struct reader {
    const char *at, *end;
    bool is_multibyte; /* a character is one of the program's locale, not a byte */
};

/* A byte that begins no character stands for itself. */
static wint_t next_character(struct reader *r)
{
    mbstate_t state = {0};
    size_t left = (size_t)(r->end - r->at), n;
    wchar_t c = 0;

    n = r->is_multibyte && (unsigned char)*r->at >= 0x80 ? mbrtowc(&c, r->at, left, &state) : 0;
    if (n == 0 || n > left) {
        return (unsigned char)*r->at++;
    }
    r->at += n;
    return (wint_t)c;
}

static bool take(struct reader *r, char c)
{
    bool found = r->at < r->end && *r->at == c;

    r->at += found;
    return found;
}

/* A character, with or without a backslash before it. WEOF: the pattern has ended. */
static wint_t next_literal(struct reader *pattern)
{
    take(pattern, '\\');
    return pattern->at < pattern->end ? next_character(pattern) : WEOF;
}

/* Passes over [:name:] if that comes next. */
static bool take_class(struct reader *pattern, wint_t c, bool *has)
{
    size_t n = strncmp(pattern->at, "[:", 2) == 0 ? strspn(pattern->at + 2, "abcdefghijklmnopqrstuvwxyz") : 0;
    char name[CLASS_NAME_SIZE] = "";

    if (n == 0 || n >= sizeof name || strncmp(pattern->at + 2 + n, ":]", 2) != 0) {
        return false;
    }
    memcpy(name, pattern->at + 2, n);
    pattern->at += n + 4;
    *has = *has || ((c < 0x80 || pattern->is_multibyte) && iswctype(c, wctype(name)) != 0);
    return true;
}

/* Passes over a set, from after its '[', and returns whether it matches `c`. Without a ']', the '[' is an ordinary
 * character. */
static bool take_set(struct reader *pattern, wint_t c)
{
    struct reader set = *pattern;
    bool is_negated = take(&set, '!') || take(&set, '^'), has = false;

    while (set.at < set.end) {
        if (!take_class(&set, c, &has)) {
            wint_t from = next_literal(&set), to = from;

            if (set.end - set.at > 1 && set.at[1] != ']' && take(&set, '-')) {
                to = next_literal(&set);
            }
            has = has || (c >= from && c <= to);
        }
        if (take(&set, ']')) {
            *pattern = set;
            return has != is_negated;
        }
    }
    return c == '[';
}

/* Passes over what stands for one character. Does it match `c`? */
static bool take_one(struct reader *pattern, wint_t c)
{
    if (take(pattern, '?')) {
        return true;
    }
    return take(pattern, '[') ? take_set(pattern, c) : next_literal(pattern) == c;
}

/* Matches a whole text against a pattern, without recursion. After a mismatch it is enough to let the last '*' take one
 * more character. */
static bool match_all(struct reader pattern, struct reader text)
{
    struct reader after_star = {0}, not_taken = {0};

    for (;;) {
        if (take(&pattern, '*')) {
            after_star = pattern;
            not_taken = text;
        } else if (text.at == text.end) {
            return pattern.at == pattern.end;
        } else if (!take_one(&pattern, next_character(&text))) {
            if (after_star.at == NULL) {
                return false;
            }
            next_character(&not_taken);
            pattern = after_star;
            text = not_taken;
        }
    }
}

/* As in glibc, it is also a match if the bytes match. */
static bool match(const char *pattern, size_t n, const char *text)
{
    struct reader p = {.at = pattern, .end = pattern + n}, t = {.at = text, .end = text + strlen(text)};

    if (match_all(p, t)) {
        return true;
    }
    p.is_multibyte = t.is_multibyte = true;
    return MB_CUR_MAX > 1 && match_all(p, t);
}

bool wildcard_match(const char *pattern, const char *text)
{
    return match(pattern, strlen(pattern), text);
}

/* ---- expanding ---- */

struct expansion {
    bool (*visit)(void *ctx, const char *path);
    void *ctx;
    char path[PATH_SIZE];
};

/* Appends the components before the first one with a wildcard to the *len bytes of the path. Returns the rest of the
 * pattern, or NULL if the path gets too long. */
static const char *append_literal(struct expansion *x, size_t *len, const char *pattern)
{
    const char *component = pattern;
    size_t end = *len;

    for (const char *at = pattern; end < sizeof x->path; at++) {
        if (*at == '\0') {
            *len = end;
            return at;
        }
        if (strchr("*?[", *at) != NULL) {
            return component;
        }
        at += at[0] == '\\' && at[1] != '\0';
        x->path[end++] = *at;
        if (*at == '/') {
            *len = end;
            component = at + 1;
        }
    }
    return NULL;
}

/* Visits each path that the pattern expands to after the first `len` bytes of x->path, until a visit returns true. */
// NOLINTNEXTLINE(misc-no-recursion): once for each component that has a wildcard, with one buffer for all
static bool expand(struct expansion *x, size_t len, const char *pattern)
{
    bool found = false, shows_hidden;
    DIR *dir;
    size_t n;

    pattern = append_literal(x, &len, pattern);
    if (pattern == NULL) {
        return false;
    }
    x->path[len] = '\0';
    if (*pattern == '\0') {
        return x->visit(x->ctx, x->path);
    }
    dir = opendir(len != 0 ? x->path : ".");
    if (dir == NULL) {
        return false;
    }

    /* A wildcard matches a hidden name only in the last component, or if the pattern itself begins with a dot. */
    n = strcspn(pattern, "/");
    shows_hidden = pattern[n] == '\0' || pattern[pattern[0] == '\\'] == '.';
    for (const struct dirent *d = readdir(dir); d != NULL && !found; d = readdir(dir)) {
        size_t end = len + strlen(d->d_name);

        if ((shows_hidden || d->d_name[0] != '.') && end < sizeof x->path && match(pattern, n, d->d_name)) {
            memcpy(x->path + len, d->d_name, end - len);
            found = expand(x, end, pattern + n);
        }
    }
    closedir(dir);
    return found;
}

bool wildcard_expand(const char *pattern, bool (*visit)(void *ctx, const char *path), void *ctx)
{
    struct expansion x = {.visit = visit, .ctx = ctx};

    return expand(&x, 0, pattern);
}
