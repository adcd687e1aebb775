#include "tools/dust/cli/archive_library.h"

#include <stddef.h>
#include <stdio.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/common/json_log.h"
#include "tools/dust/common/libraries.h"
#include "tools/dust/common/member_file.h"
#include "tools/dust/common/progress_line.h"
#include "tools/dust/common/text.h"
#include "vfs/util/clock.h"

#define FIRST_LINE_MS 1000u

_Static_assert(offsetof(struct archive_module, version) == 0, "module_load reads it");

static const struct module_file library = {
    .name = ARCHIVE_MODULE_FILE,
    .symbol = ARCHIVE_MODULE_SYMBOL,
    .not_built =
        "this dust was built without support for archives, " ARCHIVE_MODULE_FILE
        ". Install the development files of libcurl, zstd and Nettle, and build it again. On Debian or Ubuntu: sudo "
        "apt-get install libcurl4-openssl-dev libzstd-dev nettle-dev",
    .needs = "archives need libcurl, zstd and Nettle",
    .remedy = "On Debian or Ubuntu, run: sudo apt-get install libcurl4 libzstd1 ca-certificates. On Fedora: sudo dnf "
              "install libcurl libzstd nettle",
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

static struct progress_line progress;

/* Shows on stderr how far a long operation on an archive has come, as a percentage. */
void archive_show_progress(const char *what, uint64_t done, uint64_t total)
{
    unsigned percent = done < total ? (unsigned)(100.0 * (double)done / (double)total) : 100;
    char text[128];

    /* Without a terminal, a line stays in the log, so work that ends quickly prints none. */
    if (progress.next_ms == 0 && !progress_has_terminal()) {
        progress.next_ms = clock_ms() + FIRST_LINE_MS;
    }
    if (!progress_line_is_due(&progress)) {
        return;
    }
    snprintf(text, sizeof text, "%s: %u%%", what, percent);
    if (progress_has_terminal()) {
        progress_line_draw(&progress, text);
    } else if (json_log_is_on()) {
        log_line(text);
    } else {
        fprintf(stderr, "%s\n", text);
    }
}

void archive_clear_progress(void)
{
    progress_line_clear(&progress);
}

void archive_warn(const char *line)
{
    archive_clear_progress();
    log_warning("%s", line);
}

void archive_warn_of_wait(const char *line)
{
    log_warning("%s", line);
}

void archive_say(const char *line)
{
    archive_clear_progress();
    print_line("%s", line);
    fflush(stdout);
}
