#include "tools/dust/host/http.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stddef.h>

#include "tools/dust/cli/archive_library.h"
#include "tools/dust/cli/ready.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/libraries.h"
#include "tools/dust/doctor/examination.h"
#include "tools/dust/host/probe.h"

_Static_assert(READY_TEXT_MAX == HTTP_ERROR_MAX, "the server calls ready_probe");
_Static_assert(offsetof(struct http_module, version) == 0, "module_load reads it");

#define PROBE_HEADER_BYTES (32U << 10)
#define PROBE_CONNECTIONS 256U
#define PROBE_PATIENCE_MS 10000U

#define NOT_BUILT                                                                                                      \
    ": this dust was built without its HTTP server, " HTTP_MODULE_FILE                                                 \
    ". Install the development files of libmicrohttpd, json-c, GnuTLS and zlib, and build it again. On "               \
    "Debian or Ubuntu: sudo apt-get install libmicrohttpd-dev libjson-c-dev libgnutls28-dev zlib1g-dev"
#define NEEDS " needs libmicrohttpd, json-c, GnuTLS and zlib"

static const struct module_file library = {
    .name = HTTP_MODULE_FILE,
    .symbol = HTTP_MODULE_SYMBOL,
    .not_built = "--http" NOT_BUILT,
    .needs = "--http" NEEDS,
    .remedy = "On Debian or Ubuntu, run: sudo apt-get install libmicrohttpd12 libjson-c5. On Fedora: sudo dnf install "
              "libmicrohttpd json-c",
};

static const struct http_module *module;
static struct server *server, *probe_server;
static atomic_uint unwritten;
static unsigned lost;

static const struct archive_module *with_libcurl;

static void load_libcurl(void)
{
    (void)archive_library_load(NULL, 0, &with_libcurl);
}

static int relay(struct http_relay *r, struct err *e)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    pthread_once(&once, load_libcurl);
    if (with_libcurl == NULL) {
        return err_set(e, DUST_AGAIN, "this member cannot load " ARCHIVE_MODULE_FILE " and libcurl; its log says why");
    }
    return with_libcurl->relay(r, e);
}

/* Loads the HTTP module, and starts a server if it has an address. */
static int start(struct http_options options, struct server **out)
{
    struct module_file file = library;
    char error[HTTP_ERROR_MAX];

    if (options.listen == NULL) {
        return EXIT_OK;
    }
    if (options.probe != NULL) {
        file.not_built = "--probe" NOT_BUILT;
        file.needs = "--probe" NEEDS;
    }
    module = module != NULL ? module : module_load(&file);
    if (module == NULL) {
        return EXIT_FAILED;
    }
    options.unwritten = &unwritten;
    options.ready = ready_probe;
    options.relay = relay;
    options.examine_files = examine_files_often;
    *out = module->start(&options, error);
    return *out != NULL ? EXIT_OK : complain(EXIT_FAILED, "%s", error);
}

int http_start(struct http_options options, const char *probe, bool has_program)
{
    int rv = start(options, &server);
    const struct http_options probe_options = {.listen = probe,
        .max_header = PROBE_HEADER_BYTES,
        .max_connections = PROBE_CONNECTIONS,
        .statement_ms = PROBE_PATIENCE_MS,
        .idle_ms = PROBE_PATIENCE_MS,
        .patience_ms = options.patience_ms,
        .log = options.log,
        .probe = has_program ? probe_program : probe_member,
        .counted = server};

    return rv == EXIT_OK ? start(probe_options, &probe_server) : rv;
}

int http_attach(const char *path)
{
    char error[HTTP_ERROR_MAX];

    if (server != NULL && !module->attach(server, path, error)) {
        return complain(EXIT_FAILED, "--http: %s", error);
    }
    if (probe_server != NULL && !module->attach(probe_server, path, error)) {
        return complain(EXIT_FAILED, "--probe: %s", error);
    }
    return EXIT_OK;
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
    if (probe_server != NULL) {
        module->stop(probe_server);
        probe_server = NULL;
    }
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
