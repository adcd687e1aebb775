#include "ext/member/environment.h"

#include <glob.h>
#include <sqlite3ext.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "vfs/util/patterns.h"
#include "vfs/util/typed.h"

#define SUFFIX "-dust"

static char joined[PATH_MAX]; /* the file that this process has joined with by a pattern; under the registry's lock */

static const char *variable(const char *name)
{
    const char *value = getenv(name);

    return typed_is_blank(value) ? NULL : value;
}

/* A program may open a database for each request, so each kind of warning is logged once in a process. */
static void warn_once(struct sqlite_lib *lib, atomic_bool *done, const char *path, const char *why)
{
    if (!atomic_exchange(done, true)) {
        lib->api->log(SQLITE_WARNING, "dust: not replicated, because %s: %s", why, path);
    }
}

int environment_read(struct sqlite_lib *lib, const char *path, struct start_options *o, struct err *e)
{
    static atomic_bool no_pattern, elsewhere, no_bind;
    const char *list = variable("DUST_DB"), *bind = getenv("DUST_BIND"), *join = variable("DUST_JOIN");

    if (list == NULL) {
        if (!typed_is_blank(bind) || join != NULL) {
            warn_once(lib, &no_pattern, path, "DUST_BIND and DUST_JOIN have no effect without DUST_DB");
        }
        return DUST_OK;
    }
    if (!patterns_match(list, path)) {
        if (patterns_match_name(list, patterns_file_name(path))) {
            warn_once(lib, &elsewhere, path, "DUST_DB matches the file's name but not its directory");
        }
        return DUST_OK;
    }
    if (bind == NULL && join != NULL) {
        return err_set(e, DUST_MISUSE,
            "%s matches DUST_DB and DUST_JOIN is set, but DUST_BIND is not: set it to this member's own address, as "
            "host:port",
            path);
    }
    if (bind == NULL) {
        warn_once(lib, &no_bind, path, "DUST_DB has no effect without DUST_BIND");
        return DUST_OK;
    }
    if (join == NULL && getenv("DUST_JOIN") != NULL) {
        lib->api->log(SQLITE_WARNING, "dust: DUST_JOIN is empty, so a new cluster is started for %s", path);
    }
    o->bind = bind;
    o->join = join;
    o->keyfile = variable("DUST_KEYFILE");
    o->patterns = join != NULL && !patterns_have_one_name(list) ? list : NULL;
    return DUST_OK;
}

/* Looks among the data directories that `dirs` expands to for a member that matches the list and has another name. */
static bool find_other(const char *dirs, const char *list, const char *name, char other[PATH_MAX])
{
    bool found = false;
    glob_t g = {0};

    if (glob(dirs, GLOB_PERIOD, NULL, &g) == 0) {
        for (size_t i = 0; i < g.gl_pathc && !found; i++) {
            size_t n = realpath(g.gl_pathv[i], other) != NULL ? strlen(other) : 0;

            if (n > strlen(SUFFIX) && strcmp(other + n - strlen(SUFFIX), SUFFIX) == 0) {
                other[n - strlen(SUFFIX)] = '\0';
                found = strcmp(patterns_file_name(other), name) != 0 && patterns_match(list, other);
            }
        }
    }
    globfree(&g);
    return found;
}

static bool find_other_beside(const char *path, const char *list, char other[PATH_MAX])
{
    const char *name = patterns_file_name(path);
    char dirs[2 * PATH_MAX + 8];
    size_t n = 0;

    for (const char *p = path; p < name && n < sizeof dirs - 10; p++) {
        if (strchr("*?[\\", *p) != NULL) {
            dirs[n++] = '\\';
        }
        dirs[n++] = *p;
    }
    snprintf(dirs + n, sizeof dirs - n, "*" SUFFIX);
    return find_other(dirs, list, name, other);
}

static bool find_other_by_patterns(const char *path, const char *list, char other[PATH_MAX])
{
    char pattern[PATH_MAX], dirs[PATH_MAX + 8];
    size_t n = strlen(list);

    for (const char *at = typed_trim(list, &n); n > 0;) {
        size_t one = strcspn(at, ":,;\n"), step = one < n ? one + 1 : n;

        if (typed_path(at, one < n ? one : n, pattern)) {
            snprintf(dirs, sizeof dirs, "%s" SUFFIX, pattern);
            if (find_other(dirs, list, patterns_file_name(path), other)) {
                return true;
            }
        }
        at += step;
        n -= step;
    }
    return false;
}

int environment_check_join(const char *path, const struct start_options *o, struct err *e)
{
    char other[PATH_MAX];

    if (o->patterns == NULL) {
        return DUST_OK;
    }
    if (joined[0] != '\0' && strcmp(patterns_file_name(joined), patterns_file_name(path)) != 0) {
        memcpy(other, joined, sizeof other);
    } else if (!find_other_beside(path, o->patterns, other) && !find_other_by_patterns(path, o->patterns, other)) {
        return DUST_OK;
    }
    return err_set(e, DUST_REFUSED,
        "%s will not join the cluster: DUST_DB also matches the member %s, and two files that join one cluster become "
        "the same database. Set DUST_DB to the one file that is to be replicated",
        path, other);
}

void environment_joined(const char *path, const struct start_options *o)
{
    if (o->patterns != NULL) {
        snprintf(joined, sizeof joined, "%s", path);
    }
}
