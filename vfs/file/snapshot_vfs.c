#include "vfs/file/snapshot_vfs.h"

#include <sqlite3ext.h>
#include <stdio.h>
#include <string.h>

#include "vfs/file/file.h"
#include "vfs/util/numbers.h"

#define FILE_NAME "/dust-snapshot"

/* The bytes of the header by which SQLite decides whether its cache is still good, and a filler that no database has there. */
enum { CACHE_CHECK_AT = 24, CACHE_CHECK_BYTES = 16, NO_HEADER = 0xa5 };

struct snapshot_file {
    sqlite3_file base; /* first */
    struct snapshot_vfs *vfs;
};

static _Thread_local bool is_connecting;

/* ---- the file ---- */

static struct snapshot_vfs *vfs_of(sqlite3_file *file)
{
    return ((struct snapshot_file *)file)->vfs;
}

static bool read_part(struct snapshot_vfs *s, uint32_t pgno, uint32_t offset, uint32_t n, void *buf)
{
    if (pgno > s->snap->n_pages || (s->read != NULL && !page_list_add(s->read, pgno))) {
        return false;
    }
    return store_read(s->file->store, s->snap, pgno, offset, n, buf, file_read_base, s->file) == DUST_OK;
}

static int read_file(sqlite3_file *file, void *out, int n, sqlite3_int64 offset)
{
    struct snapshot_vfs *s = vfs_of(file);
    uint32_t size = s->file->db->page_size;
    uint64_t at = (uint64_t)offset;
    uint64_t end = at + (uint64_t)n;

    if (offset == CACHE_CHECK_AT && n == CACHE_CHECK_BYTES) {
        memset(out, NO_HEADER, CACHE_CHECK_BYTES);
        return SQLITE_OK;
    }
    for (uint8_t *buf = out; at < end;) {
        uint32_t within = (uint32_t)(at % size);
        uint32_t part = (uint32_t)least(size - within, end - at);

        if (!read_part(s, (uint32_t)(at / size) + 1, within, part, buf)) {
            return SQLITE_ABORT;
        }
        at += part;
        buf += part;
    }
    return SQLITE_OK;
}

static int get_size(sqlite3_file *file, sqlite3_int64 *out)
{
    const struct snapshot_vfs *s = vfs_of(file);

    *out = (sqlite3_int64)s->snap->n_pages * s->file->db->page_size;
    return SQLITE_OK;
}

/* It serves as SQLITE_OK, as the default size of a sector, and as no property of the device. */
static int return_zero(sqlite3_file *file)
{
    (void)file;
    return 0;
}

static int change_lock(sqlite3_file *file, int level)
{
    (void)file;
    (void)level;
    return SQLITE_OK;
}

static int check_reserved(sqlite3_file *file, int *out)
{
    (void)file;
    *out = 0;
    return SQLITE_OK;
}

static int control(sqlite3_file *file, int op, void *argument)
{
    (void)file;
    (void)op;
    (void)argument;
    return SQLITE_NOTFOUND;
}

static const sqlite3_io_methods methods = {
    .iVersion = 1,
    .xClose = return_zero,
    .xRead = read_file,
    .xFileSize = get_size,
    .xLock = change_lock,
    .xUnlock = change_lock,
    .xCheckReservedLock = check_reserved,
    .xFileControl = control,
    .xSectorSize = return_zero,
    .xDeviceCharacteristics = return_zero,
};

/* ---- the VFS ---- */

static int open_file(sqlite3_vfs *vfs, const char *name, sqlite3_file *file, int flags, int *out_flags)
{
    (void)name;
    if ((flags & SQLITE_OPEN_MAIN_DB) == 0) {
        file->pMethods = NULL;
        return SQLITE_CANTOPEN;
    }
    *(struct snapshot_file *)file =
        (struct snapshot_file){.base.pMethods = &methods, .vfs = (struct snapshot_vfs *)vfs};
    if (out_flags != NULL) {
        *out_flags = flags;
    }
    return SQLITE_OK;
}

static int deny_access(sqlite3_vfs *vfs, const char *name, int flags, int *out)
{
    (void)vfs;
    (void)name;
    (void)flags;
    *out = 0;
    return SQLITE_OK;
}

static int copy_path(sqlite3_vfs *vfs, const char *name, int size, char *out)
{
    (void)vfs;
    (void)snprintf(out, (size_t)size, "%s", name);
    return SQLITE_OK;
}

sqlite3 *snapshot_vfs_connect(struct snapshot_vfs *s, struct sqlite_lib *lib)
{
    const int flags = SQLITE_OPEN_READONLY | SQLITE_OPEN_NOMUTEX | SQLITE_OPEN_PRIVATECACHE;
    sqlite3 *db = NULL;
    int rc;

    (void)snprintf(s->name, sizeof s->name, "dust-snapshot-%p", (void *)s);
    s->vfs = *lib->base;
    s->vfs.zName = s->name;
    s->vfs.szOsFile = sizeof(struct snapshot_file);
    s->vfs.xOpen = open_file;
    s->vfs.xAccess = deny_access;
    s->vfs.xFullPathname = copy_path;

    /* The connection keeps a pointer to the VFS, which so has to be in SQLite's list only for the open. */
    if (lib->api->vfs_register(&s->vfs, 0) != SQLITE_OK) {
        return NULL;
    }
    is_connecting = true;
    rc = lib->api->open_v2(FILE_NAME, &db, flags, s->name);
    is_connecting = false;
    lib->api->vfs_unregister(&s->vfs);
    if (rc != SQLITE_OK) {
        lib->api->close(db);
        return NULL;
    }
    return db;
}

bool snapshot_vfs_is_connecting(void)
{
    return is_connecting;
}
