/* system_sqlite - the part of libdust-data.so that loads dust into the system's SQLite. Any other SQLite gets the view.
 *
 * As in preload.c, the functions that initialize SQLite or open a database are interposed. But this library links no SQLite, so
 * each part of the program keeps the one that it was built for. A call is passed on to the function that its caller would have
 * reached. If that is in a libsqlite3, dust is registered there first.
 *
 * The opens of libdust and of that SQLite are then marked, and pass the filter (tools/database_file/marked_opens.h). The view serves all other
 * opens of the process, so a second SQLite in it is replicated too.
 *
 * Invariant: an open is marked only once dust is about to be that SQLite's default VFS.
 *
 * Failure cases. In each, the view serves this SQLite as it does any other.
 *   - It is older than 3.31, or takes no extension.
 *   - libdust cannot be loaded.
 *   - The program's user may not use the member, because it has only a part of the directory.
 *   - Another library stands in for open() too, so that the caller of an open cannot be told. */
#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <sqlite3.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tools/database_file/interpose.h"
#include "tools/database_file/marked_opens.h"
#include "tools/database_file/program.h"
#include "vfs/file/fencing.h"
#include "vfs/util/data_scope.h"
#include "vfs/util/patterns.h"
#include "vfs/util/run_variables.h"

#define EXPORT __attribute__((visibility("default")))
#define SYSTEM_SQLITE "libsqlite3.so"
#define OLDEST_SUPPORTED 3031000
#define CALLERS 256U
#define LIBRARIES 8U

typedef int (*plain_fn)(void);
typedef int (*extension_fn)(void (*entry)(void));
typedef int (*open_fn)(const void *name, sqlite3 **db);
typedef int (*open_v2_fn)(const char *name, sqlite3 **db, int flags, const char *vfs);
typedef int (*close_fn)(sqlite3 *db);

/* A copy of SQLite that the program has called through this library. It is never unloaded. */
struct library {
    void *handle, *base;
    plain_fn initialize;
    atomic_bool is_decided; /* dust is registered in it, or cannot be */
};

static struct library libraries[LIBRARIES];
static unsigned n_libraries;                                               /* under the mutex */
static pthread_mutex_t mutex = PTHREAD_RECURSIVE_MUTEX_INITIALIZER_NP;     /* also over registering */
static _Thread_local int depth __attribute__((tls_model("initial-exec"))); /* of calls from within SQLite or dust */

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
    while (library < libraries + n_libraries && library->handle != handle) {
        library++;
    }
    if (library < libraries + n_libraries || n_libraries == LIBRARIES) {
        dlclose(handle);
        return library < libraries + n_libraries ? library : NULL;
    }

    /* The handle stays open, so that the library is never unloaded. */
    library->handle = handle;
    library->base = info.dli_fbase;
    library->initialize = (plain_fn)dlsym(handle, "sqlite3_initialize");

    /* Only the system's libsqlite3 gets dust. The view serves any other. */
    library->is_decided = strncmp(patterns_file_name(info.dli_fname), SYSTEM_SQLITE, strlen(SYSTEM_SQLITE)) != 0;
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
    if (library != NULL && dladdr(caller, &info) != 0 && info.dli_fbase == library->base) {
        *known = key + (uintptr_t)(library - libraries);
    }
    return library;
}

/* ---- registering dust ---- */

/* Puts back those of dust's variables that the program has removed, because libdust reads them. PHP-FPM, for one,
 * empties the environment of its workers. */
static void restore_variables(void)
{
    static const char *const names[] = {
        FENCING_VARIABLE, DATA_SCOPE_VARIABLE, RUN_VARIABLE, LOCAL_FILES_VARIABLE, "DUST_DB", "DUST_MEMBER"};

    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        if (getenv(names[i]) == NULL && program_variable(names[i]) != NULL) {
            setenv(names[i], program_variable(names[i]), 0);
        }
    }
}

/* Returns the entry point of the libdust beside this library, or NULL. */
static void *load_dust(void)
{
    char path[PATH_MAX];
    const char *own;
    Dl_info self;
    void *handle;

    if (dladdr(libraries, &self) == 0) {
        return NULL;
    }
    own = self.dli_fname;
    snprintf(path, sizeof path, "%.*slibdust.so", (int)(patterns_file_name(own) - own), own);
    handle = dlopen(path, RTLD_NOW | RTLD_LOCAL);
    return handle != NULL ? dlsym(handle, "sqlite3_dust_init") : NULL;
}

/* Runs libdust's entry point in this SQLite, as the automatic extension of one throwaway connection. The entry point
 * registers the VFS and an automatic extension of its own. */
static bool run_entry_point(void *sqlite, void *entry)
{
    extension_fn add = (extension_fn)dlsym(sqlite, "sqlite3_auto_extension");
    extension_fn cancel = (extension_fn)dlsym(sqlite, "sqlite3_cancel_auto_extension");
    open_fn open_it = (open_fn)dlsym(sqlite, "sqlite3_open");
    close_fn close_it = (close_fn)dlsym(sqlite, "sqlite3_close");
    sqlite3 *db = NULL;
    int rc;

    if (add == NULL || cancel == NULL || open_it == NULL || close_it == NULL ||
        add((void (*)(void))entry) != SQLITE_OK) {
        return false;
    }
    rc = open_it(":memory:", &db);
    close_it(db);
    cancel((void (*)(void))entry);
    return rc == SQLITE_OK;
}

static bool can_take_dust(const struct library *library)
{
    plain_fn version = (plain_fn)dlsym(library->handle, "sqlite3_libversion_number");
    bool has_settings = program.command != NULL && program.token != 0 && data_scope_is_set();
    bool is_only_one = program.sqlite_with_dust == NULL || program.sqlite_with_dust == library->base;

    if (!has_settings || !is_only_one || version == NULL || version() < OLDEST_SUPPORTED) {
        return false;
    }
    return faccessat(AT_FDCWD, program.member, W_OK, AT_EACCESS) == 0;
}

/* Loads libdust into this SQLite, if it can take it. After any failure the view serves it. The caller holds the
 * mutex. */
static void register_dust(const struct library *library)
{
    void *entry;
    Dl_info info;

    if (!can_take_dust(library) || !marked_opens_announce()) {
        return;
    }
    restore_variables();
    entry = load_dust();
    if (entry == NULL || dladdr(entry, &info) == 0) {
        return;
    }
    program.has_dust = true;
    program.extension = info.dli_fbase;
    if (run_entry_point(library->handle, entry)) {
        program.sqlite_with_dust = library->base;
    }
}

/* Initializes this SQLite, and registers dust in it at the first call that does not come from SQLite or dust. */
static int initialize(struct library *library)
{
    int rc;

    depth++;
    rc = library->initialize();
    if (rc == SQLITE_OK && depth == 1 && !library->is_decided) {
        /* A thread that comes while another is registering waits, or it would open a database without dust. */
        pthread_mutex_lock(&mutex);
        if (!library->is_decided) {
            register_dust(library);
            dlerror();
        }
        library->is_decided = true;
        pthread_mutex_unlock(&mutex);
    }
    depth--;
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

/* Makes sure that dust is registered before an open. Returns SQLite's own function of this name. If the open is to
 * fail, it returns NULL, and clears *db. */
static void *before_open(const char *name, const char *file, void *caller, sqlite3 **db)
{
    void *function = next_function(name, caller);
    struct library *library = library_with(function);

    if (library != NULL && library->initialize != NULL) {
        (void)initialize(library); /* the open reports a failure */
    }
    if (library != NULL && library->base == program.sqlite_with_dust) {
        restore_variables();
        function = program_before_sqlite_open(file, caller) == 0 ? function : NULL;
    }
    if (function == NULL && db != NULL) {
        *db = NULL;
    }
    return function;
}

EXPORT int sqlite3_open(const char *name, sqlite3 **db)
{
    open_fn next = (open_fn)before_open("sqlite3_open", name, CALLER, db);

    return next != NULL ? next(name, db) : SQLITE_IOERR;
}

EXPORT int sqlite3_open16(const void *name, sqlite3 **db)
{
    open_fn next = (open_fn)before_open("sqlite3_open16", NULL, CALLER, db);

    return next != NULL ? next(name, db) : SQLITE_IOERR;
}

EXPORT int sqlite3_open_v2(const char *name, sqlite3 **db, int flags, const char *vfs)
{
    open_v2_fn next = (open_v2_fn)before_open("sqlite3_open_v2", name, CALLER, db);

    return next != NULL ? next(name, db, flags, vfs) : SQLITE_IOERR;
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
    if (library != NULL && library->base == program.sqlite_with_dust) {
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
