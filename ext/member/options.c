#include "ext/member/options.h"

#include <sqlite3ext.h>
#include <string.h>

#include "ext/member/option_table.h"
#include "vfs/util/text_match.h"
#include "vfs/util/typed.h"

/* Reads the variables that apply to every member. Returns the first error, and still reads the valid ones. */
static int read_variables(struct start_options *o, struct err *e)
{
    int rv = DUST_OK;

    for (const struct member_option *opt = option_table; opt < option_table + option_count; opt++) {
        const char *text = opt->scope != SCOPE_MEMBER ? option_variable(opt) : NULL;

        if (text != NULL && option_parse(opt, FORM_VARIABLE, text, o, rv == DUST_OK ? e : NULL) != DUST_OK) {
            rv = DUST_MISUSE;
        }
    }
    return rv;
}

void start_options_init(struct start_options *o)
{
    *o = (struct start_options){.bind = NULL};
    for (const struct member_option *opt = option_table; opt < option_table + option_count; opt++) {
        if (opt->type >= OPTION_NUMBER) {
            option_put(opt, o, opt->initial);
        }
    }
    (void)read_variables(o, NULL);
}

void options_inherit(struct start_options *o, const struct start_options *parent)
{
    for (size_t i = 0; i < option_count; i++) {
        if (option_table[i].scope != SCOPE_MEMBER && option_table[i].type >= OPTION_NUMBER) {
            option_put(&option_table[i], o, option_get(&option_table[i], parent));
            o->source[i] = parent->source[i];
        }
    }
}

int options_check_environment(struct err *e)
{
    struct start_options unused = {.bind = NULL};

    return read_variables(&unused, e);
}

bool options_given(const struct start_options *o, const char *name)
{
    return o->source[option_named(name) - option_table] != SOURCE_DEFAULT;
}

bool options_ask_for_vote(const struct start_options *o)
{
    return options_given(o, "role") && o->role == ROLE_VOTER;
}

bool options_in_uri(const struct start_options *o, const char *name)
{
    return o->source[option_named(name) - option_table] == SOURCE_URI;
}

const char *options_of_member_in_uri(const struct start_options *o)
{
    for (size_t i = 0; i < option_count; i++) {
        bool is_of_member = option_table[i].scope == SCOPE_MEMBER || option_table[i].scope == SCOPE_HOST;

        if (is_of_member && o->source[i] == SOURCE_URI) {
            return option_table[i].name;
        }
    }
    return NULL;
}

static int set_parameter(struct start_options *o, const char *name, const char *value, struct err *e)
{
    for (const struct member_option *opt = option_table; opt < option_table + option_count; opt++) {
        /* The other names have to match exactly: a driver may have a `Timeout` of its own. */
        if (opt->scope == SCOPE_MEMBER ? typed_is(name, opt->name) : strcmp(name, opt->name) == 0) {
            return option_parse(opt, FORM_PARAMETER, value, o, e);
        }
    }
    err_set(e, DUST_MISUSE, "unknown parameter \"%s\": dust's parameters are", name);
    for (size_t i = 0; i < option_count; i++) {
        err_add(e, "%s %s", i == 0 ? "" : ",", option_table[i].name);
    }
    return DUST_MISUSE;
}

static bool is_sqlite_parameter(const char *name)
{
    static const char *const own[] = {"vfs", "mode", "cache", "immutable", "nolock", "psow", "modeof", "8_3_names"};

    return IS_AMONG(name, own);
}

/* Parses each URI parameter that is not SQLite's own, and remembers the first error. */
int options_read_uri(struct sqlite_lib *lib, const char *name, struct start_options *o, struct err *e)
{
    const char *key, *vfs = lib->api->uri_parameter(name, "vfs");
    struct err first = {0};

    for (int i = 0; (key = lib->api->uri_key(name, i)) != NULL; i++) {
        struct err one;

        if (!is_sqlite_parameter(key) && set_parameter(o, key, lib->api->uri_parameter(name, key), &one) != DUST_OK &&
            first.code == DUST_OK) {
            first = one;
        }
    }

    /* The error counts only if the URI is clearly meant for dust, because a program may have parameters of its own. */
    if (first.code != DUST_OK &&
        (o->bind != NULL || o->join != NULL || o->member != NULL || (vfs != NULL && strcmp(vfs, "dust") == 0))) {
        *e = first;
        return first.code;
    }
    return DUST_OK;
}

int options_check_uri(struct sqlite_lib *lib, const char *name, struct err *e)
{
    const char *level = lib->api->uri_parameter(name, "consistency");
    struct start_options unused = {.bind = NULL};

    for (const char *const *p = (const char *const[]){"immutable", "nolock", NULL}; *p != NULL; p++) {
        if (lib->api->uri_boolean(name, *p, 0)) {
            return err_set(e, DUST_MISUSE,
                "%s: a member's database cannot be opened with this parameter, because other members change it and a "
                "reader needs a lock to get a read snapshot. Use mode=ro to open it read-only",
                *p);
        }
    }
    /* An unknown level is always an error, because the connection would read at a level that it did not ask for. */
    return level != NULL ? set_parameter(&unused, "consistency", level, e) : DUST_OK;
}
