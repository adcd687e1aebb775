#include "ext/util/sqlite_api.h"

#include <pthread.h>
#include <sqlite3ext.h>
#include <stdlib.h>

#include "vfs/file/file.h"
#include "vfs/util/log_pieces.h"

static struct {
    pthread_mutex_t mutex;
    struct sqlite_lib *at[LIBS_MAX];
    unsigned n;
} libs = {.mutex = PTHREAD_MUTEX_INITIALIZER};

static struct sqlite_lib *find_lib(const sqlite3_api_routines *api)
{
    for (unsigned i = 0; i < libs.n; i++) {
        if (libs.at[i]->api == api) {
            return libs.at[i];
        }
    }
    return NULL;
}

/* Returns the entry for a copy of SQLite, and creates it when that copy first loads dust. */
struct sqlite_lib *sqlite_api_find_or_add(const sqlite3_api_routines *api, void (*init)(struct sqlite_lib *lib))
{
    struct sqlite_lib *lib;

    pthread_mutex_lock(&libs.mutex);
    lib = find_lib(api);

    /* A VFS named "dust" without an entry here comes from another copy of libdust. */
    if (lib == NULL && libs.n < LIBS_MAX && api->vfs_find("dust") == NULL) {
        lib = calloc(1, sizeof *lib);
        if (lib != NULL) {
            lib->api = api;
            lib->number = libs.n;
            init(lib);

            /* The entry is published last, because sqlite_api_at takes no lock. */
            libs.at[libs.n++] = lib;
        }
    }
    pthread_mutex_unlock(&libs.mutex);
    return lib;
}

struct sqlite_lib *sqlite_api_at(unsigned number)
{
    return number < LIBS_MAX ? libs.at[number] : NULL;
}

void sqlite_api_forked(void)
{
    pthread_mutex_init(&libs.mutex, NULL);
}

void sqlite_api_logf(const struct sqlite_lib *lib, int rc, const char *fmt, ...)
{
    struct err e;
    va_list ap;

    va_start(ap, fmt);
    err_setv(&e, DUST_OK, fmt, ap);
    va_end(ap);
    log_in_pieces(lib->api->log, rc, e.text);
}

void sqlite_api_log(void *ctx, int code, const char *text)
{
    sqlite_api_logf(ctx,
        code == DUST_OK          ? SQLITE_NOTICE
        : code == REPORT_WARNING ? SQLITE_WARNING
        : code == DUST_CLOSED    ? SQLITE_WARNING | REPORT_CLOSED_EXTENSION
        : code == REPORT_REMOVED ? SQLITE_WARNING | REPORT_REMOVED_EXTENSION
                                 : sqlite_code(code),
        "%s", text);
}
