#include "ext/member/environment.h"

#include <sqlite3ext.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ext/member/leftover.h"
#include "ext/member/misspelled.h"
#include "ext/member/option_table.h"
#include "ext/util/sqlite_api.h"
#include "raft/identity/key.h"
#include "raft/identity/label.h"
#include "raft/identity/member.h"
#include "raft/util/address_input.h"
#include "vfs/util/off_stack.h"
#include "vfs/util/path.h"
#include "vfs/util/patterns.h"
#include "vfs/util/typed.h"
#include "vfs/util/wildcard.h"

#define SUFFIX "-dust"

static const char *variable(const char *name)
{
    const char *value = getenv(name);

    return typed_is_blank(value) ? NULL : value;
}

/* A program may open a database for each request, so each kind of warning is logged once in a process. */
static void warn_once(struct sqlite_lib *lib, atomic_bool *done, const char *path, const char *why)
{
    if (!atomic_exchange(done, true)) {
        sqlite_api_logf(lib, SQLITE_WARNING, "not replicated, because %s: %s", why, path);
    }
}

static void warn_of_misspelled_variables(struct sqlite_lib *lib)
{
    static atomic_bool done;
    struct err e;

    if (atomic_exchange(&done, true)) {
        return;
    }
    for (char **entry = environ; entry != NULL && *entry != NULL; entry++) {
        if (misspelled_variable(*entry, &e)) {
            sqlite_api_logf(lib, SQLITE_WARNING, "%s", e.text);
        }
    }
}

/* Warns that the variables of SCOPE_MEMBER, if there are any, do not apply to this database. */
static void warn_unused(struct sqlite_lib *lib, atomic_bool *done, const char *path, const char *why)
{
    char name[OPTION_NAME_MAX];
    struct err names = {0};

    for (const struct member_option *opt = option_table; opt < option_table + option_count; opt++) {
        if (opt->scope == SCOPE_MEMBER && option_variable(opt) != NULL) {
            err_add(&names, "%s%s", names.text[0] != '\0' ? ", " : "", option_spelling(opt, FORM_VARIABLE, name));
        }
    }
    if (names.text[0] != '\0' && !atomic_exchange(done, true)) {
        sqlite_api_logf(lib, SQLITE_WARNING, "%s: no effect, because %s: %s", names.text, why, path);
    }
}

/* Sets the options of SCOPE_MEMBER that the URI has not set. */
static int read_variables(const char *list, struct start_options *o, struct err *e)
{
    const char *uri_join = o->join;
    int rv = DUST_OK;

    for (size_t i = 0; i < option_count && rv == DUST_OK; i++) {
        const char *text = option_table[i].scope == SCOPE_MEMBER ? option_variable(&option_table[i]) : NULL;

        if (text != NULL && o->source[i] == SOURCE_DEFAULT) {
            rv = option_parse(&option_table[i], FORM_VARIABLE, text, o, e);
        }
    }
    if (o->join != uri_join && !patterns_have_one_name(list)) {
        o->patterns = list;
    }
    return rv;
}

/* The variables describe one member. If they can apply to several files, one with an address of its own is another. */
static bool has_own_address(struct sqlite_lib *lib, const char *list, const char *path, const struct start_options *o)
{
    static atomic_bool done;

    if (!options_in_uri(o, "bind") || variable("DUST_BIND") == NULL || patterns_have_one_name(list)) {
        return false;
    }
    warn_unused(lib, &done, path, "DUST_DB can match several files, and this one has its own `bind`");
    return true;
}

static int read_for_new_member(struct sqlite_lib *lib, const char *path, struct start_options *o, struct err *e)
{
    static atomic_bool no_pattern, unused, elsewhere, no_bind;
    const char *list = variable("DUST_DB"), *bind = variable("DUST_BIND"), *join = variable("DUST_JOIN");
    int rv;

    if (list == NULL) {
        if (o->bind != NULL) {
            warn_unused(lib, &unused, path, "DUST_DB is not set");
        } else if (bind != NULL || join != NULL) {
            warn_once(lib, &no_pattern, path, "DUST_BIND and DUST_JOIN have no effect without DUST_DB");
        }
        return DUST_OK;
    }
    if (!patterns_match(list, path)) {
        if (o->bind == NULL && patterns_match_name(list, patterns_file_name(path))) {
            warn_once(lib, &elsewhere, path, "DUST_DB matches the file's name but not its directory");
        }
        return DUST_OK;
    }
    if (o->bind == NULL && bind == NULL && join != NULL) {
        return err_set(e, DUST_MISUSE,
            "%s matches DUST_DB and DUST_JOIN is set, but DUST_BIND is not: set it to this member's own address, as "
            "host:port",
            path);
    }
    if (o->bind == NULL && bind == NULL) {
        warn_once(lib, &no_bind, path, "DUST_DB has no effect without DUST_BIND");
        return DUST_OK;
    }
    if (has_own_address(lib, list, path, o)) {
        return DUST_OK;
    }
    rv = read_variables(list, o, e);
    if (rv == DUST_OK && o->join == NULL && getenv("DUST_JOIN") != NULL) {
        sqlite_api_logf(lib, SQLITE_WARNING, "DUST_JOIN is empty, so a new cluster is started for %s", path);
    }
    return rv;
}

int environment_read(struct sqlite_lib *lib, const char *path, struct start_options *o, struct err *e)
{
    int rv;

    warn_of_misspelled_variables(lib);
    rv = read_for_new_member(lib, path, o, e);
    if (rv == DUST_OK && o->join != NULL && o->bind == NULL) {
        return err_set(e, DUST_MISUSE, "join requires bind: set bind to this member's own address, as host:port");
    }
    return rv;
}

bool environment_makes_member(const char *path)
{
    const char *list = variable("DUST_DB");

    return list != NULL && variable("DUST_BIND") != NULL && patterns_match(list, path);
}

struct other_search {
    const char *list, *name;
    char *other;
};

static bool is_other(void *ctx, const char *dir)
{
    const struct other_search *s = ctx;
    size_t n = path_resolve(dir, s->other) ? strlen(s->other) : 0;

    if (n <= strlen(SUFFIX) || strcmp(s->other + n - strlen(SUFFIX), SUFFIX) != 0) {
        return false;
    }
    s->other[n - strlen(SUFFIX)] = '\0';
    return strcmp(patterns_file_name(s->other), s->name) != 0 && patterns_match(s->list, s->other) &&
           !label_exists(s->other) && !leftover_is(s->other);
}

/* Looks among the data directories that `dirs` expands to for a member that matches the list and has another name. */
static bool find_other(const char *dirs, const char *list, const char *name, char other[PATH_SIZE])
{
    return wildcard_expand(dirs, is_other, &(struct other_search){.list = list, .name = name, .other = other});
}

static bool find_other_beside(const char *path, const char *list, char other[PATH_SIZE])
{
    const char *name = patterns_file_name(path);
    OFF_STACK(char, dirs, 2 * PATH_SIZE + 8);
    size_t n = 0;

    for (const char *p = path; p < name && n < 2 * PATH_SIZE - 2; p++) {
        if (strchr("*?[\\", *p) != NULL) {
            dirs[n++] = '\\';
        }
        dirs[n++] = *p;
    }
    snprintf(dirs + n, 2 * PATH_SIZE + 8 - n, "*" SUFFIX);
    return find_other(dirs, list, name, other);
}

static bool find_other_by_patterns(const char *path, const char *list, char other[PATH_SIZE])
{
    OFF_STACK(char, pattern, PATH_SIZE);
    OFF_STACK(char, dirs, PATH_SIZE + 8);
    size_t n = strlen(list);

    for (const char *at = typed_trim(list, &n); n > 0;) {
        size_t one = strcspn(at, ":,;\n"), step = one < n ? one + 1 : n;

        if (typed_path(at, one < n ? one : n, pattern)) {
            snprintf(dirs, PATH_SIZE + 8, "%s" SUFFIX, pattern);
            if (find_other(dirs, list, patterns_file_name(path), other)) {
                return true;
            }
        }
        at += step;
        n -= step;
    }
    return false;
}

/* Is DUST_BIND meant for another member that matches the list too? Then it must not move this one. */
static bool describes_another(const char *list, const char *path, const struct member *self)
{
    const char *bind = variable("DUST_BIND");
    OFF_STACK(char, other, PATH_SIZE);
    struct address a;

    if (bind != NULL && address_read(bind, &a, NULL) == DUST_OK && strcmp(a.text, self->bind) == 0) {
        return false;
    }
    return !patterns_have_one_name(list) &&
           (find_other_beside(path, list, other) || find_other_by_patterns(path, list, other));
}

/* A variable that was forgotten after a change of keys must not cut the member off. So DUST_KEYFILE replaces the keys
 * only as one round of a rotation, which always leaves one of them in place. */
static bool continues_keys(const char *keyfile, const char *dir, struct err *why)
{
    struct keys given, own;

    if (keys_read(keyfile, &given, why) != DUST_OK) {
        return false;
    }
    if (keys_load(dir, &own, NULL) != DUST_OK || own.n == 0) {
        return true;
    }
    for (unsigned i = 0; i < given.n * own.n; i++) {
        if (memcmp(given.key[i / own.n].secret, own.key[i % own.n].secret, KEY_BYTES) == 0) {
            return true;
        }
    }
    err_set(why, DUST_REFUSED, "it has none of the member's keys. To replace them all, use `dust serve --keyfile`");
    return false;
}

int environment_read_for_member(
    struct sqlite_lib *lib, const char *path, const char *asked, struct start_options *o, struct err *e)
{
    static atomic_bool no_pattern, several;
    const char *list = variable("DUST_DB"), *uri_keyfile = o->keyfile;
    OFF_STACK(char, dir, PATH_SIZE + 8);
    OFF_STACK(struct member, self, 1);
    struct err why;
    bool complete;
    int rv;

    warn_of_misspelled_variables(lib);
    o->keep_variables = list == NULL || patterns_match(list, path) || patterns_match(list, asked);
    if (list == NULL) {
        warn_unused(lib, &no_pattern, path, "DUST_DB is not set");
    }
    if (list == NULL || !o->keep_variables || has_own_address(lib, list, path, o)) {
        return DUST_OK;
    }
    snprintf(dir, PATH_SIZE + 8, "%s" SUFFIX, path);
    complete = member_load(dir, self, NULL) == DUST_OK;
    if (complete && describes_another(list, path, self)) {
        warn_unused(lib, &several, path, "DUST_DB matches several members. Set it to one file");
        return DUST_OK;
    }
    rv = read_variables(list, o, e);
    if (rv == DUST_OK && complete && o->keyfile != uri_keyfile && !continues_keys(o->keyfile, dir, &why)) {
        sqlite_api_logf(lib, SQLITE_WARNING, "DUST_KEYFILE has no effect: %s", why.text);
        o->keyfile = NULL;
        o->source[option_named("keyfile") - option_table] = SOURCE_DEFAULT;
    }
    return rv;
}

int environment_check_join(const char *path, const struct start_options *o, struct err *e)
{
    OFF_STACK(char, other, PATH_SIZE);

    if (o->patterns == NULL) {
        return DUST_OK;
    }
    if (!find_other_beside(path, o->patterns, other) && !find_other_by_patterns(path, o->patterns, other)) {
        return DUST_OK;
    }
    return err_set(e, DUST_REFUSED,
        "%s will not join the cluster: DUST_DB also matches the member %s, which is a cluster of its own. Run `dust "
        "leave` on that, or set DUST_DB so that it does not match",
        path, other);
}
