/* beside_view - the part of libdust-data.so that registers dust in the system's SQLite. Any other SQLite gets the view.
 *
 * The opens of libdust and of that SQLite are then marked, and pass the filter (tools/dust/run/preload/marked_opens.h). The view serves all other
 * opens of the process, so a second SQLite in it is replicated too. Their calls that change a name are marked as well, because the process
 * may host the member. The view would take a checkpoint's deletion of its journal for the program's.
 *
 * Invariant: an open is marked only once dust is about to be that SQLite's default VFS.
 *
 * Failure cases. In each, the view serves this SQLite as it does any other.
 *   - It is older than 3.31, or takes no extension.
 *   - libdust cannot be loaded.
 *   - The process has lost the variables with the scope or the lock's token.
 *   - With --data, the program's user may not use the member, because it has only a part of the directory.
 *   - Another library stands in for open() too, so that the caller of an open cannot be told. */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <sqlite3.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "tools/dust/run/preload/interpose.h"
#include "tools/dust/run/preload/marked_opens.h"
#include "tools/dust/run/preload/program.h"
#include "tools/dust/run/preload/system_sqlite.h"
#include "vfs/paths/data_scope.h"
#include "vfs/paths/patterns.h"
#include "vfs/paths/refusals.h"
#include "vfs/paths/untrapped.h"
#include "vfs/util/fd.h"

#define OLDEST_SUPPORTED 3031000

typedef int (*plain_fn)(void);
typedef int (*extension_fn)(void (*entry)(void));
typedef int (*open_fn)(const char *name, sqlite3 **db);
typedef int (*close_fn)(sqlite3 *db);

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

static bool can_take_dust(const struct sqlite_library *library)
{
    plain_fn version = (plain_fn)dlsym(library->handle, "sqlite3_libversion_number");
    bool is_systems = strncmp(patterns_file_name(library->path), SYSTEM_SQLITE, strlen(SYSTEM_SQLITE)) == 0;
    bool is_only_one = program.sqlite_with_dust == NULL || program.sqlite_with_dust == library->base;

    if (!program_has_required_variables() || !is_systems || !is_only_one || version == NULL ||
        version() < OLDEST_SUPPORTED) {
        return false;
    }
    return !data_scope_is_set() || faccessat(AT_FDCWD, program.member, W_OK, AT_EACCESS) == 0;
}

/* Loads libdust into this SQLite, if it can take it. After any failure the view serves it. */
static void register_dust(const struct sqlite_library *library)
{
    void *entry;
    Dl_info info;

    if (!can_take_dust(library) || !marked_opens_announce()) {
        return;
    }
    entry = system_sqlite_load_dust("sqlite3_dust_init");
    if (entry == NULL || dladdr(entry, &info) == 0) {
        return;
    }
    program.has_dust = true;
    program.extension = info.dli_fbase;
    if (run_entry_point(library->handle, entry)) {
        program.sqlite_with_dust = library->base;
    }
    if (program.sqlite_with_dust != NULL && data_scope_is_set()) {
        refusals_note(NOTE_EXTENSION, program_invocation_short_name);
    }
}

int library_register_dust(const struct sqlite_library *library)
{
    register_dust(library);
    return SQLITE_OK;
}

bool library_is_in_view(const struct sqlite_library *library)
{
    return library->base != program.sqlite_with_dust;
}

/* ---- the extension's calls that change a name ---- */

static int rename_untrapped(int from_dirfd, const char *from, int to_dirfd, const char *to, unsigned flags)
{
    return (int)syscall(SYS_renameat2, untrapped_directory(from_dirfd), from, (long)to_dirfd, to, (long)flags);
}

INTERPOSE(int, unlink, (const char *path))
{
    if (!program_is_extension(CALLER)) {
        return next_unlink()(path);
    }
    return (int)syscall(SYS_unlinkat, untrapped_directory(AT_FDCWD), path, 0L);
}

INTERPOSE(int, link, (const char *from, const char *to))
{
    if (!program_is_extension(CALLER)) {
        return next_link()(from, to);
    }
    return (int)syscall(SYS_linkat, untrapped_directory(AT_FDCWD), from, (long)AT_FDCWD, to, 0L);
}

INTERPOSE(int, rename, (const char *from, const char *to))
{
    if (!program_is_extension(CALLER)) {
        return next_rename()(from, to);
    }
    return rename_untrapped(AT_FDCWD, from, AT_FDCWD, to, 0);
}

INTERPOSE(int, renameat2, (int from_dirfd, const char *from, int to_dirfd, const char *to, unsigned flags))
{
    if (!program_is_extension(CALLER)) {
        return next_renameat2()(from_dirfd, from, to_dirfd, to, flags);
    }
    return rename_untrapped(from_dirfd, from, to_dirfd, to, flags);
}

/* truncate() has no argument that could carry the mark, so it gets a path that is not the database's. Closing a
 * descriptor with O_PATH releases no lock. */
INTERPOSE(int, truncate64, (const char *path, off_t size))
{
    int fd, result;

    if (!program_is_extension(CALLER)) {
        return next_truncate64()(path, size);
    }
    fd = marked_open_for_extension(AT_FDCWD, path, O_PATH | O_CLOEXEC, 0);
    if (fd < 0) {
        return -1;
    }
    result = next_truncate64()(FD_LINK(fd), size);
    syscall(SYS_close, (long)fd);
    return result;
}
