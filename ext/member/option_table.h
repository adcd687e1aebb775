/* option_table - every option of a member, with its spellings, its parser and its help text.
 *
 * One row gives the URI parameter `scrub_rate`, the variable DUST_SCRUB_RATE and the flag --scrub-rate. To add an
 * option, add a row that points at its field in struct start_options; tests/docs then asks for a row in
 * docs/reference.md. The library and the `dust` command both contain this file. No state; any thread. */
#ifndef DUST_EXT_MEMBER_OPTION_TABLE_H
#define DUST_EXT_MEMBER_OPTION_TABLE_H

#include <stddef.h>

#include "ext/member/options.h"

#define OPTION_NAME_MAX 40  /* bytes of any spelling, with the NUL */
#define OPTION_VALUE_MAX 16 /* bytes of a number or a choice as text, with the NUL */

/* The arguments of numbers that may have a unit. Without one they count milliseconds and KiB, as their fields do. */
#define OPTION_DURATION "DURATION"
#define OPTION_KIB "SIZE"

enum option_type {
    OPTION_ADDRESS, /* these three are stored as a `const char *` */
    OPTION_ADDRESSES,
    OPTION_FILE,
    OPTION_NUMBER, /* these three as a uint32_t, or as an enum of that size */
    OPTION_CHOICE,
    OPTION_SWITCH
};

enum option_scope {
    SCOPE_MEMBER,  /* describes one member, so its variable applies only to the databases in DUST_DB */
    SCOPE_PROCESS, /* set by the first connection of each process */
    SCOPE_HOST,    /* likewise, but only the host process uses it */
    SCOPE_KEPT     /* a default for connections, which is kept in the data directory (kept.h) */
};

enum option_form { FORM_PARAMETER, FORM_VARIABLE, FORM_FLAG };

struct member_option {
    const char *name;
    enum option_type type;
    enum option_scope scope;
    size_t offset;        /* in struct start_options */
    const char *argument; /* for --help; of a choice, its values in the order of their numbers, separated by '|' */
    uint32_t initial, min, max;
    const char *subcommands; /* those that have the flag, separated by spaces */
    const char *help;
};

extern const struct member_option option_table[];
extern const size_t option_count;

/* Returns the row with this parameter name, or NULL. */
const struct member_option *option_named(const char *name);

/* Writes the option's name in the given form. Returns `out`. */
const char *option_spelling(const struct member_option *opt, enum option_form form, char out[OPTION_NAME_MAX]);

/* Returns the value of the option's variable, or NULL if it is unset or empty. */
const char *option_variable(const struct member_option *opt);

/* Parses `text` into *o, which borrows it. Returns DUST_MISUSE if it is invalid, with a message that names the option
 * in the given form. */
int option_parse(
    const struct member_option *opt, enum option_form form, const char *text, struct start_options *o, struct err *e);

/* These three are for a number, a choice or a switch. option_text returns `out`. */
uint32_t option_get(const struct member_option *opt, const struct start_options *o);
void option_put(const struct member_option *opt, struct start_options *o, uint32_t value);
const char *option_text(const struct member_option *opt, const struct start_options *o, char out[OPTION_VALUE_MAX]);

#endif
