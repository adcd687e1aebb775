#include "ext/member/environment.h"

#include <sqlite3ext.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ext/member/leftover.h"
#include "ext/member/misspelled.h"
#include "ext/member/opener.h"
#include "ext/member/option_table.h"
#include "ext/member/registry.h"
#include "ext/member/stayed_plain.h"
#include "ext/util/sqlite_api.h"
#include "raft/identity/database_name.h"
#include "raft/identity/key.h"
#include "raft/identity/label.h"
#include "raft/identity/member.h"
#include "raft/util/address_input.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/data_scope.h"
#include "vfs/paths/patterns.h"
#include "vfs/util/off_stack.h"
#include "vfs/util/path.h"
#include "vfs/util/similar.h"
#include "vfs/util/typed.h"

#define TYPO_EDITS 2 /* two letters that have changed places */

static const char *variable(const char *name)
{
    const char *value = getenv(name);

    return typed_is_blank(value) ? NULL : value;
}

/* Tells of a file that stays plain, unless that is left to the command or to the library of `dust run`. */
static void note_plain(const char *path, const char *why, bool is_typo)
{
    if (&dust_opener == NULL && variable("LIBDUST_RUN_COMMAND") == NULL) {
        stayed_plain_note(path, why, variable("DUST_DB"), variable("DUST_BIND"), is_typo);
    }
}

/* Logs a doubt about a new member. A program also gets it on stderr, since few show SQLite's log. */
static void warn_aloud(struct sqlite_lib *lib, const struct err *doubt)
{
    sqlite_api_logf(lib, SQLITE_WARNING, "%s", doubt->text);
    if (&dust_opener == NULL) {
        (void)dprintf(STDERR_FILENO, "dust: %s\n", doubt->text);
    }
}

/* Is there an unknown variable whose name is nearly `known`? Then *e says so. */
static bool has_misspelling_of(const char *known, struct err *e)
{
    char name[OPTION_NAME_MAX];

    for (char **entry = environ; entry != NULL && *entry != NULL; entry++) {
        snprintf(name, sizeof name, "%.*s", (int)strcspn(*entry, "="), *entry);
        if (similar_edits(name, known) <= TYPO_EDITS && misspelled_variable(*entry, e)) {
            err_set(e, DUST_MISUSE, "%s is not set, and dust does not know %s. Check the spelling", known, name);
            return true;
        }
    }
    return false;
}

static bool resembles_name(void *name, const char *pattern)
{
    return similar_edits(name, patterns_file_name(pattern)) <= TYPO_EDITS;
}

/* A program may open a database for each request, so each kind of warning is logged once in a process. */
static void warn_once(struct sqlite_lib *lib, atomic_bool *done, const char *path, const char *why, bool is_typo)
{
    note_plain(path, why, is_typo);
    if (!atomic_exchange(done, true)) {
        sqlite_api_logf(lib, SQLITE_WARNING, "not replicated, because %s: %s", why, path);
    }
}

/* Warns, once in a process, of DUST_ variables that are unknown or that only the command reads. */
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

    /* Under `dust run`, the command provides those services. */
    if (variable("LIBDUST_RUN_COMMAND") != NULL) {
        return;
    }
    for (const char *const *name = service_variables; *name != NULL; name++) {
        if (variable(*name) != NULL) {
            sqlite_api_logf(lib, SQLITE_WARNING,
                "%s has no effect on a program that loads dust itself. Give it to a `dust serve` beside the program",
                *name);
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

    /* If the join comes from the variables and several files match, the leader has to check the name (environment.h). */
    if (o->join != uri_join && (!patterns_have_one_name(list) || strpbrk(list, "*?[") != NULL)) {
        o->patterns = list;
    }
    return rv;
}

/* Does the file's URI make it a member apart from the one that the variables describe? If so, it warns. The variables
 * describe one member. If they can apply to several files, one with an address of its own is another. */
static bool has_own_address(struct sqlite_lib *lib, const char *list, const char *path, const struct start_options *o)
{
    static atomic_bool done;

    if (!options_in_uri(o, "bind") || variable("DUST_BIND") == NULL || patterns_have_one_name(list)) {
        return false;
    }
    warn_unused(lib, &done, path, "DUST_DB can match several files, and this one has its own `bind`");
    return true;
}

/* Applies the variables to a database that is no member yet, if DUST_DB matches it. Otherwise it warns where they look
 * like a mistake. */
static int read_for_new_member(struct sqlite_lib *lib, const char *path, struct start_options *o, struct err *e)
{
    static atomic_bool no_pattern, unused, elsewhere, no_bind;
    const char *list = variable("DUST_DB"), *bind = variable("DUST_BIND"), *join = variable("DUST_JOIN");
    struct err typo;
    int rv;

    if (list == NULL) {
        if (o->bind != NULL) {
            warn_unused(lib, &unused, path, "DUST_DB is not set");
        } else if (has_misspelling_of("DUST_DB", &typo)) {
            warn_once(lib, &no_pattern, path, typo.text, true);
        } else if (bind != NULL || join != NULL) {
            warn_once(lib, &no_pattern, path, "DUST_BIND and DUST_JOIN have no effect without DUST_DB", false);
        }
        return DUST_OK;
    }
    if (!patterns_match(list, path)) {
        bool is_typo = patterns_visit(list, resembles_name, (void *)patterns_file_name(path));

        if (o->bind == NULL && patterns_match_name(list, patterns_file_name(path))) {
            warn_once(lib, &elsewhere, path, "DUST_DB matches the file's name but not its directory", is_typo);
        } else if (o->bind == NULL) {
            note_plain(path, "DUST_DB does not match it, and the program has opened no member. Check DUST_DB", is_typo);
        }
        return DUST_OK;
    }

    /* This is an error and no warning, because a database that was meant to join must not be written as a plain one. */
    if (o->bind == NULL && bind == NULL && join != NULL) {
        return err_set(e, DUST_MISUSE,
            "%s matches DUST_DB and DUST_JOIN is set, but DUST_BIND is not: set it to this member's own address, as "
            "host:port",
            path);
    }
    if (o->bind == NULL && bind == NULL) {
        warn_once(lib, &no_bind, path, "DUST_DB has no effect without DUST_BIND", true);
        return DUST_OK;
    }
    stayed_plain_settle();
    if (has_own_address(lib, list, path, o)) {
        return DUST_OK;
    }
    rv = read_variables(list, o, e);
    if (rv == DUST_OK && o->join == NULL && getenv("DUST_JOIN") != NULL) {
        sqlite_api_logf(lib, SQLITE_WARNING, "DUST_JOIN is empty, so a new cluster is started for %s", path);
    }
    if (rv == DUST_OK && o->join == NULL && has_misspelling_of("DUST_JOIN", &typo)) {
        err_add(&typo, ". Without a join, %s begins a new cluster", path);
        warn_aloud(lib, &typo);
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

/* Returns whether the member is complete, is still being created, or is left over from an interrupted creation. */
static enum completion completion_of(const char *first)
{
    if (!leftover_is(first)) {
        return MEMBER_COMPLETE;
    }
    return registry_is_claimed(first) ? MEMBER_BEING_CREATED : MEMBER_LEFTOVER;
}

static bool visit_running(match_fn visit, void *ctx)
{
    struct hosted *h;

    visit_begin();
    h = registry_next(NULL);
    while (h != NULL && !visit(ctx, h->db->path)) {
        h = registry_next(h);
    }
    visit_end();
    return h != NULL;
}

/* Asks owning_member_of_file, with the settings from the variables and the URI. */
static int find_member(
    const char *path, const char *uri_member, bool has_uri_bind, char first[FIRST_PATH_SIZE], struct err *e)
{
    struct owning_member_settings s = {.patterns = variable("DUST_DB"),
        .member = uri_member,
        .bind = variable("DUST_BIND"),
        .joins = variable("DUST_JOIN") != NULL,
        .has_own_address = has_uri_bind,
        .completion_of = completion_of,
        .visit_running = visit_running};

    if (uri_member == NULL && !has_uri_bind && s.patterns != NULL && patterns_match(s.patterns, path)) {
        s.member = variable("DUST_MEMBER");
    }
    return owning_member_of_file(path, &s, first, e);
}

int environment_find_member(const char *path, const struct start_options *o, char first[FIRST_PATH_SIZE], struct err *e)
{
    return find_member(path, options_in_uri(o, "member") ? o->member : NULL, options_in_uri(o, "bind"), first, e);
}

int environment_find_data_member(const char *path, char first[FIRST_PATH_SIZE], struct err *e)
{
    return find_member(path, data_scope_member(), false, first, e);
}

bool environment_makes_member(const char *path, const char *uri_member)
{
    const char *list = variable("DUST_DB");
    OFF_STACK(char, first, FIRST_PATH_SIZE);

    if (&dust_opener == NULL && data_scope_has(path)) {
        return true;
    }
    return (list != NULL && variable("DUST_BIND") != NULL && patterns_match(list, path)) ||
           find_member(path, uri_member, false, first, NULL) != DUST_OK || first[0] != '\0';
}

bool environment_root(const char *path, char out[PATH_SIZE])
{
    const char *list = variable("DUST_DB");

    if (list == NULL || !patterns_match(list, path)) {
        return false;
    }
    patterns_root(list, path, out);
    return true;
}

static bool is_other(void *name, const char *path)
{
    return strcmp(patterns_file_name(path), name) != 0 && !label_exists(path) && !leftover_is(path);
}

/* Is DUST_BIND meant for another member that matches the list too? Then it must not move this one. */
static bool describes_another(const char *list, const char *path, const struct member *self)
{
    const char *bind = variable("DUST_BIND"), *name = patterns_file_name(path);
    OFF_STACK(char, dir, PATH_SIZE);
    struct address a;

    if (bind != NULL && address_read(bind, &a, NULL) == DUST_OK && strcmp(a.text, self->bind) == 0) {
        return false;
    }
    if (patterns_have_one_name(list)) {
        return false;
    }
    snprintf(dir, PATH_SIZE, "%.*s", (int)(name - path), path);
    return matches_visit_members_in(list, dir, is_other, (void *)name) ||
           matches_visit_members(list, REACH_EXPANSION, is_other, (void *)name);
}

/* May the keys in this file replace the member's? A variable that was forgotten after a change of keys must not cut the
 * member off. So DUST_KEYFILE replaces the keys only as one round of a rotation, which always leaves one of them in
 * place. A local key always gives way. */
static bool continues_keys(const char *keyfile, const char *dir, struct err *why)
{
    struct keys given, own;

    if (keys_read(keyfile, &given, why) != DUST_OK) {
        return false;
    }
    if (keys_load(dir, &own, NULL) != DUST_OK || !keys_allow_network(&own)) {
        return true;
    }

    /* Compare every given key with every key of the member. */
    for (unsigned i = 0; i < given.n * own.n; i++) {
        if (memcmp(given.key[i / own.n].secret, own.key[i % own.n].secret, KEY_BYTES) == 0) {
            return true;
        }
    }
    err_set(why, DUST_REFUSED, "it has none of the member's keys. To replace them all, use `dust serve --keyfile`");
    return false;
}

/* Takes the keys from DUST_KEY if the member has no other source, and they are its own or continue them. The variable
 * needs no DUST_DB, so that it also serves a program that gives the addresses in its URI. */
static void read_key_variable(struct sqlite_lib *lib, const char *path, struct start_options *o)
{
    static atomic_bool done;
    OFF_STACK(char, dir, PATH_SIZE);
    struct err why;

    if (o->keyfile != NULL || keys_source(NULL) == NULL) {
        return;
    }
    data_dir(dir, PATH_SIZE, path);

    /* A program that only opens a member without a key file must not cut that off from the others on this machine. */
    if (o->bind == NULL && keys_are_local(dir)) {
        return;
    }
    if (continues_keys(KEYS_IN_VARIABLE, dir, &why)) {
        o->keyfile = KEYS_IN_VARIABLE;
    } else if (!atomic_exchange(&done, true)) {
        sqlite_api_logf(lib, SQLITE_WARNING, "DUST_KEY has no effect on %s: %s", path, why.text);
    }
}

/* Applies the DUST_ variables to an existing member, except where they are meant for another or would cut it off from
 * its cluster. */
static int read_for_member(
    struct sqlite_lib *lib, const char *path, const char *asked, struct start_options *o, struct err *e)
{
    static atomic_bool no_pattern, several;
    const char *list = variable("DUST_DB"), *uri_keyfile = o->keyfile;
    OFF_STACK(char, dir, PATH_SIZE + 8);
    OFF_STACK(struct member, self, 1);
    struct err why;
    bool complete;
    int rv;

    stayed_plain_settle();
    warn_of_misspelled_variables(lib);

    /* The variables for kept options apply to any member, unless DUST_DB is set and means other files. */
    o->keep_variables = list == NULL || patterns_match(list, path) || patterns_match(list, asked);
    if (list == NULL) {
        warn_unused(lib, &no_pattern, path, "DUST_DB is not set");
    }
    if (list == NULL || !o->keep_variables || has_own_address(lib, list, path, o)) {
        return DUST_OK;
    }
    snprintf(dir, PATH_SIZE + 8, "%s" DATA_SUFFIX, path);
    complete = member_load(dir, self, NULL) == DUST_OK;
    if (complete && describes_another(list, path, self)) {
        warn_unused(lib, &several, path, "DUST_DB matches several members. Set it to one file");
        return DUST_OK;
    }
    rv = read_variables(list, o, e);

    /* Only a key file from the variables is checked. One from the URI is taken as it is. */
    if (rv == DUST_OK && complete && o->keyfile != uri_keyfile && !continues_keys(o->keyfile, dir, &why)) {
        sqlite_api_logf(lib, SQLITE_WARNING, "DUST_KEYFILE has no effect: %s", why.text);
        o->keyfile = NULL;
        o->source[option_named("keyfile") - option_table] = SOURCE_DEFAULT;
    }
    return rv;
}

int environment_read_for_member(
    struct sqlite_lib *lib, const char *path, const char *asked, struct start_options *o, struct err *e)
{
    int rv = read_for_member(lib, path, asked, o, e);

    if (rv == DUST_OK) {
        read_key_variable(lib, path, o);
    }
    return rv;
}

int environment_check_first(const char *first, const struct start_options *o, struct err *e)
{
    bool is_chosen_by_patterns = o->patterns != NULL && o->member == NULL && !data_scope_is_set();

    if (!is_chosen_by_patterns || is_directory_member(first) || patterns_match(o->patterns, first)) {
        return DUST_OK;
    }
    return err_set(e, DUST_REFUSED,
        "DUST_DB does not match the cluster's first database. Name the file that is to be its copy, as in --member %s "
        "(DUST_MEMBER)",
        first);
}
