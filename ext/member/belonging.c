#include "ext/member/belonging.h"

#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ext/member/leftover.h"
#include "ext/member/registry.h"
#include "raft/identity/label.h"
#include "raft/identity/member.h"
#include "raft/identity/root.h"
#include "raft/util/address_input.h"
#include "vfs/util/off_stack.h"
#include "vfs/util/path.h"
#include "vfs/util/patterns.h"
#include "vfs/util/typed.h"

#define SUFFIX "-dust"
#define VISITS_MAX 50000U /* names that one search looks at */

static const char *variable(const char *name)
{
    const char *value = getenv(name);

    return typed_is_blank(value) ? NULL : value;
}

static bool set_first(char first[FIRST_PATH_SIZE], const char *dir, size_t dir_len, const char *name)
{
    memset(first, 0, FIRST_PATH_SIZE);
    if (snprintf(first, PATH_SIZE, "%.*s/%s", (int)dir_len, dir, name) >= PATH_SIZE) {
        first[0] = '\0';
    }
    return first[0] != '\0';
}

static size_t directory_length(const char *path)
{
    return (size_t)(patterns_file_name(path) - path) - 1;
}

/* ---- the label ---- */

static int by_label(const char *path, char first[FIRST_PATH_SIZE], struct err *e)
{
    char dir[PATH_SIZE + 8];
    size_t len = strlen(path), n;
    struct label label;
    int rv;

    snprintf(dir, sizeof dir, "%s" SUFFIX, path);
    rv = label_load(dir, &label, e);
    if (rv != DUST_OK) {
        return rv;
    }
    n = strlen(label.name);
    if (len <= n || strcmp(path + len - n, label.name) != 0 || path[len - n - 1] != '/') {
        return err_set(e, DUST_MOVED,
            "%s has the data directory of the database %s. Move both back, or delete %s to use the file as a new "
            "database",
            path, label.name, dir);
    }
    return set_first(first, path, len - n - 1, label.first) ? DUST_OK : err_set(e, DUST_MISUSE, "the path is too long");
}

/* ---- what is declared ---- */

/* A link stands for the file that it leads to. */
static void follow_link(char first[FIRST_PATH_SIZE])
{
    char real[PATH_SIZE];

    if (path_resolve(first, real)) {
        set_first(first, real, directory_length(real), patterns_file_name(real));
    }
}

static int by_option(const char *member, char first[FIRST_PATH_SIZE], struct err *e)
{
    const char *name = patterns_file_name(member);
    char dir[PATH_SIZE + 2], real[PATH_SIZE];
    struct stat st;
    bool is_directory = stat(member, &st) == 0 && S_ISDIR(st.st_mode);

    snprintf(dir, sizeof dir, "%.*s%s", (int)(is_directory ? strlen(member) : (size_t)(name - member)), member,
        is_directory ? "" : ".");
    if (!path_resolve(dir, real) || (!is_directory && name[0] == '\0') ||
        !set_first(first, real, real[1] != '\0' ? strlen(real) : 0, is_directory ? DIRECTORY_MEMBER : name)) {
        return err_set(e, DUST_MISUSE, "member=%s: expected the member's first database, or its directory", member);
    }
    follow_link(first);
    return DUST_OK;
}

static bool by_directory(const char *path, char first[FIRST_PATH_SIZE])
{
    size_t end = strlen(path);

    while (end > 0) { /* a file that is too deep is refused, and does not silently stay plain */
        while (end > 0 && path[--end] != '/') {
        }
        if (set_first(first, path, end, DIRECTORY_MEMBER) && root_owner_is_trusted(first)) {
            follow_link(first);
            if (registry_is_member_path(first)) {
                return true;
            }
        }
    }
    first[0] = '\0';
    return false;
}

static const char *declared_member(const char *path, const char *uri_member, bool *is_excluded)
{
    const char *list = variable("DUST_DB");

    *is_excluded = list != NULL && !patterns_match(list, path);
    return uri_member != NULL ? uri_member : list != NULL && !*is_excluded ? variable("DUST_MEMBER") : NULL;
}

bool belonging_is_declared(const char *path, const char *uri_member)
{
    char first[FIRST_PATH_SIZE];
    bool is_excluded;

    return declared_member(path, uri_member, &is_excluded) != NULL || (!is_excluded && by_directory(path, first));
}

/* ---- the patterns ---- */

struct search {
    const char *path, *list;
    char *first;
    unsigned visits;
    bool is_pending;
};

static bool shares_variables(const struct search *s, const char *first, const struct member *self)
{
    const char *bind = variable("DUST_BIND");
    struct address a;

    if (bind != NULL && address_read(bind, &a, NULL) == DUST_OK && strcmp(a.text, self->bind) == 0) {
        return true;
    }
    if (patterns_have_one_name(s->list)) { /* members in neighbouring directories may be meant */
        return bind == NULL && root_is_fixed(first);
    }
    return root_is_fixed(first) || (variable("DUST_JOIN") != NULL && !member_is_alone(self));
}

/* `other` has a data directory. */
static bool consider(struct search *s, const char *other)
{
    OFF_STACK(char, dir, FIRST_PATH_SIZE + 8);
    OFF_STACK(struct member, self, 1);

    if (strcmp(other, s->path) == 0 || !patterns_match(s->list, other)) {
        return false;
    }
    if (!label_exists(other) || by_label(other, s->first, NULL) != DUST_OK) {
        set_first(s->first, other, directory_length(other), patterns_file_name(other));
    }
    if (leftover_is(s->first)) {
        s->is_pending = s->is_pending || registry_is_claimed(s->first);
        return false;
    }
    snprintf(dir, FIRST_PATH_SIZE + 8, "%s" SUFFIX, s->first);
    return member_load(dir, self, NULL) == DUST_OK && shares_variables(s, s->first, self);
}

/* The directory is the first `dir_len` bytes of `path`. The rest is overwritten, so all levels share one buffer. */
// NOLINTNEXTLINE(misc-no-recursion): at most DATABASE_DEPTH_MAX deep
static bool search_below(struct search *s, char path[PATH_SIZE], size_t dir_len, unsigned depth)
{
    const struct dirent *d;
    bool found = false;
    DIR *stream;

    snprintf(path + dir_len, PATH_SIZE - dir_len, "/");
    stream = opendir(path);
    while (stream != NULL && !found && ++s->visits < VISITS_MAX && (d = readdir(stream)) != NULL) {
        size_t len = dir_len + (size_t)snprintf(path + dir_len, PATH_SIZE - dir_len, "/%s", d->d_name);

        if (len >= PATH_SIZE || (d->d_type != DT_DIR && d->d_type != DT_UNKNOWN)) {
            continue;
        }
        if (strlen(d->d_name) > strlen(SUFFIX) && strcmp(path + len - strlen(SUFFIX), SUFFIX) == 0) {
            path[len - strlen(SUFFIX)] = '\0';
            found = consider(s, path);
        } else if (depth > 1 && d->d_name[0] != '.') {
            found = search_below(s, path, len, depth - 1);
        }
    }
    if (stream != NULL) {
        closedir(stream);
    }
    return found;
}

static bool search_directory(struct search *s, const char *dir, size_t dir_len, unsigned depth)
{
    OFF_STACK(char, path, PATH_SIZE);

    return snprintf(path, PATH_SIZE, "%.*s/", (int)dir_len, dir) < PATH_SIZE && search_below(s, path, dir_len, depth);
}

static bool search_stem(void *ctx, const char *stem, bool is_file)
{
    return is_file ? registry_is_member_path(stem) && consider(ctx, stem)
                   : search_directory(ctx, stem, stem[1] != '\0' ? strlen(stem) : 0, DATABASE_DEPTH_MAX);
}

static int by_patterns(const char *path, const char *list, char first[FIRST_PATH_SIZE], struct err *e)
{
    struct search s = {.path = path, .list = list, .first = first};
    bool found = search_directory(&s, path, directory_length(path), 1) || patterns_visit_stems(list, search_stem, &s);
    size_t end = directory_length(path);

    for (struct hosted *h = registry_next(NULL); !found && h != NULL; h = registry_next(h)) {
        found = consider(&s, h->db->path);
    }
    for (unsigned depth = 1; !found && strchr(list, '*') != NULL && depth < DATABASE_DEPTH_MAX && end > 0; depth++) {
        while (end > 0 && path[--end] != '/') {
        }
        found = search_directory(&s, path, end, 1);
    }
    first[0] = (char)(found ? first[0] : '\0');
    return found || !s.is_pending || patterns_have_one_name(list)
               ? DUST_OK
               : err_set(e, DUST_BUSY, "another process is starting the member that %s belongs to; try again", path);
}

int belonging_find(const char *path, const struct start_options *o, char first[FIRST_PATH_SIZE], struct err *e)
{
    bool is_excluded;
    const char *member = declared_member(path, options_in_uri(o, "member") ? o->member : NULL, &is_excluded);
    int rv = DUST_OK;

    first[0] = '\0';
    if (label_exists(path) && (rv = by_label(path, first, e)) != DUST_CORRUPT && rv != DUST_NOTFOUND) {
        return rv;
    }
    if (member != NULL && (options_in_uri(o, "member") || !options_in_uri(o, "bind"))) {
        rv = by_option(member, first, e);
    } else if (options_in_uri(o, "bind") || is_excluded || strcmp(patterns_file_name(path), DIRECTORY_MEMBER) == 0) {
        return rv == DUST_CORRUPT ? rv : DUST_OK;
    } else if (by_directory(path, first)) {
        rv = DUST_OK;
    } else if (variable("DUST_DB") != NULL) {
        rv = by_patterns(path, variable("DUST_DB"), first, e);
    }
    if (strcmp(first, path) == 0) {
        first[0] = '\0';
    }
    return rv == DUST_NOTFOUND ? DUST_OK : rv;
}

bool belonging_root(const char *path, char out[PATH_SIZE])
{
    const char *list = variable("DUST_DB");

    if (list == NULL || !patterns_match(list, path)) {
        return false;
    }
    patterns_root(list, path, out);
    return true;
}
