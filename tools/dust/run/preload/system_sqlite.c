/* Every use of SQLite goes through sqlite3_initialize(), which the library itself calls through the dynamic linker. One that was linked
 * with -Bsymbolic-functions does not, so the functions that open a database are interposed too. A call is passed on to the function
 * that its caller would have reached, so each part of the program keeps the SQLite that it was built for.
 *
 *   undecided ──the outermost initialization ends: library_register_dust──▶ decided ──sqlite3_shutdown()──▶ undecided
 *
 * Invariants
 *   - No lock is held while SQLite initializes.
 *   - A thread that comes while another is registering waits, or it would open a database without dust.
 *   - A program that uses no SQLite loads no libdust. */
#include "tools/dust/run/preload/system_sqlite.h"

#include <dlfcn.h>
#include <pthread.h>
#include <sqlite3.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tools/dust/run/preload/interpose.h"
#include "tools/dust/run/preload/program.h"
#include "vfs/file/fencing.h"
#include "vfs/paths/data_scope.h"
#include "vfs/paths/patterns.h"
#include "vfs/paths/run_variables.h"

#define EXPORT __attribute__((visibility("default")))
#define CALLERS 256U
#define LIBRARIES 8U

typedef int (*plain_fn)(void);
typedef int (*open_fn)(const void *name, sqlite3 **db);
typedef int (*open_v2_fn)(const char *name, sqlite3 **db, int flags, const char *vfs);
typedef int (*close_fn)(sqlite3 *db);

struct library {
    struct sqlite_library sqlite;
    plain_fn initialize;
    atomic_bool is_decided; /* dust is registered in it, or cannot be */
};

static struct library libraries[LIBRARIES];
static unsigned n_libraries;                                               /* under the mutex */
static pthread_mutex_t mutex = PTHREAD_RECURSIVE_MUTEX_INITIALIZER_NP;     /* also over registering */
static _Thread_local int depth __attribute__((tls_model("initial-exec"))); /* of calls from within SQLite or dust */
static _Thread_local bool is_injecting __attribute__((tls_model("initial-exec")));

/* SQLite initializes in each allocation, and a lookup takes microseconds. An entry is an address times LIBRARIES, plus an index. */
static _Atomic uintptr_t callers[CALLERS];

/* ---- finding the caller's SQLite ---- */

/* Returns NULL for the executable, and for an address in no library. */
static void *open_library_at(void *address, Dl_info *info)
{
    return dladdr(address, info) != 0 ? dlopen(info->dli_fname, RTLD_LAZY | RTLD_NOLOAD) : NULL;
}

/* Searches a library and what it needs. It closes the handle, which may be NULL. */
static void *take_function(void *handle, const char *name)
{
    void *function;

    if (handle == NULL) {
        return NULL;
    }
    function = dlsym(handle, name);
    dlclose(handle);
    return function;
}

/* Returns the function of this name that the caller would have reached without this library, or NULL. The dynamic
 * linker looks at the global libraries first, and then at those of the caller's module. */
static void *next_function(const char *name, void *caller)
{
    void *function = dlsym(RTLD_NEXT, name);
    Dl_info info;

    if (function == NULL) {
        function = take_function(open_library_at(caller, &info), name);
    }

    /* After a tail call, the caller is not that module. Try the system's SQLite, if it is loaded. */
    if (function == NULL) {
        function = take_function(dlopen(SYSTEM_SQLITE ".0", RTLD_LAZY | RTLD_NOLOAD), name);
    }
    dlerror();
    return function;
}

/* Returns the entry of the library that has this function. NULL: it is in no library, or there are too many. The caller
 * holds the mutex. */
static struct library *find_or_add_library(void *function)
{
    struct library *library = libraries;
    Dl_info info;
    void *handle = open_library_at(function, &info);

    if (handle == NULL) {
        return NULL;
    }
    while (library < libraries + n_libraries && library->sqlite.handle != handle) {
        library++;
    }
    if (library < libraries + n_libraries || n_libraries == LIBRARIES) {
        dlclose(handle);
        return library < libraries + n_libraries ? library : NULL;
    }

    /* The handle stays open, so that the library is never unloaded. */
    library->sqlite = (struct sqlite_library){handle, info.dli_fbase, info.dli_fname};
    library->initialize = (plain_fn)dlsym(handle, "sqlite3_initialize");
    n_libraries++;
    return library;
}

static struct library *library_with(void *function)
{
    struct library *library;

    if (function == NULL) {
        return NULL;
    }
    pthread_mutex_lock(&mutex);
    library = find_or_add_library(function);
    pthread_mutex_unlock(&mutex);
    return library;
}

/* Returns the SQLite that this caller's sqlite3_initialize() would reach, from the cache if possible. */
static struct library *library_for(void *caller)
{
    uintptr_t key = (uintptr_t)caller * LIBRARIES;
    _Atomic uintptr_t *known = &callers[((uintptr_t)caller ^ (uintptr_t)caller >> 8) % CALLERS];
    uintptr_t entry = *known;
    struct library *library;
    Dl_info info;

    if (entry - entry % LIBRARIES == key) {
        return &libraries[entry % LIBRARIES];
    }
    library = library_with(next_function("sqlite3_initialize", caller));

    /* Only SQLite's own calls are remembered, because any other caller may be unloaded. */
    if (library != NULL && dladdr(caller, &info) != 0 && info.dli_fbase == library->sqlite.base) {
        *known = key + (uintptr_t)(library - libraries);
    }
    return library;
}

/* ---- registering dust ---- */

/* Some servers, such as PHP-FPM, empty the environment of their workers. A commit must not escape its lock by that, nor may other
 * files be replicated than those that were meant. */
static struct {
    const char *name;
    char *value;
} remembered[] = {{FENCING_VARIABLE, NULL}, {"DUST_DB", NULL}, {"DUST_MEMBER", NULL}, {"DUST_SPLIT_COMMITS", NULL},
    {RUN_VARIABLE, NULL}, {LOCAL_FILES_VARIABLE, NULL}, {DATA_SCOPE_VARIABLE, NULL}};

static char **_Atomic restored_environment; /* NULL until libdust is loaded */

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
        if (remembered[i].value != NULL && getenv(remembered[i].name) == NULL) {
            setenv(remembered[i].name, remembered[i].value, 0);
        }
    }
    restored_environment = environ;
}

void *system_sqlite_load_dust(const char *function)
{
    Dl_info self;
    const char *own = dladdr(libraries, &self) != 0 && self.dli_fname != NULL ? self.dli_fname : "";
    void *handle = NULL;
    char *path;

    restore_variables();
    if (asprintf(&path, "%.*slibdust.so", (int)(patterns_file_name(own) - own), own) >= 0) {
        handle = dlopen(path, RTLD_NOW | RTLD_LOCAL);
        free(path);
    }
    if (handle == NULL && !program.has_view) {
        handle = dlopen("libdust.so", RTLD_NOW | RTLD_LOCAL);
    }
    return handle != NULL ? dlsym(handle, function) : NULL;
}

/* libdust asks this, to tell whether it is the program that loads it (ext/conn/admin.h). */
bool dust_is_injecting(void);
EXPORT bool dust_is_injecting(void)
{
    return is_injecting;
}

static int decide(struct library *library)
{
    int rc = SQLITE_OK;

    pthread_mutex_lock(&mutex);
    if (!library->is_decided) {
        is_injecting = true;
        rc = library_register_dust(&library->sqlite);
        is_injecting = false;
        library->is_decided = rc == SQLITE_OK;
        dlerror();
    }
    pthread_mutex_unlock(&mutex);
    return rc;
}

/* Initializes this SQLite, and registers dust in it at the first call that does not come from SQLite or dust. */
static int initialize(struct library *library)
{
    int rc;

    depth++;
    rc = library->initialize();
    if (rc == SQLITE_OK && depth == 1 && !library->is_decided) {
        rc = decide(library);
    }
    depth--;

    /* This is all that is seen of an open by a deep-bound module (deep_binding.c). */
    if (program.has_view && restored_environment != NULL && restored_environment != environ) {
        restore_variables();
    }
    return rc;
}

/* ---- SQLite's functions ---- */

EXPORT int sqlite3_initialize(void)
{
    struct library *library = library_for(CALLER);
    plain_fn next;

    if (library != NULL && library->initialize != NULL) {
        return initialize(library);
    }
    next = (plain_fn)next_function("sqlite3_initialize", CALLER);
    return next != NULL ? next() : SQLITE_MISUSE;
}

struct open_call {
    const char *file; /* NULL: it is in UTF-16 */
    sqlite3 **db;
    void *caller;
    void *next; /* SQLite's own function */
    bool has_dust;
};

static int prepare_library(struct open_call *call, struct library *library)
{
    int rc = initialize(library);

    call->has_dust = !library_is_in_view(&library->sqlite);
    if (rc != SQLITE_OK || !call->has_dust) {
        return rc;
    }
    if (program.has_view) {
        restore_variables();
    }
    return program_before_sqlite_open(call->file, call->caller) == 0 ? SQLITE_OK : SQLITE_IOERR;
}

/* Finds SQLite's own function of this name, and makes sure that dust is registered. After a failure, the connection is cleared as by a
 * failed open. */
static int before_open(struct open_call *call, const char *name)
{
    struct library *library;
    int rc;

    call->next = next_function(name, call->caller);
    library = library_with(call->next);
    if (library != NULL && library->initialize != NULL) {
        rc = prepare_library(call, library);
    } else {
        rc = call->next != NULL && program.has_view ? SQLITE_OK : SQLITE_CANTOPEN;
    }
    if (rc != SQLITE_OK && call->db != NULL) {
        *call->db = NULL;
    }
    return rc;
}

/* Programs take the error from the connection, so a refused one is exchanged for one that has failed to open a directory. */
static int after_open(const struct open_call *call, int rc)
{
    open_v2_fn open_v2;
    close_fn close_it;

    if (rc != SQLITE_OK || !call->has_dust || program_after_sqlite_open(call->file, call->caller)) {
        return rc;
    }
    open_v2 = (open_v2_fn)next_function("sqlite3_open_v2", call->caller);
    close_it = (close_fn)next_function("sqlite3_close", call->caller);
    close_it(*call->db);
    return open_v2("/dev", call->db, SQLITE_OPEN_READWRITE, "unix");
}

EXPORT int sqlite3_open(const char *name, sqlite3 **db)
{
    struct open_call call = {.file = name, .db = db, .caller = CALLER};
    int rc = before_open(&call, "sqlite3_open");

    return rc == SQLITE_OK ? after_open(&call, ((open_fn)call.next)(name, db)) : rc;
}

EXPORT int sqlite3_open16(const void *name, sqlite3 **db)
{
    struct open_call call = {.db = db, .caller = CALLER};
    int rc = before_open(&call, "sqlite3_open16");

    return rc == SQLITE_OK ? ((open_fn)call.next)(name, db) : rc;
}

EXPORT int sqlite3_open_v2(const char *name, sqlite3 **db, int flags, const char *vfs)
{
    struct open_call call = {.file = name, .db = db, .caller = CALLER};
    int rc = before_open(&call, "sqlite3_open_v2");

    return rc == SQLITE_OK ? after_open(&call, ((open_v2_fn)call.next)(name, db, flags, vfs)) : rc;
}

/* It removes the automatic extensions, so the next initialization registers dust again. */
EXPORT int sqlite3_shutdown(void)
{
    plain_fn next = (plain_fn)next_function("sqlite3_shutdown", CALLER);
    struct library *library = library_with((void *)next);
    int rc;

    depth++; /* it initializes */
    rc = next != NULL ? next() : SQLITE_OK;
    depth--;
    if (library != NULL && !library_is_in_view(&library->sqlite)) {
        library->is_decided = false;
    }
    return rc;
}

/* Another thread may have had the mutex. */
static void reset_mutex(void)
{
    mutex = (pthread_mutex_t)PTHREAD_RECURSIVE_MUTEX_INITIALIZER_NP;
}

__attribute__((constructor)) static void prepare_for_fork(void)
{
    pthread_atfork(NULL, NULL, reset_mutex);
}
