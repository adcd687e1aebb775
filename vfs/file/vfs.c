/* The VFS `dust`: the default one of its SQLite copy once loaded. A file that is not a member's main database or
 * journal is opened by the VFS underneath in the very memory that SQLite gave us: from then on SQLite calls that VFS
 * directly, and nothing of dust is in the way. */
#include <errno.h>
#include <sqlite3ext.h>
#include <stdatomic.h>
#include <stddef.h>
#include <string.h>

#include "vfs/file/broken.h"
#include "vfs/file/busy_credit.h"
#include "vfs/file/checkpoint_reader.h"
#include "vfs/file/file.h"
#include "vfs/file/journals.h"
#include "vfs/file/memjournal.h"
#include "vfs/file/private_cache.h"
#include "vfs/ipc/attachment.h"

static _Thread_local unsigned opening;

bool vfs_is_opening(void)
{
    return opening != 0;
}

static struct sqlite_lib *_Atomic libs; /* newest first; entries are never removed */

/* Another library may copy these methods into a VFS of its own, as PROJ does, so nothing in *vfs is certain to be dust's. */
static struct sqlite_lib *lib_of(sqlite3_vfs *vfs)
{
    struct sqlite_lib *first = atomic_load(&libs), *lib;

    for (lib = first; lib != NULL; lib = lib->next) {
        if (lib->registered == vfs) {
            return lib;
        }
    }
    for (lib = first; lib->next != NULL && lib->api->vfs_find(vfs->zName) != vfs; lib = lib->next) {
    }
    return lib;
}

/* Is `name` a member's path with `suffix` behind it? */
static bool member_with(struct sqlite_lib *lib, const char *name, const char *suffix)
{
    const char *path = private_cache_path(name);
    size_t n = path != NULL ? strlen(path) : 0, m = strlen(suffix);

    return n > m && memcmp(path + n - m, suffix, m) == 0 && lib->host->is_member(path, (int)(n - m));
}

/* The rollback journal of a file that dust has open? A connection that was opened before there was a member is a plain one: it
 * has to find what a checkpoint that was cut short has left. */
static bool is_our_journal(struct sqlite_lib *lib, const char *name)
{
    return journals_known(lib->api) ? journals_has(name) : member_with(lib, name, "-journal");
}

static void journal_is_full(const char *name, const struct err *e)
{
    struct journal_name *j = journals_find(name);

    if (j != NULL) {
        file_fail((struct dfile *)((char *)j - offsetof(struct dfile, journal)), e, false);
    }
}

static int use_placeholder(struct sqlite_lib *lib, sqlite3_file *file, int flags, struct err *e)
{
    struct dfile *f = file_of(file);
    int rv = f->db->id == 0 && lib->host->use != NULL ? lib->host->use(f, flags, e) : DUST_OK;

    if (rv == DUST_OK) {
        return SQLITE_OK;
    }
    file->pMethods->xClose(file);
    if (rv != DUST_NOTFOUND) {
        return broken_open(lib, file, e);
    }
    file->pMethods = NULL;
    errno = ENOENT; /* for sqlite3_system_errno */
    return SQLITE_CANTOPEN;
}

static int open_checkpoint(struct sqlite_lib *lib, const char *name, sqlite3_file *file, int flags, int *out_flags)
{
    int rc = lib->base->xOpen(lib->base, name, file, flags, out_flags);

    return rc == SQLITE_OK ? checkpoint_reader_wrap(lib, file, NULL) : rc; /* SQLite closes it after a failure */
}

static int v_open(sqlite3_vfs *vfs, const char *name, sqlite3_file *file, int flags, int *out_flags)
{
    struct sqlite_lib *lib = lib_of(vfs);
    struct database *db = NULL;
    int consistency = -1;
    struct err e;

    private_cache_opening();
    if ((flags & SQLITE_OPEN_WAL) != 0 && member_with(lib, name, "-wal")) {
        file->pMethods = NULL; /* what goes to a WAL never comes to the commit point */
        return SQLITE_CANTOPEN;
    }
    if ((flags & SQLITE_OPEN_MAIN_JOURNAL) != 0 && is_our_journal(lib, name)) {
        if (out_flags != NULL) {
            *out_flags = flags;
        }
        return memjournal_open(file, name, journal_is_full);
    }
    if ((flags & SQLITE_OPEN_MAIN_DB) != 0 && name != NULL) {
        const char *path = private_cache_path(name);
        enum permission may = PERMISSION_WRITE;
        int rv = lib->host->permission != NULL ? lib->host->permission(lib, path, &may, &e) : DUST_OK;

        if (may != PERMISSION_WRITE) {
            flags = (flags & ~(SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE)) | SQLITE_OPEN_READONLY;
        }
        if (rv == DUST_OK && may == PERMISSION_READ_CHECKPOINT) {
            return open_checkpoint(lib, name, file, flags, out_flags);
        }
        if (rv == DUST_OK) {
            opening++;
            rv = lib->host->open(lib, path, flags, &db, &consistency, &e);
            opening--;
        }
        if (rv != DUST_OK) {
            if (out_flags != NULL) {
                *out_flags = flags;
            }
            return broken_open(lib, file, &e);
        }
    }
    /* What is under the name now is not the database, and a connection reads pages of it. */
    if (db != NULL && attachment_is_host(db) && database_file_in_place(db, &e) != DUST_OK) {
        lib->host->close(db);
        if (out_flags != NULL) {
            *out_flags = flags;
        }
        return broken_open(lib, file, &e);
    }
    if (db != NULL) {
        int rc = file_open(lib, db, consistency, name, file, flags, out_flags);

        if (rc != SQLITE_OK) {
            file->pMethods = NULL;
            lib->host->close(db);
            return rc;
        }
        return use_placeholder(lib, file, flags, &e);
    }
    return lib->base->xOpen(lib->base, name, file, flags, out_flags);
}

static int v_delete(sqlite3_vfs *vfs, const char *name, int sync_dir)
{
    struct sqlite_lib *lib = lib_of(vfs);

    if (is_our_journal(lib, name) || member_with(lib, name, "-wal")) {
        return SQLITE_OK;
    }
    return lib->base->xDelete(lib->base, name, sync_dir);
}

static int v_access(sqlite3_vfs *vfs, const char *name, int flags, int *out)
{
    struct sqlite_lib *lib = lib_of(vfs);

    if (member_with(lib, name, "-wal") || is_our_journal(lib, name)) {
        *out = 0;
        return SQLITE_OK;
    }
    return lib->base->xAccess(lib->base, name, flags, out);
}

static int v_full_pathname(sqlite3_vfs *vfs, const char *name, int n, char *out)
{
    struct sqlite_lib *lib = lib_of(vfs);
    int rc = lib->base->xFullPathname(lib->base, name, n, out);

    if ((rc & 0xff) == SQLITE_OK) {
        private_cache_respell(lib, name, out, n);
    }
    return rc;
}

static void *v_dlopen(sqlite3_vfs *vfs, const char *name)
{
    return lib_of(vfs)->base->xDlOpen(lib_of(vfs)->base, name);
}

static void v_dlerror(sqlite3_vfs *vfs, int n, char *out)
{
    lib_of(vfs)->base->xDlError(lib_of(vfs)->base, n, out);
}

static void (*v_dlsym(sqlite3_vfs *vfs, void *handle, const char *symbol))(void)
{
    return lib_of(vfs)->base->xDlSym(lib_of(vfs)->base, handle, symbol);
}

static void v_dlclose(sqlite3_vfs *vfs, void *handle)
{
    lib_of(vfs)->base->xDlClose(lib_of(vfs)->base, handle);
}

static int v_randomness(sqlite3_vfs *vfs, int n, char *out)
{
    return lib_of(vfs)->base->xRandomness(lib_of(vfs)->base, n, out);
}

static int v_sleep(sqlite3_vfs *vfs, int us)
{
    int left_us = busy_credit_take(us);

    return us - left_us + (left_us != 0 || us == 0 ? lib_of(vfs)->base->xSleep(lib_of(vfs)->base, left_us) : 0);
}

static int v_current_time(sqlite3_vfs *vfs, double *out)
{
    return lib_of(vfs)->base->xCurrentTime(lib_of(vfs)->base, out);
}

static int v_last_error(sqlite3_vfs *vfs, int n, char *out)
{
    struct sqlite_lib *lib = lib_of(vfs);
    int error = lib->base->xGetLastError != NULL ? lib->base->xGetLastError(lib->base, n, out) : 0;

    if (lib->host->error_reported != NULL) {
        lib->host->error_reported();
    }
    return error;
}

static int v_current_time_int64(sqlite3_vfs *vfs, sqlite3_int64 *out)
{
    return lib_of(vfs)->base->xCurrentTimeInt64(lib_of(vfs)->base, out);
}

static int v_set_system_call(sqlite3_vfs *vfs, const char *name, sqlite3_syscall_ptr call)
{
    return lib_of(vfs)->base->xSetSystemCall(lib_of(vfs)->base, name, call);
}

static sqlite3_syscall_ptr v_get_system_call(sqlite3_vfs *vfs, const char *name)
{
    return lib_of(vfs)->base->xGetSystemCall(lib_of(vfs)->base, name);
}

static const char *v_next_system_call(sqlite3_vfs *vfs, const char *name)
{
    return lib_of(vfs)->base->xNextSystemCall(lib_of(vfs)->base, name);
}

void vfs_init(struct sqlite_lib *lib)
{
    int ours = lib->base->szOsFile; /* not more: PROJ expects the default VFS to keep its size while a file is open */

    lib->vfs = (sqlite3_vfs){
        .iVersion = lib->base->iVersion < 3 ? lib->base->iVersion : 3,
        .szOsFile = ours > memjournal_size() ? ours : memjournal_size(),
        .mxPathname = lib->base->mxPathname,
        .zName = "dust",
        .pAppData = lib,
        .xOpen = v_open,
        .xDelete = v_delete,
        .xAccess = v_access,
        .xFullPathname = v_full_pathname,
        .xDlOpen = v_dlopen,
        .xDlError = v_dlerror,
        .xDlSym = v_dlsym,
        .xDlClose = v_dlclose,
        .xRandomness = v_randomness,
        .xSleep = v_sleep,
        .xCurrentTime = v_current_time,
        .xGetLastError = v_last_error,
        .xCurrentTimeInt64 = v_current_time_int64,
        .xSetSystemCall = v_set_system_call,
        .xGetSystemCall = v_get_system_call,
        .xNextSystemCall = v_next_system_call,
    };
    lib->registered = &lib->vfs;
    lib->next = atomic_load(&libs);
    atomic_store(&libs, lib);
}

void vfs_replace_unix(struct sqlite_lib *lib)
{
    sqlite3_vfs *object = lib->base;

    if (strcmp(object->zName, "unix") != 0 || object->szOsFile != lib->vfs.szOsFile) {
        return;
    }
    lib->unix_copy = *object;
    lib->base = &lib->unix_copy;
    lib->registered = object;
    lib->api->vfs_register(lib->base, 0);
    __atomic_store_n(&object->xAccess, v_access, __ATOMIC_SEQ_CST);
    __atomic_store_n(&object->xDelete, v_delete, __ATOMIC_SEQ_CST);
    __atomic_store_n(&object->xFullPathname, v_full_pathname, __ATOMIC_SEQ_CST);
    __atomic_store_n(&object->xGetLastError, v_last_error, __ATOMIC_SEQ_CST);
    __atomic_store_n(&object->xSleep, v_sleep, __ATOMIC_SEQ_CST);
    __atomic_store_n(&object->xOpen, v_open, __ATOMIC_SEQ_CST);
    __atomic_store_n(&object->zName, lib->vfs.zName, __ATOMIC_SEQ_CST);
}
