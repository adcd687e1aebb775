#include "tools/dust/http.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stddef.h>

#include "tools/common/complain.h"
#include "tools/common/libraries.h"
#include "tools/dust/examination.h"
#include "tools/dust/ready.h"

_Static_assert(READY_TEXT_MAX == HTTP_ERROR_MAX, "the server calls ready_probe");
_Static_assert(offsetof(struct http_module, version) == 0, "module_load reads it");

static const struct module_file library = {
    .name = HTTP_MODULE_FILE,
    .symbol = HTTP_MODULE_SYMBOL,
    .not_built = "--http: this dust was built without its HTTP server, " HTTP_MODULE_FILE
                 ". Install the development files of libmicrohttpd, json-c, GnuTLS and zlib, and build it again. On "
                 "Debian or Ubuntu: sudo apt-get install libmicrohttpd-dev libjson-c-dev libgnutls28-dev zlib1g-dev",
    .needs = "--http needs libmicrohttpd, json-c, GnuTLS and zlib",
    .remedy = "On Debian or Ubuntu, run: sudo apt-get install libmicrohttpd12 libjson-c5. On Fedora: sudo dnf install "
              "libmicrohttpd json-c",
};

static const struct http_module *module;
static struct server *server;
static atomic_uint unwritten;
static unsigned lost;

/* Loads the HTTP module and starts its server, if --http was given. */
int http_start(struct http_options options)
{
    char error[HTTP_ERROR_MAX];

    if (options.listen == NULL) {
        return EXIT_OK;
    }
    module = module_load(&library);
    if (module == NULL) {
        return EXIT_FAILED;
    }
    options.unwritten = &unwritten;
    options.ready = ready_probe;
    options.examine_files = examine_files_often;
    server = module->start(&options, error);
    return server != NULL ? EXIT_OK : complain(EXIT_FAILED, "%s", error);
}

int http_attach(const char *path)
{
    char error[HTTP_ERROR_MAX];

    return server == NULL || module->attach(server, path, error) ? EXIT_OK : complain(EXIT_FAILED, "--http: %s", error);
}

void http_tick(void)
{
    if (server != NULL) {
        module->tick(server);
    }
}

void http_reload(void)
{
    if (server != NULL) {
        module->reload(server);
    }
}

int http_stop(void)
{
    if (server != NULL) {
        module->stop(server);
        server = NULL;
    }
    return EXIT_OK;
}

static void count_lost(void)
{
    lost = atomic_load(&unwritten);
    if (lost != 0) {
        log_event(
            "error: %u queued requests were not confirmed before the stop, and may be lost. Check which of them are in "
            "the database, and send the others again",
            lost);
    }
}

int http_report_lost_queue(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    pthread_once(&once, count_lost);
    return lost != 0 ? EXIT_QUEUE_LOST : EXIT_OK;
}
