#include "tools/dust/cli/member_options.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ext/member/misspelled.h"
#include "raft/identity/key.h"
#include "raft/util/address_input.h"
#include "tools/dust/cli/flag_table.h"
#include "tools/dust/common/complain.h"
#include "vfs/util/typed.h"

static bool has_flag(const struct command *c, const struct member_option *opt)
{
    return command_is_among(c, opt->subcommands);
}

static bool makes_members(const struct command *c)
{
    return has_flag(c, option_named("bind"));
}

static int check(const struct member_option *opt, enum option_form form, const char *value, struct start_options *o)
{
    struct err e;

    if (option_parse(opt, form, value, o, &e) == DUST_OK) {
        return EXIT_OK;
    }
    return complain(opt->type >= OPTION_NUMBER && form == FORM_FLAG ? EXIT_USAGE : EXIT_FAILED, "%s", e.text);
}

int member_options_set(struct request *r, const struct member_option *opt, const char *value)
{
    struct start_options o = {.bind = NULL};

    r->values[opt - option_table] = value;
    return check(opt, FORM_FLAG, value, &o);
}

void member_options_set_timeout(struct request *r, uint64_t ms)
{
    static char nearest[OPTION_VALUE_MAX];
    const struct member_option *opt = option_named("timeout");

    r->timeout_ms = (int)ms;
    r->timeout_given = true;
    if (has_flag(r->command, opt) && ms >= opt->min) {
        snprintf(nearest, sizeof nearest, "%u", ms < opt->max ? (unsigned)ms : opt->max);
        r->values[opt - option_table] = nearest;
    }
}

/* Warns of each variable that looks like a misspelled one of dust's. The library would log the same warning again, so
 * this process forgets the variable unless it runs a program. */
static void warn_of_misspelled_variables(const struct request *r)
{
    char name[256];
    struct err e;

    for (size_t i = 0; environ != NULL && environ[i] != NULL;) {
        const char *entry = environ[i];

        if (misspelled_variable(entry, &e)) {
            log_warning("%s", e.text);
            snprintf(name, sizeof name, "%.*s", (int)strcspn(entry, "="), entry);
            if (r->command->id != COMMAND_RUN) {
                unsetenv(name);
            }
        }

        /* unsetenv() moves the later entries up, so advance only if this one has stayed. */
        i += environ[i] == entry;
    }
}

/* Checks the option's variable, and takes its value unless a flag has set the option. Returns an exit code. */
static int read_variable(struct request *r, const struct member_option *opt)
{
    const char *value = option_variable(opt);
    struct start_options o = {.bind = NULL};
    char name[OPTION_NAME_MAX];
    int rv;

    if (value == NULL || r->values[opt - option_table] != NULL) {
        return EXIT_OK;
    }
    if (opt->scope == SCOPE_MEMBER && !has_flag(r->command, opt)) {
        log_warning("%s has no effect on `dust %s`. `dust serve` uses it", option_spelling(opt, FORM_VARIABLE, name),
            r->command->name);
        return EXIT_OK;
    }
    rv = check(opt, FORM_VARIABLE, value, &o);
    if (rv == EXIT_OK && opt == option_named("timeout")) {
        r->timeout_ms = (int)o.db.timeout_ms;
    }
    r->values[opt - option_table] = value; /* glibc's unsetenv and setenv do not free it */
    return rv;
}

static bool goes_into_uri(const struct command *c, const struct member_option *opt)
{
    return c->id != COMMAND_RUN && opt->scope == (makes_members(c) ? SCOPE_MEMBER : SCOPE_KEPT);
}

/* Moves the option to where the library is to find it, as member_options.h lists. Afterwards r->values has the option
 * only if it goes into the URI, or to a program. */
static int pass_on(struct request *r, const struct member_option *opt)
{
    const char **value = &r->values[opt - option_table];
    char name[OPTION_NAME_MAX];
    int failed = 0;

    option_spelling(opt, FORM_VARIABLE, name);
    if (goes_into_uri(r->command, opt)) {
        failed = unsetenv(name);
    } else if (*value != NULL && r->command->id != COMMAND_RUN) {
        failed = setenv(name, *value, 1);
        *value = NULL;
    }
    return failed == 0 ? EXIT_OK : complain(EXIT_FAILED, "out of memory");
}

static const char *value_of(const struct request *r, const char *name)
{
    return r->values[option_named(name) - option_table];
}

void member_options_drop_join(struct request *r)
{
    const struct member_option *join = option_named("join");

    unsetenv(option_spelling(join, FORM_VARIABLE, (char[OPTION_NAME_MAX]){0}));
    r->values[join - option_table] = NULL;
    r->join = NULL;
}

static void copy_fields(struct request *r)
{
    static const char *const roles[] = {"voter", "standby", "later", "spare"};
    const char *role = value_of(r, "role");

    r->bind = value_of(r, "bind");
    r->join = value_of(r, "join");
    r->keyfile = keys_source(value_of(r, "keyfile"));
    r->named_member = value_of(r, "member");
    r->may_bootstrap = value_of(r, "bootstrap_expect") != NULL;
    r->role = NULL;
    for (size_t i = 0; role != NULL && i < sizeof roles / sizeof roles[0]; i++) {
        r->role = typed_is(role, roles[i]) ? roles[i] : r->role;
    }
}

/* Unless `join_timeout` is given, --timeout limits a join. Without either, a service waits as long as it takes. */
static void default_join_timeout(struct request *r)
{
    const struct member_option *opt = option_named("join_timeout");
    bool is_service = r->command->id == COMMAND_SERVE || r->command->id == COMMAND_RUN;

    if (is_service && r->join != NULL && value_of(r, "join_timeout") == NULL && value_of(r, "timeout") == NULL &&
        (r->command->id == COMMAND_SERVE || r->data != NULL || !typed_is_blank(r->db))) {
        r->values[opt - option_table] = "0";
    }
    if (r->join != NULL && value_of(r, "join_timeout") == NULL && r->command->id != COMMAND_RUN) {
        r->values[opt - option_table] = value_of(r, "timeout");
    }
}

/* Warns of a member's options that `dust run` gets without --db. tools/dust/run/launch_plan.c warns if `bind` or `join` is
 * among them. */
static void warn_without_patterns(const struct request *r)
{
    char flag[OPTION_NAME_MAX], variable[OPTION_NAME_MAX];

    if (r->command->id != COMMAND_RUN || r->data != NULL || !typed_is_blank(r->db) || r->bind != NULL ||
        r->join != NULL) {
        return;
    }
    for (const struct member_option *opt = option_table; opt < option_table + option_count; opt++) {
        if (opt->scope == SCOPE_MEMBER && r->values[opt - option_table] != NULL) {
            log_warning("%s (%s) has no effect, because --db (DUST_DB) is missing. Add --db PATH",
                option_spelling(opt, FORM_FLAG, flag), option_spelling(opt, FORM_VARIABLE, variable));
        }
    }
}

void member_options_warn_unless(const struct request *r, const char *name, const char *usual, const char *where)
{
    const struct member_option *opt = option_named(name);
    const char *value = value_of(r, name) != NULL ? value_of(r, name) : option_variable(opt);
    struct start_options given = {.bind = NULL}, expected = given;
    char flag[OPTION_NAME_MAX];
    struct err e;

    if (value != NULL && option_parse(opt, FORM_FLAG, value, &given, &e) == DUST_OK &&
        option_parse(opt, FORM_FLAG, usual, &expected, &e) == DUST_OK &&
        option_get(opt, &given) != option_get(opt, &expected)) {
        log_warning("%s has no effect on %s", option_spelling(opt, FORM_FLAG, flag), where);
    }
}

/* Every shell in a member's container has DUST_BIND and the variables that go with it. So `dust restore` begins a
 * cluster only with --bind, and takes DUST_ADVERTISE only for the same address. */
static void leave_variables_to_their_member(const struct request *r)
{
    const char *variable = option_variable(option_named("bind")), *flag = value_of(r, "bind");
    char name[OPTION_NAME_MAX];
    struct address bind;

    if (variable == NULL || address_read(variable, &bind, NULL) != DUST_OK) {
        return; /* an invalid one is refused later */
    }
    if (flag != NULL) {
        if (!typed_is(flag, bind.text)) {
            unsetenv("DUST_ADVERTISE");
        }
        return;
    }
    log_notice("DUST_BIND is left to its member. To begin a new cluster with %s, add --bind %s", r->args[1], bind.text);
    for (const struct member_option *opt = option_table; opt < option_table + option_count; opt++) {
        if (opt->scope == SCOPE_MEMBER) {
            unsetenv(option_spelling(opt, FORM_VARIABLE, name));
        }
    }
}

/* Completes the member's options from their variables, and puts each where the library will look for it. */
int member_options_finish(struct request *r)
{
    const struct command *c = r->command;
    int rv = EXIT_OK;

    /* The variables have not been added yet, so a value can only be a flag's. */
    r->join_is_flag = value_of(r, "join") != NULL;
    if (c->id == COMMAND_RESTORE) {
        leave_variables_to_their_member(r);
    }
    if (makes_members(c)) {
        warn_of_misspelled_variables(r);
    }
    for (const struct member_option *opt = option_table; rv == EXIT_OK && opt < option_table + option_count; opt++) {
        rv = makes_members(c) || opt->scope == SCOPE_KEPT ? read_variable(r, opt) : EXIT_OK;
    }
    copy_fields(r);
    warn_without_patterns(r);
    default_join_timeout(r);
    r->join_is_empty = r->join == NULL && getenv("DUST_JOIN") != NULL;
    for (const struct member_option *opt = option_table; rv == EXIT_OK && opt < option_table + option_count; opt++) {
        rv = pass_on(r, opt);
    }
    if (makes_members(c) && c->id != COMMAND_RUN) {
        unsetenv("DUST_DB");
    }
    return rv;
}

bool member_options_is_on(const struct request *r, const char *name)
{
    const struct member_option *opt = option_named(name);
    const char *value = value_of(r, name) != NULL ? value_of(r, name) : option_variable(opt);
    struct start_options given = {.bind = NULL};
    struct err e;

    return value != NULL && option_parse(opt, FORM_FLAG, value, &given, &e) == DUST_OK && option_get(opt, &given) != 0;
}
