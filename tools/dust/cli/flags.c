#include "tools/dust/cli/flags.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "tools/dust/archive/core/module.h"
#include "tools/dust/cli/command_table.h"
#include "tools/dust/cli/config_flags.h"
#include "tools/dust/cli/help.h"
#include "tools/dust/cli/member_options.h"
#include "tools/dust/cli/pasted.h"
#include "tools/dust/cli/stream_names.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/json_log.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/times.h"
#include "vfs/util/quantity.h"
#include "vfs/util/typed.h"
#include "vfs/util/wall_clock.h"

#define SPACE " \t\r\n"

_Static_assert(URLS_MAX == ARCHIVE_TARGETS_MAX, "a request holds the URLs of an archiver");

/* By the flag's number. */
static struct selection selections[FLAGS_MAX];
static bool was_replaced[FLAGS_MAX];

/* ---- texts that live as long as the process ---- */

/* Returns zeroed memory. Nothing has been begun while flags are read, so it exits if there is none. */
static char *new_text(size_t len)
{
    struct kept_text {
        struct kept_text *next;
        char text[];
    };
    static struct kept_text *all;
    struct kept_text *kept = calloc(1, sizeof *kept + len + 1);

    if (kept == NULL) {
        exit(complain(EXIT_FAILED, "out of memory"));
    }
    kept->next = all;
    all = kept;
    return kept->text;
}

static char *trimmed(const char *text, enum flag_syntax syntax)
{
    size_t n;
    const char *start = pasted_trim(text, syntax, &n);

    return memcpy(new_text(n), start, n);
}

static const char *joined(const char *list, const char *separator, const char *more)
{
    size_t len = strlen(list) + strlen(separator) + strlen(more);
    char *text;

    if (list[0] == '\0' || more[0] == '\0') {
        return list[0] == '\0' ? more : list;
    }
    text = new_text(len);
    snprintf(text, len + 1, "%s%s%s", list, list[strlen(list) - 1] == separator[0] ? "" : separator, more);
    return text;
}

/* ---- values; `name` is the flag or the variable that the text came from ---- */

void flags_warn_of_future(const char *name, uint64_t time_us)
{
    char given_time[TIME_TEXT_SIZE], now[TIME_TEXT_SIZE];

    if (time_us > wall_clock_us() + 1000000) {
        log_warning("%s: %s is in the future, as it is now %s. Check the time zone", name,
            time_text(time_us, given_time), time_text(wall_clock_us(), now));
    }
}

static int read_time(const char *name, const char *text, uint64_t *time_us)
{
    if (!parse_time(text, wall_clock_us(), time_us)) {
        return complain(EXIT_USAGE,
            "%s: \"%s\" is not a time. Write it with its zone, as in 2026-01-31T14:05:00Z or "
            "'2026-01-31 15:05 +01:00', or like '10m ago'",
            name, text);
    }
    flags_warn_of_future(name, *time_us);
    return EXIT_OK;
}

/* Parses a duration within the flag's limits. Returns an exit code. */
static int read_duration(const struct flag *flag, const char *name, const char *text, uint64_t *ms)
{
    char min[DURATION_TEXT_SIZE], max[DURATION_TEXT_SIZE];

    if (quantity_duration(text, flag->bare_ms, ms) && *ms >= flag->min && *ms <= flag->max) {
        return EXIT_OK;
    }
    if (flag->bare_ms == 0) {
        return complain(EXIT_USAGE, "%s: \"%s\" is not a duration from %s to 100 years, such as 30s, 10m, 12h or 7d",
            name, text, duration_text(flag->min, min));
    }
    return complain(EXIT_USAGE, "%s: \"%s\" is not a number of %sseconds or a duration such as 5s, from %s to %s", name,
        text, flag->bare_ms == 1 ? "milli" : "", duration_text(flag->min, min),
        duration_text(flag->max - flag->max % 86400000, max));
}

static int read_number(const struct flag *flag, const char *name, const char *text, uint64_t *number)
{
    bool is_size = flag->kind == FLAG_SIZE;
    bool is_read = is_size ? quantity_size(text, 1, number) : quantity_number(text, number);

    if (is_read && *number >= flag->min && *number <= flag->max) {
        return EXIT_OK;
    }
    return complain(EXIT_USAGE, "%s: \"%s\" is not a number from %llu to %llu%s", name, text,
        (unsigned long long)flag->min, (unsigned long long)flag->max,
        is_size ? " bytes. It may end in KB, MB or GB" : "");
}

static int add_item(const struct flag *flag, const char *name, const char *item)
{
    struct selection *s = &selections[flag_number(flag)];
    int (*compare)(const char *, const char *) = flag->kind == FLAG_TABLES ? strcasecmp : strcmp;

    for (unsigned i = 0; i < s->n; i++) {
        if (compare(s->items[i], item) == 0) {
            return EXIT_OK;
        }
    }
    if (s->n == SELECTION_MAX) {
        return complain(EXIT_USAGE, "%s: at most %d can be given", name, SELECTION_MAX);
    }
    s->items[s->n++] = item;
    return EXIT_OK;
}

/* Gives *out the items of a list. The command line's items have been added already, and a variable's have not. */
static int read_selection(const struct flag *flag, const char *name, const char *text, struct selection *out)
{
    const struct selection *s = &selections[flag_number(flag)];
    char *rest = NULL, *item = s->n == 0 ? strtok_r(trimmed(text, flag->syntax), ":\r\n", &rest) : NULL;
    int rv = EXIT_OK;

    for (; rv == EXIT_OK && item != NULL; item = strtok_r(NULL, ":\r\n", &rest)) {
        rv = add_item(flag, name, trimmed(item, flag->syntax));
    }
    *out = *s;
    return rv;
}

/* Takes a text, and refuses two likely mistakes. A URL may hold a secret, so the error does not repeat it. */
static int read_text(const struct flag *flag, const char *name, const char *text, const char **out)
{
    if (flag->separator == NULL && flag->syntax != SYNTAX_SQL && pasted_has_two_urls(text)) {
        return complain(EXIT_USAGE, "%s has two URLs, but takes only one. Leave one out", name);
    }
    if (flag->syntax == SYNTAX_SHELL && text[0] == '-') {
        return complain(
            EXIT_USAGE, "the value of %s is missing before %s: use %s %s", name, text, name, flag->argument);
    }
    *out = text;
    return EXIT_OK;
}

/* Parses the text by the flag's kind, and stores it in the flag's field of `fields`. Returns an exit code. */
static int read_value(const struct flag *flag, const char *name, const char *text, void *fields)
{
    void *field = (char *)fields + flag->offset;

    switch (flag->kind) {
    case FLAG_TEXT:
        return read_text(flag, name, text, field);
    case FLAG_TABLES:
    case FLAG_LIST:
        return read_selection(flag, name, text, field);
    case FLAG_SWITCH:
        return quantity_switch(text, field) ? EXIT_OK : complain(EXIT_USAGE, "%s: \"%s\" is not 0 or 1", name, text);
    case FLAG_NUMBER:
    case FLAG_SIZE:
        return read_number(flag, name, text, field);
    case FLAG_DURATION:
        return read_duration(flag, name, text, field);
    case FLAG_TIME:
        return read_time(name, text, field);
    default:
        return EXIT_OK;
    }
}

/* ---- groups ---- */

static const char *variable_of(const struct flag *flag)
{
    const char *text = flag->variable != NULL ? getenv(flag->variable) : NULL;

    return typed_is_blank(text) ? NULL : text;
}

/* Trims the flags' variables in the environment itself, because the library and the program of `dust run` read some of
 * them too. */
static int trim_variables(const struct request *r)
{
    const struct flag *flag;

    for (size_t i = 0; (flag = flag_at(i)) != NULL; i++) {
        const char *text = variable_of(flag);

        if (text != NULL && setenv(flag->variable, trimmed(text, flag->syntax), 1) != 0) {
            return complain(EXIT_FAILED, "out of memory");
        }
        if (variable_of(flag) != NULL && flag_belongs_to(flag, r->command) && r->given[i] == NULL &&
            stream_check_value(flag, flag->variable, variable_of(flag)) != EXIT_OK) {
            return EXIT_USAGE;
        }
    }
    return EXIT_OK;
}

/* Returns the flag that the group's other flags need, if it is missing. */
static const struct flag *missing_flag(const struct request *r, enum flag_group group)
{
    const char *name = group == GROUP_HTTP ? "--http" : "--archive";
    bool is_optional = group != GROUP_COMMAND && command_is_among(r->command, "serve run");
    const struct flag *flag = is_optional ? flag_find(r->command, name, strlen(name)) : NULL;

    return flag != NULL && r->given[flag_number(flag)] == NULL && variable_of(flag) == NULL ? flag : NULL;
}

/* Fills in the fields of one group of flags. */
int flags_read_group(const struct request *r, enum flag_group group, void *fields)
{
    const struct flag *flag, *missing = missing_flag(r, group);
    int rv = EXIT_OK;

    for (size_t i = 0; rv == EXIT_OK && (flag = flag_at(i)) != NULL; i++) {
        if (flag->group != group || !flag_belongs_to(flag, r->command)) {
            continue;
        }

        /* The command line comes first, then the variable, and then the default. */
        if (r->given[i] != NULL && missing != NULL) {
            rv = complain(EXIT_USAGE, "%s has no effect without %s. Add %s %s", flag->name, missing->name,
                missing->name, missing->argument);
        } else if (r->given[i] != NULL) {
            rv = read_value(flag, flag->name, r->given[i], fields);
        } else if (missing == NULL && variable_of(flag) != NULL) {
            rv = read_value(flag, flag->variable, variable_of(flag), fields);
        } else if (flag->initial != NULL) {
            rv = read_value(flag, flag->name, flag->initial, fields);
        }
    }
    return rv;
}

const char *flags_given(const struct request *r, const char *name)
{
    const struct flag *flag = flag_find(r->command, name, strlen(name));

    return flag != NULL ? r->given[flag_number(flag)] : NULL;
}

const char *flags_any_given(const struct request *r, enum flag_group group)
{
    const struct flag *flag;

    for (size_t i = 0; (flag = flag_at(i)) != NULL; i++) {
        if (flag->group == group && r->given[i] != NULL) {
            return flag->name;
        }
    }
    return NULL;
}

static int refuse_two_urls(const struct request *r)
{
    if (!command_is_among(r->command, "serve run archive")) {
        return complain(
            EXIT_USAGE, "`dust %s` reads one archive, but got two URLs as one. Leave one out", r->command->name);
    }
    return complain(EXIT_USAGE,
        "two URLs are given as one. Repeat --archive for each, or put only a space between them in DUST_ARCHIVE");
}

static int add_url(struct request *r, const char *url)
{
    if (pasted_has_two_urls(url)) {
        return refuse_two_urls(r);
    }
    for (unsigned i = 0; i < r->n_urls; i++) {
        if (strcmp(r->urls[i], url) == 0) {
            return EXIT_OK;
        }
    }
    if (r->n_urls == URLS_MAX) {
        return complain(EXIT_USAGE, "too many archives: at most %d URLs can be given", URLS_MAX);
    }
    r->urls[r->n_urls++] = url;
    return EXIT_OK;
}

/* Adds the URLs of DUST_ARCHIVE, which has white space between them. */
static int read_url_variable(struct request *r, const char *list)
{
    char *rest = NULL, *url = strtok_r(trimmed(list, SYNTAX_PLAIN), SPACE, &rest);
    int rv = EXIT_OK;

    while (rv == EXIT_OK && url != NULL) {
        char *next = strtok_r(NULL, SPACE, &rest);

        /* A comma or a semicolon before the next URL was meant as a separator, and would become a part of this one. */
        if (next != NULL && strchr(",;", url[strlen(url) - 1]) != NULL) {
            return refuse_two_urls(r);
        }
        rv = add_url(r, trimmed(url, SYNTAX_PLAIN));
        url = next;
    }
    return rv;
}

/* Completes the archives from DUST_ARCHIVE. Where the first argument is an archive or its member, the flag or the
 * variable can stand in for that. */
static int read_urls(struct request *r)
{
    const struct flag *flag = flag_find(r->command, "--archive", strlen("--archive"));
    bool is_argument = command_is_among(r->command, "restore history verify diff");
    bool has_argument = r->n >= r->command->min || (r->n != 0 && strstr(r->args[0], "://") != NULL);
    char named[REAL_PATH_SIZE];

    if (is_argument && has_argument && pasted_has_two_urls(r->args[0])) {
        return refuse_two_urls(r);
    }

    /* The argument is a member's path, so the URLs are that member's archives, and do not replace it. */
    if (is_argument && has_argument && is_member(database_named(r->args[0], named))) {
        is_argument = false;
    }
    if (flag != NULL && r->n_urls == 0 && variable_of(flag) != NULL && !(is_argument && has_argument)) {
        int rv = read_url_variable(r, variable_of(flag));

        if (rv != EXIT_OK) {
            return rv;
        }
    }
    if (is_argument && r->n_urls != 0) {
        memmove((void *)(r->args + 1), (void *)r->args, (size_t)r->n * sizeof *r->args);
        r->args[0] = (char *)r->urls[0];
        r->n++;
    }
    return EXIT_OK;
}

/* ---- the command line ---- */

/* Returns whether the word after the flag `taker` is a flag itself, so that the value is missing. */
static bool is_another_flag(const struct command *c, const struct flag *taker, const char *word)
{
    size_t n = strcspn(word, "=");
    const struct flag *flag;

    if (strcmp(word, "--help") == 0) {
        return true;
    }

    /* SQL is searched for comments too, which begin with two hyphens. So there only the subcommand's own flags
     * count. */
    if (taker->syntax == SYNTAX_SQL) {
        return flag_find(c, word, n) != NULL;
    }
    for (size_t i = 0; (flag = flag_at(i)) != NULL; i++) {
        if (strlen(flag->name) == n && memcmp(flag->name, word, n) == 0) {
            return true;
        }
    }
    return strcmp(word, "--") == 0 || strcmp(word, "-h") == 0;
}

/* Records a value for the flag, from the command line or the file of flags. Returns an exit code. */
static int take_value(struct request *r, const struct flag *flag, const char *value)
{
    size_t number = flag_number(flag);
    bool is_another = r->given[number] != NULL && strcmp(r->given[number], value) != 0;

    if (*value == '\0' && (flag->group == GROUP_ARCHIVE || flag->group == GROUP_HTTP)) {
        return complain(EXIT_USAGE, "the value of %s is empty: use %s %s", flag->name, flag->name,
            flag->argument != NULL ? flag->argument : "alone");
    }

    if (stream_check_value(flag, flag->name, value) != EXIT_OK) {
        return EXIT_USAGE;
    }

    /* A repeated flag either adds to its value, or replaces it. check_repeats() judges a replacement later. */
    if (is_another && flag->separator != NULL) {
        value = joined(r->given[number], flag->separator, value);
    } else if (is_another && !flag_adds(flag)) {
        was_replaced[number] = true;
    }
    r->given[number] = value;
    if (flag->kind == FLAG_OPTION) {
        return member_options_set(r, flag->option, value);
    }
    if (flag->kind == FLAG_TABLES || flag->kind == FLAG_LIST) {
        return add_item(flag, flag->name, value);
    }
    return flag->kind == FLAG_URL ? add_url(r, value) : EXIT_OK;
}

static int take_untrimmed_value(struct request *r, const struct flag *flag, const char *value)
{
    return take_value(r, flag, trimmed(value, flag->syntax));
}

/* Refuses, or warns of, each flag whose value a later one has replaced. Returns an exit code. */
static int check_repeats(const struct request *r)
{
    bool is_range = flags_given(r, "--since") != NULL;
    const struct flag *flag;

    for (size_t i = 0; (flag = flag_at(i)) != NULL; i++) {
        if (!was_replaced[i]) {
            continue;
        }
        if (flag->repeat == REPEAT_REFUSED) {
            return complain(
                EXIT_USAGE, "`dust %s` takes %s only once. Run it for each value", r->command->name, flag->name);
        }
        if (flag->repeat == REPEAT_ONLY_IN_RANGE && !is_range) {
            return complain(EXIT_USAGE,
                "`dust %s` takes %s only once. Run it for each transaction, or begin a range with --since",
                r->command->name, flag->name);
        }
        if (flag->repeat == REPEAT_WARNS) {
            log_warning("%s is given more than once, and only the last one counts", flag->name);
        }
    }
    return EXIT_OK;
}

/* Takes the flag at argv[*i], and its value there or in the next argument. */
static int take_flag(struct request *r, int argc, char **argv, int *i)
{
    const char *word = argv[*i], *value = strchr(word, '=');
    const struct flag *flag = flag_find(r->command, word, strcspn(word, "="));

    if (flag == NULL && r->command->id == COMMAND_SERVE &&
        flag_find(command_named("run"), word, strcspn(word, "=")) != NULL) {
        return complain(EXIT_USAGE,
            "`dust serve` has no option %s, because it runs no program. Start the program with `dust run`", word);
    }
    if (flag == NULL) {
        return complain(EXIT_USAGE, "`dust %s` has no option %s. Run `dust %s --help` to list its options",
            r->command->name, word, r->command->name);
    }
    if (value != NULL && flag->argument == NULL && flag->group == GROUP_COMMAND) {
        return complain(EXIT_USAGE, "%s does not take a value", flag->name);
    }
    if (value == NULL && flag->argument != NULL && *i + 1 >= argc) {
        return complain(EXIT_USAGE, "the value of %s is missing: use %s %s", word, word, flag->argument);
    }
    if (value == NULL && flag->argument != NULL && is_another_flag(r->command, flag, argv[*i + 1])) {
        return complain(EXIT_USAGE,
            "the value of %s is missing before %.*s: use %s %s. If that is the value, join the two with '='", word,
            (int)strcspn(argv[*i + 1], "="), argv[*i + 1], word, flag->argument);
    }

    /* The value follows the '=', or is the next argument. A switch alone means 1. */
    value = value != NULL ? value + 1 : flag->argument == NULL ? "1" : argv[++*i];
    return take_untrimmed_value(r, flag, value);
}

/* A program's arguments, the name of a database to drop, and the statements of `dust sql` stay as they are. */
static char *trimmed_argument(const struct request *r, char *word)
{
    enum command_id id = r->command->id;
    char *text;

    if (command_runs_program(r->command) || (id == COMMAND_DROP && r->n == 1)) {
        return word;
    }
    text = trimmed(word, id == COMMAND_UNDO && r->n == 1 ? SYNTAX_SQL : SYNTAX_PLAIN);
    return id == COMMAND_SQL && access(text, F_OK) != 0 ? word : text;
}

/* SQL can begin with a comment, and so with two hyphens. */
static bool is_flag(const struct command *c, const char *word)
{
    return word[0] == '-' && word[1] == '-' &&
           !(c->id == COMMAND_SQL && (strchr(word, '\n') != NULL || isspace((unsigned char)word[2])));
}

/* Sorts the words after the subcommand into flags and arguments. With --help it prints the help and exits. Returns an
 * exit code. */
static int take_words(struct request *r, int argc, char **argv)
{
    bool flags_have_ended = false;
    int rv = EXIT_OK;

    for (int i = 2; rv == EXIT_OK && i < argc; i++) {
        if (!flags_have_ended && strcmp(argv[i], "--") == 0) {
            flags_have_ended = true;
        } else if (!flags_have_ended && (strcmp(argv[i], "--help") == 0 || strcmp(argv[i], "-h") == 0)) {
            help_one(r->command, stdout);
            exit(EXIT_OK);
        } else if (!flags_have_ended && is_flag(r->command, argv[i])) {
            rv = take_flag(r, argc, argv, &i);
        } else {
            r->args[r->n] = trimmed_argument(r, argv[i]);
            r->n++;
            r->n_before_end_of_flags += !flags_have_ended;

            /* Whatever follows the name of a program is that program's, even without "--". */
            flags_have_ended = flags_have_ended || (command_runs_program(r->command) && r->n >= r->command->min);
        }
    }
    return rv;
}

static int count_arguments(const struct request *r)
{
    const struct command *c = r->command;

    if (r->n < c->min) {
        complain(EXIT_USAGE, "too few arguments for `dust %s`", c->name);
    } else if (c->max >= 0 && r->n > c->max) {
        complain(EXIT_USAGE, "unexpected argument '%s' for `dust %s`", r->args[c->max], c->name);
    } else {
        return EXIT_OK;
    }
    help_one(c, stderr);
    return EXIT_USAGE;
}

static int choose_log_format(const char *format)
{
    if (format != NULL && typed_is(format, "json")) {
        json_log_turn_on();
    } else if (format != NULL && !typed_is(format, "text")) {
        return complain(EXIT_USAGE, "--log-format (DUST_LOG_FORMAT): \"%s\" is not text or json", format);
    }
    return EXIT_OK;
}

/* Builds the request from the command line, the file of flags and the variables, and checks it. */
int flags_read_command_line(struct request *r, int argc, char **argv)
{
    int rv = take_words(r, argc, argv);

    if (rv == EXIT_OK) {
        stream_imply_input(r);
        rv = config_flags_apply(r, take_untrimmed_value);
    }
    if (rv == EXIT_OK) {
        rv = trim_variables(r);
    }
    if (rv == EXIT_OK) {
        rv = flags_read_group(r, GROUP_COMMAND, r);
    }
    if (rv == EXIT_OK) {
        rv = read_urls(r);
    }
    if (rv == EXIT_OK) {
        /* Count only now, because the file of flags or an archive's URL may have supplied an argument. */
        rv = count_arguments(r);
    }
    if (rv == EXIT_OK) {
        rv = stream_check_arguments(r);
    }
    if (rv == EXIT_OK) {
        rv = choose_log_format(r->log_format);
    }
    if (rv == EXIT_OK) {
        rv = check_repeats(r);
    }
    if (rv == EXIT_OK && r->command->id != COMMAND_RUN && flags_given(r, "--timeout") != NULL) {
        member_options_set_timeout(r, r->given_timeout_ms);
    }
    return rv;
}
