/* flag_table - every flag of the command.
 *
 * The parser (flags.c), --help, the completion, the man page and the reference's tables (flag_documents.c) all
 * come from this table. To add a flag, add a row that points at its field, and run tests/docs, which says how to bring
 * the reference up to date. Main thread only. */
#ifndef DUST_TOOLS_DUST_FLAG_TABLE_H
#define DUST_TOOLS_DUST_FLAG_TABLE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "ext/member/option_table.h"
#include "tools/dust/cli/command.h"

/* In the order of --help. The first three are the library's options, and the others name the struct of their fields. */
enum flag_group {
    GROUP_MEMBER,
    GROUP_TRANSACTIONS,
    GROUP_TUNING,
    GROUP_ARCHIVE, /* struct archive_settings */
    GROUP_HTTP,    /* struct http_options */
    GROUP_COMMAND, /* struct request */
    GROUPS
};

enum flag_kind {
    FLAG_OPTION, /* the library parses it */
    FLAG_URL,    /* may be repeated; it goes into request.urls */
    FLAG_TABLES, /* likewise, into a struct selection. Letter case makes no difference */
    FLAG_LIST,   /* likewise, of any texts. The variable has ':' between them */
    FLAG_TEXT,   /* the field is a `const char *` */
    FLAG_SWITCH, /* a bool */
    FLAG_NUMBER, /* from here on a uint64_t */
    FLAG_SIZE,
    FLAG_DURATION, /* in ms */
    FLAG_TIME      /* in microseconds since 1970 */
};

/* What a second, different value does, unless the flag's kind or its separator adds it to the first. */
enum flag_repeat {
    REPEAT_REPLACES,
    REPEAT_WARNS, /* it replaces the first, although users may expect both to count */
    REPEAT_REFUSED,
    REPEAT_ONLY_IN_RANGE /* with --since it replaces the first; otherwise it would select a second transaction */
};

/* What may be removed from the ends of a value (pasted.h). */
enum flag_syntax { SYNTAX_PLAIN, SYNTAX_SQL, SYNTAX_SHELL };

struct flag {
    const char *name;
    const char *argument;    /* NULL: it needs no value */
    const char *subcommands; /* those that have the flag, separated by spaces */
    enum flag_group group;
    enum flag_kind kind;
    size_t offset;
    const char *help; /* one short line */
    const char *more; /* further sentences for the manual, in Markdown; may be NULL, like the next three */
    const char *variable;
    const char *initial; /* the value if none is given */
    const char *unset;   /* what happens without one, if `initial` does not say it all */
    uint64_t min, max;
    uint64_t bare_ms;      /* of a duration: what a number without a unit counts; 0 if that is refused */
    const char *separator; /* unless NULL: the value is a list, and those of a repeated flag are joined with this */
    enum flag_repeat repeat;
    enum flag_syntax syntax;
    const struct member_option *option;
};

/* Returns the flag with this number, or NULL after the last. There are at most FLAGS_MAX. */
const struct flag *flag_at(size_t number);
size_t flag_number(const struct flag *flag);

bool flag_belongs_to(const struct flag *flag, const struct command *c);

/* Returns the subcommand's flag whose name is the n bytes at `name`, or NULL. */
const struct flag *flag_find(const struct command *c, const char *name, size_t n);

/* Does a repeated flag add to its earlier values? */
bool flag_adds(const struct flag *flag);

const char *flag_group_title(enum flag_group group);

/* Is the subcommand among the names, which are separated by spaces? */
bool command_is_among(const struct command *c, const char *names);

#endif
