#include "tools/dust/feeding.h"

#include <stdio.h>
#include <string.h>

#include "tools/changes/feed/feed.h"
#include "tools/common/complain.h"
#include "tools/dust/archive_library.h"
#include "tools/dust/flags.h"

static const struct request *request; /* NULL: no feed */
static struct feed *feed;

int feeding_configure(const struct request *r)
{
    if (!r->changes && flags_given(r, "--changes-keep") != NULL) {
        return complain(EXIT_USAGE, "--changes-keep has no effect without --changes. Add --changes");
    }
    request = r->changes ? r : NULL;
    return EXIT_OK;
}

bool feeding_is_on(void)
{
    return request != NULL;
}

void feeding_tick(const char *path, void (*log)(const char *line))
{
    static struct feed_options options;
    static struct err logged;
    char line[ERR_TEXT_MAX + 64];
    struct err e;

    if (request == NULL || feed != NULL) {
        return;
    }
    options = (struct feed_options){path, NULL, request->changes_keep, log};
    if (archive_library_api(&options.api) == EXIT_OK && feed_start(&options, &feed, &e) != DUST_OK &&
        strcmp(e.text, logged.text) != 0) {
        logged = e;
        snprintf(line, sizeof line, "error: cannot start the change feed yet: %s", e.text);
        log(line);
    }
}

void feeding_stop(void)
{
    if (feed != NULL) {
        feed_stop(feed);
        feed = NULL;
    }
}
