#include "tools/dust/archive/core/module.h"

#include "ext/util/version.h"
#include "tools/dust/archive/restore/readers.h"
#include "tools/dust/archive/target/target.h"
#include "tools/dust/archive/upload/archiver.h"

static int check_url(const char *url, struct err *e)
{
    struct target *t;
    int rv = target_open(url, NULL, (struct retries){.for_ms = 0}, &t, e);

    if (rv == DUST_OK) {
        target_close(t);
    }
    return rv;
}

__attribute__((visibility("default"))) const struct archive_module dust_archive_module = {
    .version = DUST_VERSION_TEXT,
    .check_url = check_url,
    .start = archiver_start,
    .is_refused = archiver_is_refused,
    .is_foreign = archiver_is_foreign,
    .finish = archiver_finish,
    .stop = archiver_stop,
    .summarize = summary_read,
    .restore = restore_run,
    .find = restore_find,
    .survey = restore_survey,
    .find_end = summary_find_end,
    .abandon_restore = restore_abandon,
    .history = history_run,
    .verify = verify_run,
    .http = {.check_url = http_client_check_url,
        .open = http_client_open,
        .send = http_client_send,
        .close = http_client_close,
        .get = http_client_get},
    .relay = http_relay_send,
};
