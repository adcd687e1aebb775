#include "raft/identity/matches.h"

#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "raft/identity/database_name.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/path_kind.h"
#include "vfs/paths/patterns.h"
#include "vfs/util/off_stack.h"
#include "vfs/util/wildcard.h"

#define NEAR_DEPTH 4U
#define NAMES_MAX 50000U

struct search {
    const char *patterns;
    enum reach reach;
    bool wants_members;
    unsigned names; /* that the walks have looked at */
    match_fn visit;
    void *ctx;
    char walked[PATH_SIZE]; /* the directory of the last walk, with a slash at its end */
    char database[PATH_SIZE];
    char pattern[PATH_SIZE + 8], expanded[PATH_SIZE];
};

static bool has_suffix(const char *path)
{
    size_t n = strlen(path);

    return n > strlen(DATA_SUFFIX) && strcmp(path + n - strlen(DATA_SUFFIX), DATA_SUFFIX) == 0;
}

static bool visit_if_matching(struct search *s, const char *path)
{
    return patterns_match(s->patterns, path) && s->visit(s->ctx, path);
}

static bool visit_data_directory(struct search *s, const char *dir)
{
    if (!path_has_state(dir, strlen(dir) - strlen(DATA_SUFFIX))) {
        return false; /* it only has the suffix of one */
    }
    return snprintf(s->database, PATH_SIZE, "%.*s", (int)(strlen(dir) - strlen(DATA_SUFFIX)), dir) < PATH_SIZE &&
           visit_if_matching(s, s->database);
}

/* ---- walking ---- */

/* Handles one entry of a directory walk: passes a matching file or member to the visitor, and decides whether to enter
 * a directory. */
static enum tree_step visit_entry(void *ctx, const char *path, enum tree_kind kind)
{
    struct search *s = ctx;
    const char *name = patterns_file_name(path);

    s->names++;
    if (s->reach == REACH_PATTERNS && s->names > NAMES_MAX) {
        return TREE_STOP;
    }
    if (kind == TREE_FILE && !s->wants_members && patterns_match_name(s->patterns, name)) {
        return visit_if_matching(s, path) ? TREE_STOP : TREE_NEXT;
    }
    if (kind != TREE_DIRECTORY || strcmp(path, "/proc") == 0 || strcmp(path, "/sys") == 0) {
        return TREE_NEXT;
    }

    /* A data directory shows a member, and is never entered. */
    if (has_suffix(name) && s->wants_members && visit_data_directory(s, path)) {
        return TREE_STOP;
    }
    if (has_suffix(name) && (name[0] == '.' || path_is_in_state(path))) {
        return TREE_NEXT;
    }
    return s->wants_members && name[0] == '.' ? TREE_NEXT : TREE_ENTER;
}

static bool was_walked(const struct search *s, const char *path)
{
    size_t n = strlen(s->walked);

    return n != 0 && strncmp(path, s->walked, n - 1) == 0 && (path[n - 1] == '/' || path[n - 1] == '\0');
}

/* Walks the directory that a pattern begins with, unless the last walk has covered it. */
static bool walk_stem(void *ctx, const char *stem, bool is_file)
{
    struct search *s = ctx;

    if (is_file || was_walked(s, stem)) {
        return false;
    }
    snprintf(s->walked, PATH_SIZE, "%s/", stem[1] != '\0' ? stem : "");
    return tree_walk(stem, s->wants_members ? DATABASE_DEPTH_MAX : 2 * DATABASE_DEPTH_MAX, visit_entry, s);
}

/* Walks as many directories as the reach allows. Returns true if the search was stopped. */
static bool walk(struct search *s)
{
    if (s->reach == REACH_EXPANSION) {
        return false;
    }
    if (patterns_visit_stems(s->patterns, walk_stem, s)) {
        return true;
    }
    if (s->reach == REACH_PATTERNS || !patterns_match_anywhere(s->patterns) || !path_resolve(".", s->expanded)) {
        return false;
    }
    return s->reach == REACH_NEAR ? tree_walk(s->expanded, NEAR_DEPTH, visit_entry, s)
                                  : walk_stem(s, s->expanded, false);
}

/* ---- expanding ---- */

static bool visit_expansion(void *ctx, const char *path)
{
    struct search *s = ctx;
    struct stat st;

    if (!path_resolve(path, s->expanded) || stat(s->expanded, &st) != 0) {
        return false;
    }
    if (s->wants_members) {
        return S_ISDIR(st.st_mode) && has_suffix(s->expanded) && visit_data_directory(s, s->expanded);
    }
    return S_ISREG(st.st_mode) && !was_walked(s, s->expanded) && visit_if_matching(s, s->expanded);
}

/* Visits what one pattern expands to, as in a shell. For members, it expands to their data directories. */
static bool expand(void *ctx, const char *pattern)
{
    struct search *s = ctx;

    if (pattern[0] == '*' && s->reach == REACH_PATTERNS) {
        return false;
    }
    if (strpbrk(pattern, "*?[\\") == NULL && path_resolve(pattern, s->expanded)) { /* it may be a link to the file */
        pattern = s->expanded;
    }
    snprintf(s->pattern, sizeof s->pattern, "%s%s", pattern, s->wants_members ? DATA_SUFFIX : "");
    if (strncmp(s->pattern, "*/", 2) == 0 && wildcard_expand(s->pattern + 2, visit_expansion, s)) {
        return true; /* the wildcard may stand for the current directory */
    }
    return wildcard_expand(s->pattern, visit_expansion, s);
}

static void begin(struct search *s, const char *patterns, enum reach reach, match_fn visit, void *ctx)
{
    s->patterns = patterns;
    s->reach = reach;
    s->visit = visit;
    s->ctx = ctx;
}

bool matches_visit_members(const char *patterns, enum reach reach, match_fn visit, void *ctx)
{
    OFF_STACK(struct search, s, 1);

    begin(s, patterns, reach, visit, ctx);
    s->wants_members = true;
    return patterns_visit(patterns, expand, s) || walk(s);
}

bool matches_visit_members_in(const char *patterns, const char *dir, match_fn visit, void *ctx)
{
    OFF_STACK(struct search, s, 1);

    begin(s, patterns, REACH_PATTERNS, visit, ctx);
    s->wants_members = true;
    return tree_walk(dir, 1, visit_entry, s);
}

bool matches_visit_files(const char *patterns, enum reach reach, match_fn visit, void *ctx)
{
    OFF_STACK(struct search, s, 1);

    begin(s, patterns, reach, visit, ctx);
    return walk(s) || patterns_visit(patterns, expand, s);
}
