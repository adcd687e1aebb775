#include "tools/dust/archive_flags.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "tools/common/complain.h"
#include "tools/common/times.h"
#include "vfs/util/typed.h"
#include "vfs/util/wall_clock.h"

#define NAME_COLUMNS 22
#define INTERVAL_MS 1000u
#define SHORTEST_MS 1000u /* of --keep and --snapshot-every */
#define GENERATION_MAX 9999u

enum flag {
    TO,
    ARCHIVE,
    KEY,
    KEEP,
    SNAPSHOT_EVERY,
    INTERVAL,
    ONCE,
    IF_EMPTY,
    AT,
    INDEX,
    BEFORE,
    GENERATION,
    GREP,
    SINCE,
    FLAGS
};

struct archive_flag {
    const char *name, *argument, *variable;
    const char *commands; /* each between spaces */
    const char *help;
};

static const struct archive_flag flags[FLAGS] = {
    [TO] = {"--to", "URL", "DUST_ARCHIVE", " archive ", "file:///PATH or s3://BUCKET/PREFIX; may be repeated"},
    [ARCHIVE] = {"--archive", "URL", "DUST_ARCHIVE", " serve run ",
        "back up continuously to this URL; may be repeated"},
    [KEY] = {"--archive-key", "FILE", "DUST_ARCHIVE_KEY", " serve run archive restore history verify ",
        "key from `dust key` that the archive is encrypted with"},
    [KEEP] = {"--keep", "DURATION", "DUST_ARCHIVE_KEEP", " serve run archive ",
        "how far back a restore can go (default: as before, or 7d)"},
    [SNAPSHOT_EVERY] = {"--snapshot-every", "DURATION", "DUST_ARCHIVE_SNAPSHOT_EVERY", " serve run archive ",
        "time between snapshots (default 24h, or half of --keep)"},
    [INTERVAL] = {"--archive-interval", "DURATION", "DUST_ARCHIVE_INTERVAL", " serve run archive ",
        "time between uploads of the log (default 1s)"},
    [ONCE] = {"--once", NULL, NULL, " archive ", "upload what is committed now, and exit"},
    [IF_EMPTY] = {"--restore-if-empty", NULL, "DUST_RESTORE_IF_EMPTY", " serve run ",
        "begin a new cluster with the data in the archive"},
    [AT] = {"--at", "TIME", NULL, " restore ", "restore to this time, with its zone, or like '10m ago'"},
    [INDEX] = {"--index", "N", NULL, " restore ", "restore to this log index"},
    [BEFORE] = {"--before", "TEXT", NULL, " restore ", "stop before the newest transaction with this SQL"},
    [GENERATION] = {"--generation", "N", NULL, " restore ", "use this generation of the archive only"},
    [GREP] = {"--grep", "TEXT", NULL, " history ", "only transactions whose SQL has this text, in any case"},
    [SINCE] = {"--since", "TIME", NULL, " history ", "only transactions from this time on"},
};

static const char *given[FLAGS];
static struct archive_settings settings;

static bool belongs_to(const struct archive_flag *flag, const struct command *c)
{
    char word[32];

    snprintf(word, sizeof word, " %s ", c->name);
    return strstr(flag->commands, word) != NULL;
}

const struct archive_flag *archive_flags_find(const struct command *c, const char *name, size_t n)
{
    for (const struct archive_flag *flag = flags; flag < flags + FLAGS; flag++) {
        if (strlen(flag->name) == n && memcmp(flag->name, name, n) == 0 && belongs_to(flag, c)) {
            return flag;
        }
    }
    return NULL;
}

const char *archive_flags_argument(const struct archive_flag *flag)
{
    return flag->argument;
}

const char *archive_flags_any_given(void)
{
    for (enum flag i = 0; i < FLAGS; i++) {
        if (given[i] != NULL) {
            return flags[i].name;
        }
    }
    return NULL;
}

bool archive_flags_has_once(void)
{
    return given[ONCE] != NULL;
}

void archive_flags_help(const struct command *c, FILE *out)
{
    for (const struct archive_flag *flag = flags; flag < flags + FLAGS; flag++) {
        char name[64];

        if (!belongs_to(flag, c)) {
            continue;
        }
        if (snprintf(name, sizeof name, "%s %s", flag->name, flag->argument != NULL ? flag->argument : "") >
            NAME_COLUMNS) {
            fprintf(out, "  %s\n", name);
            name[0] = '\0';
        }
        fprintf(out, "  %-*s %s\n", NAME_COLUMNS, name, flag->help);
    }
}

/* ---- values ---- */

static int add_url(const char *url)
{
    struct archiver_options *o = &settings.archiver;

    for (unsigned i = 0; i < o->n_urls; i++) {
        if (strcmp(o->urls[i], url) == 0) {
            return EXIT_OK;
        }
    }
    if (o->n_urls == ARCHIVE_TARGETS_MAX) {
        return complain(EXIT_USAGE, "too many archives: at most %d URLs can be given", ARCHIVE_TARGETS_MAX);
    }
    o->urls[o->n_urls++] = url;
    return EXIT_OK;
}

/* The variable may hold several URLs, with white space between them. */
static int add_urls(const char *list)
{
    static char *copy; /* lives as long as the process */
    char *rest = NULL;
    char *url;
    int rv = EXIT_OK;

    copy = strdup(list);
    if (copy == NULL) {
        return complain(EXIT_FAILED, "out of memory");
    }
    url = strtok_r(copy, " \t\r\n", &rest);
    while (rv == EXIT_OK && url != NULL) {
        rv = add_url(url);
        url = strtok_r(NULL, " \t\r\n", &rest);
    }
    return rv;
}

int archive_flags_set(const struct archive_flag *flag, const char *value)
{
    if (*value == '\0') {
        return complain(EXIT_USAGE, "the value of %s is empty: use %s %s", flag->name, flag->name,
            flag->argument != NULL ? flag->argument : "alone");
    }
    given[flag - flags] = value;
    return flag == &flags[TO] || flag == &flags[ARCHIVE] ? add_url(value) : EXIT_OK;
}

static int read_duration(const char *name, const char *text, uint64_t shortest_ms, uint64_t *ms)
{
    if (!parse_duration(text, ms) || *ms < shortest_ms) {
        return complain(EXIT_USAGE, "%s: \"%s\" is not a duration from %s to 100 years, such as 30s, 10m, 12h or 7d",
            name, text, shortest_ms == 1 ? "1ms" : "1s");
    }
    return EXIT_OK;
}

static int read_time(const char *name, const char *text, uint64_t *time_us)
{
    if (!parse_time(text, wall_clock_us(), time_us)) {
        return complain(EXIT_USAGE,
            "%s: \"%s\" is not a time. Write it with its zone, as in 2026-01-31T14:05:00Z or "
            "'2026-01-31 15:05 +01:00', or like '10m ago'",
            name, text);
    }
    if (*time_us > wall_clock_us() + 1000000) {
        char given_time[TIME_TEXT_SIZE], now[TIME_TEXT_SIZE];

        complain(EXIT_OK, "warning: %s: %s is in the future, as it is now %s. Check the time zone", name,
            time_text(*time_us, given_time), time_text(wall_clock_us(), now));
    }
    return EXIT_OK;
}

static int read_number(const char *name, const char *text, uint64_t least, uint64_t most, uint64_t *number)
{
    char *end;

    errno = 0;
    *number = strtoull(text, &end, 10);
    if (*text < '0' || *text > '9' || *end != '\0' || errno != 0 || *number < least || *number > most) {
        return complain(EXIT_USAGE, "%s: \"%s\" is not a number that `dust history` could show", name, text);
    }
    return EXIT_OK;
}

static int read_switch(const char *name, const char *text, bool *on)
{
    static const char *const words[] = {"0", "1", "false", "true", "no", "yes", "off", "on"};

    for (size_t i = 0; i < sizeof words / sizeof words[0]; i++) {
        if (typed_is(text, words[i])) {
            *on = i % 2 == 1;
            return EXIT_OK;
        }
    }
    return complain(EXIT_USAGE, "%s: \"%s\" is not 0 or 1", name, text);
}

static int read_key(const char *name, const char *path)
{
    struct err e;

    return keys_read(path, &settings.archiver.keys, &e) == DUST_OK ? EXIT_OK
                                                                   : complain(EXIT_FAILED, "%s: %s", name, e.text);
}

static int want(enum wanted wanted)
{
    if (settings.wanted != WANTED_END) {
        return complain(EXIT_USAGE, "--at, --index and --before each choose a point: give only one of them");
    }
    settings.wanted = wanted;
    return EXIT_OK;
}

static int read_value(enum flag flag, const char *name, const char *text)
{
    uint64_t number = 0;
    int rv;

    switch (flag) {
    case KEY:
        return read_key(name, text);
    case KEEP:
        return read_duration(name, text, SHORTEST_MS, &settings.archiver.keep_ms);
    case SNAPSHOT_EVERY:
        return read_duration(name, text, SHORTEST_MS, &settings.archiver.snapshot_every_ms);
    case INTERVAL:
        return read_duration(name, text, 1, &settings.archiver.interval_ms);
    case ONCE:
        return read_switch(name, text, &settings.once);
    case IF_EMPTY:
        return read_switch(name, text, &settings.restore_if_empty);
    case AT:
        return want(WANTED_TIME) == EXIT_OK ? read_time(name, text, &settings.value) : EXIT_USAGE;
    case INDEX:
        return want(WANTED_INDEX) == EXIT_OK ? read_number(name, text, 0, INT64_MAX, &settings.value) : EXIT_USAGE;
    case BEFORE:
        settings.before = text;
        return want(WANTED_BEFORE);
    case GENERATION:
        rv = read_number(name, text, 1, GENERATION_MAX, &number);
        settings.generation = (unsigned)number;
        return rv;
    case GREP:
        settings.grep = text;
        return EXIT_OK;
    case SINCE:
        return read_time(name, text, &settings.since_us);
    default:
        return given[flag] == NULL ? add_urls(text) : EXIT_OK;
    }
}

int archive_flags_finish(const struct command *c, struct archive_settings **out)
{
    struct archiver_options *o = &settings.archiver;
    int rv = EXIT_OK;

    *out = &settings;
    o->interval_ms = INTERVAL_MS;
    for (enum flag i = 0; rv == EXIT_OK && i < FLAGS; i++) {
        const char *variable = flags[i].variable != NULL && belongs_to(&flags[i], c) ? getenv(flags[i].variable) : NULL;
        bool is_idle = (c->id == COMMAND_SERVE || c->id == COMMAND_RUN) && i > ARCHIVE && o->n_urls == 0;

        if (given[i] != NULL && is_idle) {
            rv = complain(EXIT_USAGE, "%s has no effect without --archive. Add --archive URL", flags[i].name);
        } else if (given[i] != NULL) {
            rv = read_value(i, flags[i].name, given[i]);
        } else if (variable != NULL && !typed_is_blank(variable) && (!is_idle || i == IF_EMPTY)) {
            rv = read_value(i, flags[i].variable, variable);
        }
    }
    if (rv == EXIT_OK && settings.restore_if_empty && o->n_urls == 0) {
        rv = complain(EXIT_USAGE, "DUST_RESTORE_IF_EMPTY needs an archive. Set DUST_ARCHIVE, or add --archive URL");
    }
    return rv;
}
