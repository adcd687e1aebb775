#include "tools/dust/http.h"

#include <dlfcn.h>
#include <stdatomic.h>
#include <string.h>

#include "tools/dust/command.h"
#include "tools/dust/http_flags.h"
#include "tools/dust/preload_path.h"
#include "tools/dust/ready.h"

#ifndef DUST_VERSION_TEXT /* for tools that compile single files without meson */
#define DUST_VERSION_TEXT "0.0.1"
#endif

_Static_assert(READY_TEXT_MAX == HTTP_ERROR_MAX, "the server calls ready_probe");

static const struct http_module *module;
static struct server *server;
static atomic_bool is_on;

static int load(void)
{
    char folder[PATH_MAX], path[PATH_MAX];
    void *library;

    if (!library_find(HTTP_MODULE_FILE, folder, path)) {
        return complain(EXIT_FAILED,
            "--http: this dust was built without its HTTP server, " HTTP_MODULE_FILE
            ". Install the development files of "
            "libmicrohttpd, json-c, GnuTLS and zlib, and build it again. On Debian or Ubuntu: sudo apt-get install "
            "libmicrohttpd-dev libjson-c-dev libgnutls28-dev zlib1g-dev");
    }
    library = dlopen(path, RTLD_NOW);
    if (library == NULL) {
        return complain(EXIT_FAILED,
            "--http needs libmicrohttpd, json-c, GnuTLS and zlib (%s). On Debian or Ubuntu, run: sudo apt-get install "
            "libmicrohttpd12 libjson-c5. On Fedora: sudo dnf install libmicrohttpd json-c",
            dlerror());
    }
    module = dlsym(library, HTTP_MODULE_SYMBOL);
    if (module == NULL || strcmp(module->version, DUST_VERSION_TEXT) != 0) {
        return complain(EXIT_FAILED, "%s belongs to another version of dust. Build or install dust again", path);
    }
    return EXIT_OK;
}

int http_start(void (*log)(const char *line))
{
    char error[HTTP_ERROR_MAX];
    struct http_options options;
    int rv = http_flags_finish(&options);

    if (rv != EXIT_OK || options.listen == NULL) {
        return rv;
    }
    rv = load();
    if (rv != EXIT_OK) {
        return rv;
    }
    options.log = log;
    options.ready = ready_probe;
    server = module->start(&options, error);
    atomic_store(&is_on, server != NULL);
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

void http_stop(void)
{
    if (server != NULL) {
        module->stop(server);
        server = NULL;
    }
}

bool http_is_on(void)
{
    return atomic_load(&is_on);
}
