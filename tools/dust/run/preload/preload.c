/* libdust-run - puts dust before the SQLite of a program that knows nothing of it (dust run).
 *
 * When system_sqlite.c has found that SQLite, dust is registered as the default VFS and as an automatic extension. If libdust cannot be
 * loaded, the program gets an error from sqlite3_initialize(), and so from whatever it does: better than writing where nothing is
 * replicated. */
#include <dlfcn.h>
#include <errno.h>
#include <sqlite3.h>
#include <stddef.h>

#include "tools/dust/run/preload/old_sqlite.h"
#include "tools/dust/run/preload/program.h"
#include "tools/dust/run/preload/system_sqlite.h"
#include "tools/dust/run/preload/watch.h"
#include "vfs/paths/data_scope.h"
#include "vfs/paths/refusals.h"

typedef int (*int_fn)(void);

int library_register_dust(const struct sqlite_library *library)
{
    int_fn fn;
    int rc;

    if (old_sqlite_restrict()) {
        return SQLITE_OK;
    }
    program.has_dust = true;
    fn = (int_fn)system_sqlite_load_dust("dust_register");
    rc = fn != NULL ? fn() : SQLITE_CANTOPEN;
    if (rc == SQLITE_OK) {
        watch_registered_in(dlsym(library->handle, "sqlite3_initialize"));
    }
    if (rc == SQLITE_OK && data_scope_is_set()) {
        refusals_note(NOTE_EXTENSION, program_invocation_short_name);
    }
    return rc;
}

bool library_is_in_view(const struct sqlite_library *library)
{
    (void)library;
    return false;
}
