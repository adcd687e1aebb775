#include "vfs/file/broken.h"

#include <stdlib.h>
#include <string.h>

#include "vfs/file/file.h"
#include "vfs/util/idle_methods.h"

struct broken {
    sqlite3_io_methods m; /* first */
    struct sqlite_lib *lib;
    int rc, lock_rc;
    struct err err;
};

static struct broken *broken_of(sqlite3_file *file)
{
    return (struct broken *)(void *)file->pMethods;
}

static int b_close(sqlite3_file *file)
{
    free(broken_of(file));
    file->pMethods = NULL;
    return SQLITE_OK;
}

static int b_read(sqlite3_file *file, void *buf, int n, sqlite3_int64 offset)
{
    (void)file;
    (void)offset;
    memset(buf, 0, (size_t)n);
    return SQLITE_IOERR_SHORT_READ;
}

static int b_write(sqlite3_file *file, const void *buf, int n, sqlite3_int64 offset)
{
    (void)buf;
    (void)n;
    (void)offset;
    return broken_of(file)->rc;
}

static int b_truncate(sqlite3_file *file, sqlite3_int64 size)
{
    (void)size;
    return broken_of(file)->rc;
}

static int b_int(sqlite3_file *file, int arg)
{
    (void)arg;
    return broken_of(file)->rc;
}

static int b_lock(sqlite3_file *file, int level)
{
    (void)level;
    return broken_of(file)->lock_rc;
}

static int b_size(sqlite3_file *file, sqlite3_int64 *size)
{
    (void)file;
    *size = 0;
    return SQLITE_OK;
}

static int b_control(sqlite3_file *file, int op, void *arg)
{
    struct broken *b = broken_of(file);

    if (op == SQLITE_FCNTL_PDB && *(sqlite3 **)arg != NULL) {
        b->lib->host->failed(b->lib, b->rc, &b->err);
        return SQLITE_OK;
    }
    return SQLITE_NOTFOUND;
}

int broken_open(struct sqlite_lib *lib, sqlite3_file *file, const struct err *e)
{
    struct broken *b = calloc(1, sizeof *b);

    if (b == NULL) {
        file->pMethods = NULL;
        return SQLITE_NOMEM;
    }
    b->m = (sqlite3_io_methods){
        .iVersion = 1,
        .xClose = b_close,
        .xRead = b_read,
        .xWrite = b_write,
        .xTruncate = b_truncate,
        .xSync = b_int,
        .xFileSize = b_size,
        .xLock = b_lock,
        .xUnlock = idle_succeed,
        .xCheckReservedLock = idle_check_reserved_lock,
        .xFileControl = b_control,
        .xSectorSize = idle_sector_size,
        .xDeviceCharacteristics = idle_device_characteristics,
    };
    b->lib = lib;
    b->err = *e;
    b->rc = sqlite_code(e->code);
    if (b->rc == SQLITE_ERROR || (b->rc & 0xff) == SQLITE_READONLY) {
        b->rc = SQLITE_CANTOPEN;
    }

    /* ATTACH has only SQLite's own words for a code: none that calls the database damaged, which nobody has looked at. */
    b->lock_rc = b->rc == SQLITE_CORRUPT || b->rc == SQLITE_NOTADB ? SQLITE_CANTOPEN : b->rc;
    file->pMethods = &b->m;
    return SQLITE_OK;
}

int broken_replace(struct sqlite_lib *lib, sqlite3_file *file, const struct err *e)
{
    sqlite3_file stub;

    if (broken_open(lib, &stub, e) != SQLITE_OK) {
        return DUST_NOMEM;
    }
    file->pMethods->xClose(file);
    *file = stub;
    broken_of(file)->lock_rc = broken_of(file)->rc;
    lib->host->failed(lib, broken_of(file)->rc, e);
    return DUST_OK;
}

const struct err *broken_why(sqlite3_file *file, int *rc)
{
    if (file->pMethods == NULL || file->pMethods->xClose != b_close) {
        return NULL;
    }
    *rc = broken_of(file)->rc;
    return &broken_of(file)->err;
}
