/* The check takes the place of open() in SQLite's VFS, so it also covers URIs and ATTACH. */
#include "tools/dust/run/preload/old_sqlite.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <sqlite3.h>
#include <stdio.h>
#include <unistd.h>

#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/preload/program.h"

#define OLDEST_SUPPORTED 3031000

static int version;

static bool is_replicated(const char *path)
{
    char file[PATH_SIZE];
    int saved = errno;
    bool is_found;

    if (!program_enter(NULL)) {
        return false;
    }
    is_found = program_resolve(AT_FDCWD, path, true, file) &&
               (names_is_member(file) || names_is_wanted(program.patterns, file));
    return program_leave(is_found, saved);
}

static int open_unless_replicated(const char *path, int flags, int mode)
{
    if (!is_replicated(path)) {
        return open(path, flags, mode);
    }
    dprintf(STDERR_FILENO,
        "dust: cannot open %s, because dust needs SQLite 3.31 or later, and %s has 3.%d. Upgrade its SQLite, or keep "
        "the file outside --db\n",
        path, program_invocation_short_name, version / 1000 % 1000);
    errno = EISDIR; /* after any other error SQLite tries again for reading only */
    return -1;
}

bool old_sqlite_restrict(void)
{
    int (*version_number)(void) = (int (*)(void))dlsym(RTLD_NEXT, "sqlite3_libversion_number");
    sqlite3_vfs *(*find_vfs)(const char *) = (sqlite3_vfs * (*)(const char *)) dlsym(RTLD_NEXT, "sqlite3_vfs_find");
    sqlite3_vfs *vfs;

    if (version_number == NULL || find_vfs == NULL || version_number() >= OLDEST_SUPPORTED) {
        return false;
    }
    version = version_number();
    vfs = find_vfs("unix");
    return vfs != NULL && vfs->iVersion >= 3 &&
           vfs->xSetSystemCall(vfs, "open", (sqlite3_syscall_ptr)open_unless_replicated) == SQLITE_OK;
}
