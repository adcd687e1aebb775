/* See databases.h. */
#include "tools/run/databases.h"

#include <glob.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tools/common/member_path.h"
#include "vfs/util/patterns.h"
#include "vfs/util/typed.h"

#define WILDCARDS "*?[\\"
#define SUFFIX "-dust"
#define EXTRA_DEPTH 2

struct search {
    const char *list;
    bool deep;
    databases_found_fn found;
    void *ctx;
    char first_literal[REAL_PATH_SIZE];
    bool several_literals;
};

static void for_each_pattern(struct search *s, void (*visit)(struct search *s, const char *pattern))
{
    char pattern[PATH_MAX];
    size_t left = strlen(s->list);

    for (const char *at = typed_trim(s->list, &left); left > 0;) {
        size_t n = strcspn(at, ":,;\n"), step = n < left ? n + 1 : left;

        if (typed_path(at, n < left ? n : left, pattern)) {
            visit(s, pattern);
        }
        at += step;
        left -= step;
    }
}

static void count_literal(struct search *s, const char *pattern)
{
    char real[REAL_PATH_SIZE];

    if (strpbrk(pattern, WILDCARDS) != NULL) {
        return;
    }
    pattern = real_path(pattern, real);
    if (s->first_literal[0] == '\0') {
        snprintf(s->first_literal, sizeof s->first_literal, "%s", pattern);
    }
    s->several_literals = s->several_literals || strcmp(s->first_literal, pattern) != 0;
}

/* Only one database can have a fixed port, or join a cluster. If several are named, the program decides which by
 * opening it. A comma or a semicolon may be part of a file's name. */
static bool may_create(const struct search *s)
{
    const char *bind = getenv("DUST_BIND"), *port = bind != NULL ? strrchr(bind, ':') : NULL;

    if (typed_is_blank(bind)) {
        return false;
    }
    return !s->several_literals || (port != NULL && strtol(port + 1, NULL, 10) == 0 &&
                                       typed_is_blank(getenv("DUST_JOIN")) && strpbrk(s->list, ",;") == NULL);
}

/* Looks for members at the pattern, with `depth` more directories at its first '*'. */
static void find_members(const struct search *s, const char *pattern, int depth)
{
    int head = (int)strcspn(pattern, "*");
    char dirs[PATH_MAX + 32], real[REAL_PATH_SIZE];
    glob_t g = {0};

    snprintf(dirs, sizeof dirs, "%.*s%.*s%s" SUFFIX, head, pattern, 2 * depth, "*/*/*/*/", pattern + head);
    if (glob(dirs, 0, NULL, &g) == 0) {
        for (size_t i = 0; i < g.gl_pathc; i++) {
            const char *path;

            g.gl_pathv[i][strlen(g.gl_pathv[i]) - strlen(SUFFIX)] = '\0';
            path = real_path(g.gl_pathv[i], real);
            if (is_member(path) && patterns_match(s->list, path)) {
                s->found(s->ctx, path, false);
            }
        }
    }
    globfree(&g);
}

static void find(struct search *s, const char *pattern)
{
    char real[REAL_PATH_SIZE];

    if (strpbrk(pattern, WILDCARDS) == NULL) {
        s->found(s->ctx, real_path(pattern, real), may_create(s));
        return;
    }
    if (strncmp(pattern, "*/", 2) == 0) { /* the wildcard may stand for the current directory */
        find_members(s, pattern + 2, 0);
    }
    for (int depth = 0; depth <= (s->deep && strchr(pattern, '*') != NULL ? EXTRA_DEPTH : 0); depth++) {
        find_members(s, pattern, depth);
    }
}

void databases_find(const char *list, bool deep, databases_found_fn found, void *ctx)
{
    struct search s = {.list = list, .deep = deep, .found = found, .ctx = ctx};

    for_each_pattern(&s, count_literal);
    for_each_pattern(&s, find);
}

bool databases_single(const char *list, char *path)
{
    struct search s = {.list = list};

    if (list != NULL && strpbrk(list, "*?[") == NULL) {
        for_each_pattern(&s, count_literal);
    }
    snprintf(path, REAL_PATH_SIZE, "%s", s.first_literal);
    return s.first_literal[0] != '\0' && !s.several_literals;
}

/* `ctx` counts the databases that are not members, and those that are. */
static void count(void *ctx, const char *path, bool may_be_created)
{
    (void)may_be_created;
    ((unsigned *)ctx)[is_member(path)]++;
}

bool databases_are_members(const char *list)
{
    unsigned counts[2] = {0, 0};

    databases_find(list, false, count, counts);
    return counts[false] == 0 && counts[true] > 0;
}
