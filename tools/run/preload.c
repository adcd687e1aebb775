/* libdust-run - puts dust before the SQLite of a program that knows nothing of it (dust run).
 *
 * Every use of SQLite goes through sqlite3_initialize(), also from within the library, which calls it through the dynamic
 * linker: here it comes first. The real one is called, and when it has come to its end for the first time (it calls itself
 * on its way, through sqlite3_vfs_register and others), dust is registered as the default VFS and as an automatic
 * extension. After sqlite3_shutdown() both are gone; the next call registers them again.
 *
 * A libsqlite3 that was linked with -Bsymbolic-functions calls its own sqlite3_initialize() directly. So the functions that
 * open a database are interposed too, and initialize first.
 *
 * libdust is loaded only then: a program without SQLite loads nothing, and notices nothing. If it cannot be, the program
 * gets an error from sqlite3_initialize(), and so from whatever it does: better than writing where nothing is replicated.
 *
 * No lock is held over a call of the real one. A thread that comes while another is registering waits for it: until
 * then a database would be opened without dust. */
#include <dlfcn.h>
#include <pthread.h>
#include <sqlite3.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tools/database_file/interpose.h"
#include "tools/database_file/program.h"
#include "tools/run/old_sqlite.h"
#include "tools/run/watch.h"
#include "vfs/file/fencing.h"
#include "vfs/util/data_scope.h"
#include "vfs/util/run_variables.h"

#define EXPORT __attribute__((visibility("default")))

typedef int (*int_fn)(void);

static __thread int depth; /* of calls from within the real one, or from dust */
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER; /* over registering */
static _Atomic int registered;

static int_fn next_of(const char *name)
{
    return (int_fn)dlsym(RTLD_NEXT, name);
}

/* libdust beside this library, or wherever the dynamic linker finds it. */
static int_fn dust_register_fn(void)
{
    Dl_info self;
    const char *own = dladdr((void *)&registered, &self) != 0 && self.dli_fname != NULL ? self.dli_fname : "";
    const char *slash = strrchr(own, '/');
    void *lib = NULL;
    char *path;

    if (slash != NULL && asprintf(&path, "%.*s/libdust.so", (int)(slash - own), own) >= 0) {
        lib = dlopen(path, RTLD_NOW | RTLD_LOCAL);
        free(path);
    }
    if (lib == NULL) {
        lib = dlopen("libdust.so", RTLD_NOW | RTLD_LOCAL);
    }
    return lib != NULL ? (int_fn)dlsym(lib, "dust_register") : NULL;
}

/* Some servers, such as PHP-FPM, empty the environment of their workers. A commit must not escape its lock by that,
 * nor may other files be replicated than those that were meant. */
static struct {
    const char *name;
    char *value;
} remembered[] = {{FENCING_VARIABLE, NULL}, {"DUST_DB", NULL}, {"DUST_MEMBER", NULL}, {RUN_VARIABLE, NULL},
    {LOCAL_FILES_VARIABLE, NULL}, {DATA_SCOPE_VARIABLE, NULL}};

__attribute__((constructor)) static void remember_variables(void)
{
    for (size_t i = 0; i < sizeof remembered / sizeof remembered[0]; i++) {
        const char *value = getenv(remembered[i].name);

        remembered[i].value = value != NULL ? strdup(value) : NULL;
    }
}

static void restore_variables(void)
{
    for (size_t i = 0; i < sizeof remembered / sizeof remembered[0]; i++) {
        if (remembered[i].value != NULL) {
            setenv(remembered[i].name, remembered[i].value, 0);
        }
    }
}

static int register_once(void)
{
    static int_fn fn;
    int rc = SQLITE_OK;

    pthread_mutex_lock(&mutex);
    if (!atomic_load(&registered) && old_sqlite_restrict()) {
        atomic_store(&registered, 1);
    }
    if (!atomic_load(&registered)) {
        restore_variables();
        program.has_dust = true;
        fn = fn != NULL ? fn : dust_register_fn();
        rc = fn != NULL ? fn() : SQLITE_CANTOPEN;
        if (rc == SQLITE_OK) {
            watch_registered_in((void *)next_of("sqlite3_initialize"));
        }
        atomic_store(&registered, rc == SQLITE_OK);
    }
    pthread_mutex_unlock(&mutex);
    return rc;
}

static int initialize(void)
{
    static _Atomic(int_fn) real;
    int_fn fn = atomic_load_explicit(&real, memory_order_relaxed);
    int rc;

    if (fn == NULL) {
        fn = next_of("sqlite3_initialize");
        if (fn == NULL) {
            return SQLITE_CANTOPEN; /* nobody but a program with SQLite calls it */
        }
        atomic_store_explicit(&real, fn, memory_order_relaxed);
    }
    depth++;
    rc = fn();
    if (rc == SQLITE_OK && depth == 1 && !atomic_load(&registered)) {
        rc = register_once();
    }
    depth--;
    return rc;
}

EXPORT int sqlite3_initialize(void)
{
    return initialize();
}

/* Initializes, and returns SQLite's own function of this name. On failure, returns NULL and sets *db and *rc as a failed
 * open does. */
static void *before_open(const char *name, const char *file, void *caller, sqlite3 **db, int *rc)
{
    void *fn = (void *)next_of(name);

    *rc = fn == NULL ? SQLITE_CANTOPEN : program_before_sqlite_open(file, caller) != 0 ? SQLITE_IOERR : initialize();
    if (*rc != SQLITE_OK && db != NULL) {
        *db = NULL;
    }
    return *rc == SQLITE_OK ? fn : NULL;
}

/* Programs take the error from the connection, so a refused one is exchanged for one that has failed to open a directory. */
static int after_open(int rc, sqlite3 **db, const char *file, void *caller)
{
    int (*open_v2)(const char *, sqlite3 **, int, const char *), (*close_it)(sqlite3 *);

    if (rc != SQLITE_OK || program_after_sqlite_open(file, caller)) {
        return rc;
    }
    open_v2 = (void *)next_of("sqlite3_open_v2");
    close_it = (void *)next_of("sqlite3_close");
    close_it(*db);
    return open_v2("/dev", db, SQLITE_OPEN_READWRITE, "unix");
}

EXPORT int sqlite3_open(const char *name, sqlite3 **db)
{
    int rc, (*fn)(const char *, sqlite3 **) = before_open("sqlite3_open", name, CALLER, db, &rc);

    return fn != NULL ? after_open(fn(name, db), db, name, CALLER) : rc;
}

EXPORT int sqlite3_open16(const void *name, sqlite3 **db)
{
    int rc, (*fn)(const void *, sqlite3 **) = before_open("sqlite3_open16", NULL, CALLER, db, &rc);

    return fn != NULL ? fn(name, db) : rc;
}

EXPORT int sqlite3_open_v2(const char *name, sqlite3 **db, int flags, const char *vfs)
{
    int rc, (*fn)(const char *, sqlite3 **, int, const char *) = before_open("sqlite3_open_v2", name, CALLER, db, &rc);

    return fn != NULL ? after_open(fn(name, db, flags, vfs), db, name, CALLER) : rc;
}

EXPORT int sqlite3_shutdown(void)
{
    int_fn fn = next_of("sqlite3_shutdown");
    int rc;

    depth++; /* it initializes, to forget automatic extensions */
    rc = fn != NULL ? fn() : SQLITE_OK;
    depth--;
    atomic_store(&registered, 0);
    return rc;
}
