#include "tools/dust/cli/archive_settings.h"

#include <stdlib.h>
#include <string.h>

#include "tools/dust/cli/flags.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/times.h"
#include "vfs/util/quantity.h"
#include "vfs/util/typed.h"
#include "vfs/util/wall_clock.h"

static int choose_point(const struct request *r, struct archive_settings *s)
{
    bool at = flags_given(r, "--at") != NULL, index = flags_given(r, "--index") != NULL;
    bool before = flags_given(r, "--before") != NULL;

    if (at + index + before > 1) {
        return complain(EXIT_USAGE, "--at, --index and --before each choose a point: give only one of them");
    }
    s->wanted = at ? WANTED_TIME : index ? WANTED_INDEX : before ? WANTED_BEFORE : WANTED_END;
    return EXIT_OK;
}

/* Parses --since as an index or a time, and checks that it is not after the end of the range. Returns an exit code. */
static int read_since(struct archive_settings *s)
{
    bool is_index = s->since == NULL || quantity_number(s->since, &s->since_value);

    s->since_kind = is_index ? WANTED_INDEX : WANTED_TIME;
    if (!is_index && !parse_time(s->since, wall_clock_us(), &s->since_value)) {
        return complain(EXIT_USAGE,
            "--since: \"%s\" is neither an index nor a time. Write a time with its zone, as in 2026-01-31T14:05:00Z, "
            "or like '10m ago'",
            s->since);
    }
    if (s->since != NULL && s->since_kind == s->wanted && s->since_value > s->value) {
        return complain(EXIT_USAGE, "--since is after %s. Swap the two", is_index ? "--index" : "--at");
    }
    if (!is_index) {
        flags_warn_of_future("--since", s->since_value);
    }
    return EXIT_OK;
}

static int read_key(const struct request *r, struct archive_settings *s)
{
    const char *name = flags_given(r, "--archive-key") != NULL ? "--archive-key" : "DUST_ARCHIVE_KEY";
    struct err e;

    if (s->key_path != NULL && keys_read(s->key_path, &s->archiver.keys, &e) != DUST_OK) {
        return complain(EXIT_FAILED, "%s: %s", name, e.text);
    }
    return EXIT_OK;
}

/* Refuses DUST_RESTORE_IF_EMPTY without an archive. Other variables are ignored without an archive. With this one
 * ignored, a lost database would come up empty. */
static int check_restore_variable(const struct request *r, const struct archive_settings *s)
{
    const char *text = getenv("DUST_RESTORE_IF_EMPTY");
    bool is_on = true;

    if (s->archiver.n_urls != 0 || !command_is_among(r->command, "serve run") || typed_is_blank(text) ||
        (quantity_switch(text, &is_on) && !is_on)) {
        return EXIT_OK;
    }
    return complain(EXIT_USAGE, "DUST_RESTORE_IF_EMPTY needs an archive. Set DUST_ARCHIVE, or add --archive URL");
}

/* Gives the settings for archives, which the first call reads from the flags, the variables and the key file. */
int archive_settings_read(const struct request *r, struct archive_settings **out)
{
    static struct archive_settings settings;
    static bool is_read;
    int rv;

    *out = &settings;
    if (is_read) {
        return EXIT_OK;
    }
    is_read = true;
    rv = choose_point(r, &settings);
    memcpy((void *)settings.archiver.urls, (const void *)r->urls, sizeof r->urls);
    settings.archiver.n_urls = r->n_urls;
    if (rv == EXIT_OK) {
        rv = flags_read_group(r, GROUP_ARCHIVE, &settings);
    }
    if (rv == EXIT_OK) {
        rv = read_since(&settings);
    }
    if (rv == EXIT_OK) {
        rv = read_key(r, &settings);
    }
    return rv == EXIT_OK ? check_restore_variable(r, &settings) : rv;
}
