/* See databases.h. */
#include "tools/run/databases.h"

#include <glob.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/identity/label.h"
#include "tools/common/first_database.h"
#include "tools/common/member_path.h"
#include "tools/run/shared_member.h"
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
    bool wants_files;          /* instead of members */
    char last[REAL_PATH_SIZE]; /* the member that was found last */
    bool matches_anywhere;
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

bool databases_share_address(void)
{
    const char *bind = getenv("DUST_BIND"), *port = bind != NULL ? strrchr(bind, ':') : NULL;

    return !typed_is_blank(bind) &&
           (port == NULL || strtol(port + 1, NULL, 10) != 0 || !typed_is_blank(getenv("DUST_JOIN")));
}

/* Files that share a member are created by the program. A comma or a semicolon may be part of a file's name. */
static bool may_create(const struct search *s, const char *path)
{
    if (typed_is_blank(getenv("DUST_BIND"))) {
        return false;
    }
    if (shared_member_has_several()) {
        return strcmp(path, shared_member()) == 0;
    }
    return !s->several_literals || (!databases_share_address() && strpbrk(s->list, ",;") == NULL);
}

/* An added database stands for its member, which is reported once for a run of them. */
static void report(struct search *s, const char *path, bool may_be_created)
{
    char first[REAL_PATH_SIZE];

    if (s->wants_files || !label_exists(path)) {
        s->found(s->ctx, path, may_be_created);
    } else if (strcmp(first_database(path, first), s->last) != 0) {
        memcpy(s->last, first, sizeof first);
        s->found(s->ctx, first, false);
    }
}

/* Looks for members or files at the pattern, with `depth` more directories at its first '*'. */
static void find_matches(struct search *s, const char *pattern, int depth)
{
    const char *suffix = s->wants_files ? "" : SUFFIX;
    int head = (int)strcspn(pattern, "*");
    char dirs[PATH_MAX + 32], real[REAL_PATH_SIZE];
    glob_t g = {0};

    snprintf(dirs, sizeof dirs, "%.*s%.*s%s%s", head, pattern, 2 * depth, "*/*/*/*/", pattern + head, suffix);
    if (glob(dirs, 0, NULL, &g) == 0) {
        for (size_t i = 0; i < g.gl_pathc; i++) {
            const char *path;

            g.gl_pathv[i][strlen(g.gl_pathv[i]) - strlen(suffix)] = '\0';
            path = real_path(g.gl_pathv[i], real);
            if (is_member(path) != s->wants_files && patterns_match(s->list, path)) {
                report(s, path, false);
            }
        }
    }
    globfree(&g);
}

static void find(struct search *s, const char *pattern)
{
    char real[REAL_PATH_SIZE];

    if (strpbrk(pattern, WILDCARDS) == NULL) {
        pattern = real_path(pattern, real);
        report(s, pattern, may_create(s, pattern));
        return;
    }
    if (strncmp(pattern, "*/", 2) == 0) { /* the wildcard may stand for the current directory */
        find_matches(s, pattern + 2, 0);
    }
    for (int depth = 0; depth <= (s->deep && strchr(pattern, '*') != NULL ? EXTRA_DEPTH : 0); depth++) {
        find_matches(s, pattern, depth);
    }
}

void databases_find(const char *list, bool deep, databases_found_fn found, void *ctx)
{
    struct search s = {.list = list, .deep = deep, .found = found, .ctx = ctx};

    if (shared_member_has_several()) { /* a wildcard may match it, but finds it only once it exists */
        report(&s, real_path(shared_member(), s.last), may_create(&s, shared_member()));
    }
    for_each_pattern(&s, count_literal);
    for_each_pattern(&s, find);
}

void databases_find_files(const char *list, databases_found_fn found, void *ctx)
{
    struct search s = {.list = list, .deep = true, .found = found, .ctx = ctx, .wants_files = true};

    for_each_pattern(&s, find);
}

static bool note_stem(void *inside, const char *stem, bool is_file)
{
    snprintf(inside, PATH_MAX + 8, "%s%s", stem, is_file ? "" : stem[1] != '\0' ? "/x" : "x");
    return true;
}

static void note_wildcard(struct search *s, const char *pattern)
{
    s->matches_anywhere = s->matches_anywhere || pattern[0] == '*';
}

bool databases_root(const char *list, char root[PATH_MAX])
{
    struct search s = {.list = list};
    char inside[PATH_MAX + 8];

    for_each_pattern(&s, note_wildcard);
    if ((s.matches_anywhere || !patterns_visit_stems(list, note_stem, inside)) && real_path("x", inside) != inside) {
        snprintf(inside, sizeof inside, "/x");
    }
    patterns_root(list, inside, root);
    return !s.matches_anywhere;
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
    return counts[true] > 0 && (counts[false] == 0 || shared_member_has_several());
}
