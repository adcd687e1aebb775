#include "tools/dust/http/util/fdvfs.h"

#include <errno.h>
#include <pthread.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "vfs/util/idle_methods.h"

#define VFS_NAME "dust-http-fd"
#define NAME_MAX_BYTES 64

struct fd_file {
    sqlite3_file base;
    int fd; /* -1 for a journal, which stays empty */
};

static int fd_of(sqlite3_file *file)
{
    return ((struct fd_file *)file)->fd;
}

static int file_close(sqlite3_file *file)
{
    (void)file;
    return SQLITE_OK;
}

static int file_read(sqlite3_file *file, void *out, int n, sqlite3_int64 offset)
{
    ssize_t got = fd_of(file) < 0 ? 0 : pread(fd_of(file), out, (size_t)n, offset);

    if (got < 0) {
        return SQLITE_IOERR_READ;
    }
    memset((char *)out + got, 0, (size_t)(n - got));
    return got == n ? SQLITE_OK : SQLITE_IOERR_SHORT_READ;
}

static int file_write(sqlite3_file *file, const void *data, int n, sqlite3_int64 offset)
{
    ssize_t written = fd_of(file) < 0 ? n : pwrite(fd_of(file), data, (size_t)n, offset);

    if (written == n) {
        return SQLITE_OK;
    }
    return written >= 0 || errno == ENOSPC || errno == EDQUOT ? SQLITE_FULL : SQLITE_IOERR_WRITE;
}

static int file_truncate(sqlite3_file *file, sqlite3_int64 size)
{
    return fd_of(file) < 0 || ftruncate(fd_of(file), size) == 0 ? SQLITE_OK : SQLITE_IOERR_TRUNCATE;
}

static int file_size(sqlite3_file *file, sqlite3_int64 *out)
{
    struct stat st = {0};

    if (fd_of(file) >= 0 && fstat(fd_of(file), &st) != 0) {
        return SQLITE_IOERR_FSTAT;
    }
    *out = st.st_size;
    return SQLITE_OK;
}

static int use_default(sqlite3_file *file)
{
    (void)file;
    return 0;
}

static const sqlite3_io_methods methods = {
    .iVersion = 1,
    .xClose = file_close,
    .xRead = file_read,
    .xWrite = file_write,
    .xTruncate = file_truncate,
    .xSync = idle_succeed,
    .xFileSize = file_size,
    .xLock = idle_succeed,
    .xUnlock = idle_succeed,
    .xCheckReservedLock = idle_check_reserved_lock,
    .xFileControl = idle_file_control,
    .xSectorSize = use_default,
    .xDeviceCharacteristics = use_default,
};

/* Opens a database or its journal, and refuses any other file. A database's name is a slash and the number of its
 * descriptor. */
static int vfs_open(sqlite3_vfs *vfs, const char *name, sqlite3_file *file, int flags, int *out_flags)
{
    (void)vfs;
    file->pMethods = NULL;
    if (name == NULL || (flags & (SQLITE_OPEN_MAIN_DB | SQLITE_OPEN_MAIN_JOURNAL)) == 0) {
        return SQLITE_CANTOPEN;
    }
    file->pMethods = &methods;
    ((struct fd_file *)file)->fd = (flags & SQLITE_OPEN_MAIN_DB) != 0 ? (int)strtol(name + 1, NULL, 10) : -1;
    if (out_flags != NULL) {
        *out_flags = flags;
    }
    return SQLITE_OK;
}

static int vfs_delete(sqlite3_vfs *vfs, const char *name, int sync)
{
    (void)vfs, (void)name, (void)sync;
    return SQLITE_OK;
}

static int vfs_access(sqlite3_vfs *vfs, const char *name, int flags, int *out)
{
    (void)vfs, (void)name, (void)flags;
    *out = 0;
    return SQLITE_OK;
}

static int vfs_full_name(sqlite3_vfs *vfs, const char *name, int room, char *out)
{
    (void)vfs;
    return snprintf(out, (size_t)room, "%s", name) < room ? SQLITE_OK : SQLITE_CANTOPEN;
}

/* Registers the VFS. Time, randomness and sleep come from the system's VFS, whose functions for them ignore their first
 * argument. */
static void register_vfs(void)
{
    static sqlite3_vfs vfs;
    const sqlite3_vfs *system = sqlite3_vfs_find("unix-none");

    if (system == NULL) {
        return;
    }
    vfs = (sqlite3_vfs){
        .iVersion = 1,
        .szOsFile = sizeof(struct fd_file),
        .mxPathname = NAME_MAX_BYTES,
        .zName = VFS_NAME,
        .xOpen = vfs_open,
        .xDelete = vfs_delete,
        .xAccess = vfs_access,
        .xFullPathname = vfs_full_name,
        .xRandomness = system->xRandomness,
        .xSleep = system->xSleep,
        .xCurrentTime = system->xCurrentTime,
    };
    sqlite3_vfs_register(&vfs, 0);
}

const char *fdvfs_uri(int fd, char uri[FDVFS_URI_MAX])
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    pthread_once(&once, register_vfs);
    snprintf(uri, FDVFS_URI_MAX, "file:/%d?vfs=" VFS_NAME, fd);
    return uri;
}
