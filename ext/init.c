/* The entry points of libdust.
 *
 * SQLite calls sqlite3_dust_init for a connection through .load, through load_extension() or as an automatic extension,
 * possibly several times for the same connection. The first call in each copy of SQLite registers dust's VFS as the
 * default VFS, and registers an automatic extension for later connections. sqlite3_shutdown() can remove both, and the
 * next call registers them again. Loading starts no thread unless the connection's database is a member's.
 *
 * An automatic extension must return SQLITE_OK, not SQLITE_OK_LOAD_PERMANENTLY. That is enough here, because the
 * library is linked so that it is never unloaded. */
#include <dlfcn.h>
#include <link.h>
#include <sqlite3ext.h>
#include <stdbool.h>

#include "ext/conn/admin.h"
#include "ext/conn/adopt.h"
#include "ext/conn/answers.h"
#include "ext/conn/conn.h"
#include "ext/conn/probes.h"
#include "ext/conn/program_trace.h"
#include "ext/conn/vfs_hooks.h"
#include "ext/dust.h"
#include "ext/member/registry.h"
#include "ext/sql/call.h"
#include "ext/sql/database_host.h"
#include "ext/sql/functions.h"
#include "ext/sql/tables.h"
#include "ext/util/api_check.h"
#include "ext/util/sqlite_api.h"
#include "vfs/file/broken.h"
#include "vfs/file/file.h"
#include "vfs/file/snapshot_vfs.h"

#define EXPORT __attribute__((visibility("default")))
#define OLDEST_SQLITE 3031000

typedef int (*entry_fn)(sqlite3 *db, char **error, const sqlite3_api_routines *api);

static int on_open(sqlite3 *db, char **error, const sqlite3_api_routines *api);

static const struct registry_hooks registry_hooks = {.serve_call = call_serve,
    .checkpoint = call_checkpoint,
    .open_in_host = databases_open_in_host,
    .forked = conns_forked};

/* Reports why a connection's main database could not be opened. A VFS cannot give SQLite an error message, so a failed
 * open leaves a stub file that carries the error (vfs/file/broken.h). If the main database is unusable, returns its
 * SQLite result code and sets *error. */
static int report_failed_open(struct conn *c, char **error)
{
    const struct err *why = NULL;
    sqlite3_file *file = NULL;
    int rc = SQLITE_OK;

    if (c->lib->api->file_control(c->db, "main", SQLITE_FCNTL_FILE_POINTER, &file) == SQLITE_OK && file != NULL) {
        why = broken_why(file, &rc);
        if (file_of(file) != NULL && file_of(file)->shared) {
            why = &file_of(file)->last;
            rc = SQLITE_CANTOPEN;
        }
    }
    if (why != NULL) {
        *error = c->lib->api->mprintf("%s", why->text);
    }
    return rc;
}

/* Gives a connection dust's functions and tables, and switches it to dust if its database is a member's. Returns a
 * SQLite code. */
static int set_up_connection(struct conn *c, char **error)
{
    struct err e;
    int rc;

    /* dust may be loaded into the same connection several times. */
    if (!c->set_up) {
        rc = functions_register(c);
        if (rc == SQLITE_OK) {
            rc = tables_register(c);
        }
        if (rc != SQLITE_OK) {
            return rc;
        }
        c->set_up = true;
    }
    admin_set_up(c);
    rc = report_failed_open(c, error);
    if (rc != SQLITE_OK) {
        return rc;
    }
    if (adopt_if_member(c, &e) != DUST_OK) {
        *error = c->lib->api->mprintf("%s", e.text);
        return sqlite_code(e.code);
    }
    return SQLITE_OK;
}

/* Runs once for each copy of SQLite. No member can exist before it has run for the first copy. */
static void init_lib(struct sqlite_lib *lib)
{
    if (lib->number == 0) {
        registry_set_hooks(&registry_hooks);
    }
    lib->host = &vfs_hooks;
    lib->base = lib->api->vfs_find(NULL);
    vfs_init(lib);
    vfs_replace_unix(lib);
    program_trace_start(lib);
    answers_start(lib);
}

/* Keeps the shared object that contains this copy of SQLite in memory. A member outlives its connections and goes on
 * calling SQLite, so a plugin that contains SQLite must never be unloaded. */
static void keep_sqlite_loaded(const sqlite3_api_routines *api)
{
    static const sqlite3_api_routines *_Atomic latest;
    struct link_map *object = NULL;
    Dl_info info;

    /* This runs for every new connection, so skip the copy that was handled last. */
    if (atomic_exchange(&latest, api) == api) {
        return;
    }
    if (dladdr1(api, &info, (void **)&object, RTLD_DL_LINKMAP) != 0 && object != NULL && object->l_name[0] != '\0') {
        (void)dlopen(object->l_name, RTLD_LAZY | RTLD_NOLOAD | RTLD_NODELETE);
    }
}

/* Makes sure that the VFS and the automatic extension are registered in this copy of SQLite. Returns its entry, or NULL
 * as sqlite_api_find_or_add does. */
static struct sqlite_lib *register_in_sqlite(const sqlite3_api_routines *api)
{
    struct sqlite_lib *lib = sqlite_api_find_or_add(api, init_lib);

    if (lib == NULL) {
        return NULL;
    }
    keep_sqlite_loaded(api);
    /* Unless dust has replaced it, the original VFS is the default on the first call. If the application has
     * since put a VFS of its own on top of dust's, that one stays the default. */
    if (api->vfs_find(NULL) == lib->base) {
        api->vfs_register(lib->registered, 1);
    }
    api->auto_extension((void (*)(void))on_open); /* has no effect if it is registered already */
    return lib;
}

/* Sets dust up for one connection, and for its copy of SQLite if that is new. It is both the entry point and the
 * automatic extension. */
static int on_open(sqlite3 *db, char **error, const sqlite3_api_routines *api)
{
    struct sqlite_lib *lib;
    struct conn *c;
    int rc;

    if (snapshot_vfs_is_connecting()) {
        return SQLITE_OK;
    }
    if (api_check(api, error) != SQLITE_OK) {
        return SQLITE_ERROR;
    }
    if (api->libversion_number() < OLDEST_SQLITE) {
        *error = api->mprintf("dust needs SQLite 3.31 or later, but this program uses %s", api->libversion());
        return SQLITE_ERROR;
    }
    lib = register_in_sqlite(api);
    if (lib == NULL) {
        *error = api->vfs_find("dust") != NULL
                     ? api->mprintf("dust is already loaded into this program from a different file: load that file "
                                    "instead")
                     : api->mprintf("dust: out of memory, or more than %d copies of SQLite in one process", LIBS_MAX);
        return SQLITE_ERROR;
    }
    probes_run(lib);
    c = conn_of(lib, db);
    if (c == NULL) {
        return SQLITE_NOMEM;
    }
    rc = set_up_connection(c, error);
    if (!c->end_told && c->files == NULL) {
        conn_forget(c); /* no destructor and no file will report the end of this connection */
    }
    return rc;
}

/* Returns the entry point of the first copy of libdust in this process.
 *
 * The library can be loaded twice, from two files. The host lock belongs to the process, so both copies would host the
 * same member. The first copy therefore does all the work. dlsym() finds it because SQLite loads extensions with
 * RTLD_GLOBAL. */
static entry_fn first_copy(void)
{
    entry_fn first = (entry_fn)dlsym(RTLD_DEFAULT, "sqlite3_dust_init");
    Dl_info first_info, own_info;

    if (first == NULL || dladdr((void *)first, &first_info) == 0 || dladdr(&registry_hooks, &own_info) == 0) {
        return on_open;
    }
    return first_info.dli_fbase != own_info.dli_fbase ? first : on_open;
}

EXPORT int sqlite3_dust_init(sqlite3 *db, char **error, const sqlite3_api_routines *api)
{
    /* In a position-dependent executable that refers to this function, dlsym() returns a stub inside the executable.
     * The stub looks like another copy of libdust but leads back here, so the nested call must not forward again. */
    static _Thread_local bool forwarding;
    entry_fn entry = forwarding ? on_open : first_copy();
    int rc;

    admin_note_load();
    forwarding = true;
    rc = entry(db, error, api);
    forwarding = false;
    return rc;
}

/* For programs that link libdust. The references are weak because libdust is not linked with SQLite. */
extern int sqlite3_auto_extension_of_app(void (*entry)(void)) __asm__("sqlite3_auto_extension") __attribute__((weak));
extern int sqlite3_open_of_app(const char *name, void **db) __asm__("sqlite3_open") __attribute__((weak));
extern int sqlite3_close_of_app(void *db) __asm__("sqlite3_close") __attribute__((weak));

EXPORT int dust_register(void)
{
    void *db = NULL;
    int rc;

    if (sqlite3_auto_extension_of_app == NULL || sqlite3_open_of_app == NULL || sqlite3_close_of_app == NULL) {
        return SQLITE_ERROR;
    }
    admin_note_load();
    rc = sqlite3_auto_extension_of_app((void (*)(void))first_copy());
    if (rc == SQLITE_OK) {
        rc = sqlite3_open_of_app(":memory:", &db); /* runs on_open, which registers the VFS */
        sqlite3_close_of_app(db);
    }
    return rc;
}
