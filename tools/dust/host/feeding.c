#include "tools/dust/host/feeding.h"

#include <stdio.h>
#include <string.h>

#include "tools/dust/changes/feed/feed.h"
#include "tools/dust/changes/webhook/webhook.h"
#include "tools/dust/cli/archive_library.h"
#include "tools/dust/cli/flags.h"
#include "tools/dust/common/complain.h"

static const struct request *request; /* NULL: no feed */
static struct feed *feed;
static struct feed_cursor start;
static struct webhook_options webhook_options;
static struct webhook *webhook;

static int configure_webhook(const struct request *r)
{
    static char origin[URL_ORIGIN_SIZE];
    const char *name = flags_given(r, "--webhook") != NULL ? "--webhook" : "DUST_WEBHOOK";
    const struct archive_module *module;
    struct err e;

    if (archive_library_load(NULL, 0, &module) != EXIT_OK) {
        return complain(EXIT_FAILED, "%s needs the library for archives, which makes its requests", name);
    }
    if (module->http.check_url(r->webhook, origin, &e) != DUST_OK) {
        return complain(EXIT_USAGE, "%s: %s", name, e.text);
    }
    webhook_options = (struct webhook_options){.url = r->webhook, .origin = origin, .http = &module->http};
    return EXIT_OK;
}

int feeding_configure(const struct request *r)
{
    request = r->changes || r->webhook != NULL ? r : NULL;
    if (request == NULL && flags_given(r, "--changes-keep") != NULL) {
        return complain(EXIT_USAGE, "--changes-keep has no effect without --changes. Add --changes");
    }
    return r->webhook != NULL ? configure_webhook(r) : EXIT_OK;
}

static void log_once(const char *what, const struct err *e, void (*log)(const char *line))
{
    static struct err logged;
    char line[ERR_TEXT_MAX + 64];

    if (strcmp(e->text, logged.text) != 0) {
        logged = *e;
        snprintf(line, sizeof line, "%scannot start the %s yet: %s", label_of_failure(e->code), what, e->text);
        log(line);
    }
}

/* Starts the change feed and then the webhook, if they are wanted and not running yet. */
void feeding_tick(const char *path, void (*log)(const char *line))
{
    static struct feed_options options;
    static bool has_tried;
    struct err e;

    if (request != NULL && feed == NULL) {
        options = (struct feed_options){path, NULL, request->changes_keep, log, has_tried};
        has_tried = true;
        if (archive_library_api(&options.api) == EXIT_OK && feed_start(&options, &feed, &start, &e) != DUST_OK) {
            log_once("change feed", &e, log);
        }
    }
    if (feed != NULL && webhook_options.url != NULL && webhook == NULL) {
        webhook_options.path = path;
        webhook_options.log = log;
        webhook_options.start = start;
        if (webhook_start(&webhook_options, &webhook, &e) != DUST_OK) {
            log_once("webhook", &e, log);
        }
    }
}

int feeding_stop(void)
{
    if (webhook != NULL) {
        webhook_stop(webhook);
        webhook = NULL;
    }
    if (feed != NULL) {
        feed_stop(feed);
        feed = NULL;
    }
    return EXIT_OK;
}
