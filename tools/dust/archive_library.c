#include "tools/dust/archive_library.h"

#include <stddef.h>
#include <stdio.h>
#include <unistd.h>

#include "tools/common/complain.h"
#include "tools/common/json_log.h"
#include "tools/common/libraries.h"
#include "tools/common/member_file.h"
#include "vfs/util/clock.h"

#define TERMINAL_EVERY_MS 100u
#define FIRST_LINE_MS 1000u
#define LINE_EVERY_MS 5000u

_Static_assert(offsetof(struct archive_module, version) == 0, "module_load reads it");

static const struct module_file library = {
    .name = ARCHIVE_MODULE_FILE,
    .symbol = ARCHIVE_MODULE_SYMBOL,
    .not_built = "this dust was built without support for archives, " ARCHIVE_MODULE_FILE
                 ". Install the development files of libcurl and zstd, and build it again. On Debian or Ubuntu: sudo "
                 "apt-get install libcurl4-openssl-dev libzstd-dev",
    .needs = "archives need libcurl and zstd",
    .remedy = "On Debian or Ubuntu, run: sudo apt-get install libcurl4 libzstd1 ca-certificates. On Fedora: sudo dnf "
              "install libcurl libzstd",
};

int archive_library_load(const char *const *urls, unsigned n_urls, const struct archive_module **out)
{
    const struct archive_module *module = module_load(&library);
    int rv = module != NULL ? EXIT_OK : EXIT_FAILED;
    struct err e;

    for (unsigned i = 0; rv == EXIT_OK && i < n_urls; i++) {
        rv = module->check_url(urls[i], &e) == DUST_OK ? EXIT_OK : complain(EXIT_USAGE, "%s", e.text);
    }
    *out = module;
    return rv;
}

int archive_library_api(const struct archive_api **out)
{
    return private_api_get(ARCHIVE_API_TYPE, (const void **)out) ? EXIT_OK : complain(EXIT_FAILED, OTHER_LIBRARY);
}

int archive_complain(const char *url, const struct err *e)
{
    archive_clear_progress();
    return complain(EXIT_FAILED, "%s: %s", url, e->text);
}

static struct {
    uint64_t next_ms;
    bool is_shown;
} progress;

void archive_show_progress(const char *what, uint64_t done, uint64_t total)
{
    uint64_t now = clock_ms();
    unsigned percent = done < total ? (unsigned)(100.0 * (double)done / (double)total) : 100;

    if (now < progress.next_ms) {
        return;
    }
    if (isatty(STDERR_FILENO) && !json_log_is_on()) {
        fprintf(stderr, "%s: %u%%\033[K\r", what, percent); /* the cursor waits where the next output belongs */
        progress.is_shown = true;
        progress.next_ms = now + TERMINAL_EVERY_MS;
    } else if (progress.next_ms == 0) {
        progress.next_ms = now + FIRST_LINE_MS;
    } else {
        if (json_log_is_on()) {
            log_event("%s: %u%%", what, percent);
        } else {
            fprintf(stderr, "%s: %u%%\n", what, percent);
        }
        progress.next_ms = now + LINE_EVERY_MS;
    }
}

void archive_clear_progress(void)
{
    if (progress.is_shown) {
        fputs("\033[K", stderr);
        progress.is_shown = false;
        progress.next_ms = 0;
    }
}

void archive_warn(const char *line)
{
    archive_clear_progress();
    log_warning("%s", line);
}
