#include "ext/member/option_table.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/util/address_input.h"
#include "vfs/util/off_stack.h"
#include "vfs/util/quantity.h"
#include "vfs/util/typed.h"

#define JOIN_MAX 16
#define AT(field) offsetof(struct start_options, field)

const struct member_option option_table[] = {
    {"bind", OPTION_ADDRESS, SCOPE_MEMBER, AT(bind), "HOST:PORT", 0, 0, 0, "serve run start join restore",
        "address to listen on (port 0 picks a free port and keeps it)"},
    {"advertise", OPTION_ADDRESS, SCOPE_MEMBER, AT(advertise), "HOST:PORT", 0, 0, 0, "serve run start join restore",
        "address that other members connect to (default: --bind)"},
    {"join", OPTION_ADDRESSES, SCOPE_MEMBER, AT(join), "HOST:PORT,...", 0, 0, 0, "serve run join",
        "addresses of one or more members of the cluster to join"},
    {"bootstrap_expect", OPTION_NUMBER, SCOPE_MEMBER, AT(bootstrap_expect), "N", 0, 1, JOIN_MAX, "serve run",
        "form a cluster once N new members in --join see each other"},
    {"role", OPTION_CHOICE, SCOPE_MEMBER, AT(role), "voter|standby|later|spare", ROLE_VOTER, 0, 0, "serve run join",
        "role to join with"},
    {"keyfile", OPTION_FILE, SCOPE_MEMBER, AT(keyfile), "FILE", 0, 0, 0, "serve run start join restore",
        "cluster key from `dust key`; required except on loopback"},
    {"member", OPTION_FILE, SCOPE_MEMBER, AT(member), "PATH", 0, 0, 0, "serve run",
        "first database or directory of the member to add the file to"},
    {"refetch", OPTION_SWITCH, SCOPE_MEMBER, AT(refetch), "", 0, 0, 1, "serve run",
        "fetch a deleted or replaced database from the other members"},
    {"consistency", OPTION_CHOICE, SCOPE_KEPT, AT(db.consistency), "stale|local|fresh|current|linearizable",
        CONSISTENCY_CURRENT, 0, 0, "serve run start join restore sql backup", "read consistency"},
    {"statements", OPTION_CHOICE, SCOPE_KEPT, AT(db.statements), "off|text|expanded", STATEMENTS_TEXT, 0, 0,
        "serve run start join restore sql", "SQL text to record in the log"},
    {"transactions", OPTION_CHOICE, SCOPE_KEPT, AT(db.transactions), "deferred|immediate|auto", TRANSACTIONS_DEFERRED,
        0, 0, "serve run start join restore sql", "how a transaction that reads first gets the write lock"},
    {"speculative_reads", OPTION_SWITCH, SCOPE_KEPT, AT(db.speculative_reads), "", 0, 0, 1,
        "serve run start join restore sql", "reads in a write transaction count only if it commits"},
    {"split_commits", OPTION_SWITCH, SCOPE_PROCESS, AT(db.split_commits), "", 0, 0, 1, "serve run",
        "commit attached databases one by one, even if not atomic"},
    {"timeout", OPTION_NUMBER, SCOPE_PROCESS, AT(db.timeout_ms), OPTION_DURATION, 10000, 1, 3600000,
        "serve run start join restore", "how long to wait for a majority"},
    {"join_timeout", OPTION_NUMBER, SCOPE_MEMBER, AT(join_timeout_ms), OPTION_DURATION, 15000, 0, 2147483647,
        "serve run join", "how long a join waits for the cluster; 0: no limit"},
    {"election", OPTION_NUMBER, SCOPE_HOST, AT(election_ms), OPTION_DURATION, 1000, 50, 60000,
        "serve run start join restore", "election timeout"},
    {"replace_after", OPTION_NUMBER, SCOPE_HOST, AT(db.replace_after_ms), OPTION_DURATION, REPLACE_AFTER_DEFAULT_MS, 0,
        2592000000, "serve run", "a spare replaces a voter that is down this long; 0: never"},
    {"idle_timeout", OPTION_NUMBER, SCOPE_HOST, AT(db.turn_timeout_ms), OPTION_DURATION, 30000, 500, 86400000,
        "serve run", "an idle writer loses the write lock after this if others wait"},
    {"lock_timeout", OPTION_NUMBER, SCOPE_HOST, AT(db.lock_timeout_ms), OPTION_DURATION, 0, 0, 86400000, "serve run",
        "how long any writer may keep others waiting; 0: no limit"},
    {"checkpoint_age", OPTION_NUMBER, SCOPE_HOST, AT(db.checkpoint_age_ms), OPTION_DURATION, 5000, 0, 86400000,
        "serve run", "how far app.db may lag behind; 0: no limit"},
    {"scrub_rate", OPTION_NUMBER, SCOPE_HOST, AT(db.scrub_kib_per_s), OPTION_KIB, 2048, 0, 102400, "serve run",
        "how much the scrub reads a second; 0: off"},
    {"scrub_interval", OPTION_NUMBER, SCOPE_HOST, AT(db.scrub_interval_ms), OPTION_DURATION, 21600000, 0, 2592000000,
        "serve run", "rest between rounds of the scrub"},
};
const size_t option_count = sizeof option_table / sizeof option_table[0];

_Static_assert(sizeof option_table / sizeof option_table[0] <= OPTIONS_MAX, "raise OPTIONS_MAX");
_Static_assert(sizeof(enum consistency) == sizeof(uint32_t), "a choice is stored as a uint32_t");

const struct member_option *option_named(const char *name)
{
    for (size_t i = 0; i < option_count; i++) {
        if (strcmp(option_table[i].name, name) == 0) {
            return &option_table[i];
        }
    }
    return NULL;
}

const char *option_spelling(const struct member_option *opt, enum option_form form, char out[OPTION_NAME_MAX])
{
    static const char *const prefixes[] = {[FORM_PARAMETER] = "", [FORM_VARIABLE] = "DUST_", [FORM_FLAG] = "--"};

    snprintf(out, OPTION_NAME_MAX, "%s%s", prefixes[form], opt->name);
    for (char *c = out; *c != '\0'; c++) {
        if (form == FORM_VARIABLE && *c >= 'a' && *c <= 'z') { /* toupper() would follow the program's locale */
            *c = (char)(*c - 'a' + 'A');
        } else if (form == FORM_FLAG && *c == '_') {
            *c = '-';
        }
    }
    return out;
}

const char *option_variable(const struct member_option *opt)
{
    char name[OPTION_NAME_MAX];
    const char *text = getenv(option_spelling(opt, FORM_VARIABLE, name));

    return typed_is_blank(text) ? NULL : text;
}

uint32_t option_get(const struct member_option *opt, const struct start_options *o)
{
    uint32_t value;

    memcpy(&value, (const char *)o + opt->offset, sizeof value);
    return value;
}

void option_put(const struct member_option *opt, struct start_options *o, uint32_t value)
{
    memcpy((char *)o + opt->offset, &value, sizeof value);

    /* These fields follow from the role, which may be the option that has just been set. */
    o->db.is_spare = o->role == ROLE_SPARE;
    o->standby = o->role == ROLE_STANDBY || o->db.is_spare;
    o->vote_later = o->role == ROLE_LATER;
}

/* Copies the name of a choice's value. Returns false if the option has no choice with this number. */
static bool choice_name(const struct member_option *opt, uint32_t number, char out[OPTION_VALUE_MAX])
{
    const char *at = opt->argument;

    for (; number > 0 && *at != '\0'; number--) {
        at += strcspn(at, "|");
        at += *at == '|';
    }
    snprintf(out, OPTION_VALUE_MAX, "%.*s", (int)strcspn(at, "|"), at);
    return *at != '\0';
}

const char *option_text(const struct member_option *opt, const struct start_options *o, char out[OPTION_VALUE_MAX])
{
    if (opt->type == OPTION_CHOICE) {
        choice_name(opt, option_get(opt, o), out);
    } else {
        snprintf(out, OPTION_VALUE_MAX, "%u", option_get(opt, o));
    }
    return out;
}

/* Sets the option to the value with this name. */
static int parse_choice(const struct member_option *opt, const char *text, struct start_options *o, struct err *e)
{
    char name[OPTION_VALUE_MAX];

    /* The message lists the values. It is built along the way, and counts only if none matches. */
    err_set(e, DUST_MISUSE, "\"%s\" is not one of", text);
    for (uint32_t i = 0; choice_name(opt, i, name); i++) {
        if (typed_is(text, name)) {
            option_put(opt, o, i);
            return DUST_OK;
        }
        err_add(e, "%s %s", i == 0 ? "" : ",", name);
    }
    return DUST_MISUSE;
}

/* Reads a duration, a size or a plain number, as the option's argument says, and checks its range. */
static int parse_number(const struct member_option *opt, const char *text, struct start_options *o, struct err *e)
{
    const char *unit = "", *example = "";
    uint64_t value = 0;
    bool is_read;

    if (strcmp(opt->argument, OPTION_DURATION) == 0) {
        is_read = quantity_duration(text, 1, &value);
        unit = " of milliseconds";
        example = ", or a duration in that range such as 5s";
    } else if (strcmp(opt->argument, OPTION_KIB) == 0) {
        is_read = quantity_size(text, 1024, &value);
        value /= 1024;
        unit = " of KiB";
        example = ", or a size in that range such as 8MB";
    } else {
        is_read = quantity_number(text, &value);
    }
    if (!is_read || value < opt->min || value > opt->max) {
        return err_set(
            e, DUST_MISUSE, "\"%s\" is not a number%s from %u to %u%s", text, unit, opt->min, opt->max, example);
    }
    option_put(opt, o, (uint32_t)value);
    return DUST_OK;
}

static int parse_switch(const struct member_option *opt, const char *text, struct start_options *o, struct err *e)
{
    bool is_on;

    if (!quantity_switch(text, &is_on)) {
        return err_set(e, DUST_MISUSE, "\"%s\" is not 0 or 1", text);
    }
    option_put(opt, o, is_on);
    return DUST_OK;
}

/* Stores a file name or addresses, and checks the latter. The text is stored even if it is invalid. Whoever uses an
 * empty one says what is missing. */
static int parse_text(const struct member_option *opt, const char *text, struct start_options *o, struct err *e)
{
    OFF_STACK(struct address, list, JOIN_MAX);
    unsigned n;

    *(const char **)(void *)((char *)o + opt->offset) = text;
    if (opt->type == OPTION_FILE || typed_is_blank(text)) {
        return DUST_OK;
    }
    return opt->type == OPTION_ADDRESS ? address_read(text, list, e) : address_read_list(text, list, JOIN_MAX, &n, e);
}

int option_parse(
    const struct member_option *opt, enum option_form form, const char *text, struct start_options *o, struct err *e)
{
    char name[OPTION_NAME_MAX];
    struct err why;
    int rv = opt->type == OPTION_NUMBER   ? parse_number(opt, text, o, &why)
             : opt->type == OPTION_CHOICE ? parse_choice(opt, text, o, &why)
             : opt->type == OPTION_SWITCH ? parse_switch(opt, text, o, &why)
                                          : parse_text(opt, text, o, &why);

    if (rv != DUST_OK) {
        return err_set(e, rv, "%s: %s", option_spelling(opt, form, name), why.text);
    }
    o->source[opt - option_table] = form == FORM_PARAMETER ? SOURCE_URI : SOURCE_ENVIRONMENT;
    return DUST_OK;
}
