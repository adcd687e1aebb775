/* A loadable extension that registers VFSes on top of the default one. Each is named after what it does to the main
 * database. All of them work on a plain file. */
#include <sqlite3ext.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

SQLITE_EXTENSION_INIT1

enum {
    HOLDS_ALL = 1,      /* writes wait for xSync or xUnlock */
    HOLDS_LAST = 2,     /* … only the latest does */
    HIDES_SYNC = 4,     /* xSync does nothing */
    HIDES_CONTROLS = 8, /* no file control is passed on */
    HIDES_COMMIT = 16,  /* … only those of a commit are not */
    SYNCS_FIRST = 32,   /* xSync is passed on before the writes */
    SYNCS_ONLY = 64     /* … and the writes wait for xUnlock */
};

static struct kind {
    const char *name;
    int habits;
    sqlite3_vfs vfs;
} kinds[] = {
    {.name = "passes"},
    {.name = "holds-all", .habits = HOLDS_ALL},
    {.name = "holds-last", .habits = HOLDS_LAST},
    {.name = "holds-all-hides-sync", .habits = HOLDS_ALL | HIDES_SYNC},
    {.name = "holds-last-hides-sync", .habits = HOLDS_LAST | HIDES_SYNC},
    {.name = "holds-all-syncs-first", .habits = HOLDS_ALL | SYNCS_FIRST},
    {.name = "holds-last-syncs-first", .habits = HOLDS_LAST | SYNCS_FIRST},
    {.name = "holds-last-until-unlock", .habits = HOLDS_LAST | SYNCS_FIRST | SYNCS_ONLY},
    {.name = "hides-controls", .habits = HIDES_CONTROLS},
    {.name = "hides-commit", .habits = HIDES_COMMIT},
};

struct held {
    struct held *next;
    sqlite3_int64 at;
    int n;
    char bytes[];
};

struct layer {
    sqlite3_file file;
    int habits;
    struct held *first, **last;
};

static sqlite3_vfs *lower;

#define LAYER(f) ((struct layer *)(f))
#define BELOW(f) ((sqlite3_file *)(LAYER(f) + 1))

static int flush(sqlite3_file *f)
{
    struct layer *l = LAYER(f);
    int rc = SQLITE_OK;

    while (l->first != NULL) {
        struct held *h = l->first;

        l->first = h->next;
        rc = rc == SQLITE_OK ? BELOW(f)->pMethods->xWrite(BELOW(f), h->bytes, h->n, h->at) : rc;
        free(h);
    }
    l->last = &l->first;
    return rc;
}

static int l_write(sqlite3_file *f, const void *p, int n, sqlite3_int64 at)
{
    struct layer *l = LAYER(f);
    int rc = (l->habits & HOLDS_LAST) != 0 ? flush(f) : SQLITE_OK;
    struct held *h = rc == SQLITE_OK ? calloc(1, sizeof *h + (size_t)n) : NULL;

    if (h == NULL) {
        return SQLITE_IOERR_WRITE;
    }
    h->at = at;
    h->n = n;
    memcpy(h->bytes, p, (size_t)n);
    *l->last = h;
    l->last = &h->next;
    return (l->habits & (HOLDS_ALL | HOLDS_LAST)) != 0 ? SQLITE_OK : flush(f);
}

static int l_sync(sqlite3_file *f, int how)
{
    int rc;

    if ((LAYER(f)->habits & HIDES_SYNC) != 0) {
        return SQLITE_OK;
    }
    rc = (LAYER(f)->habits & SYNCS_FIRST) != 0 ? SQLITE_OK : flush(f);
    rc = rc == SQLITE_OK ? BELOW(f)->pMethods->xSync(BELOW(f), how) : rc;
    return rc == SQLITE_OK && (LAYER(f)->habits & SYNCS_ONLY) == 0 ? flush(f) : rc;
}

static int l_close(sqlite3_file *f)
{
    flush(f);
    return BELOW(f)->pMethods->xClose(BELOW(f));
}

static int l_read(sqlite3_file *f, void *p, int n, sqlite3_int64 at)
{
    return flush(f) != SQLITE_OK ? SQLITE_IOERR_WRITE : BELOW(f)->pMethods->xRead(BELOW(f), p, n, at);
}

static int l_truncate(sqlite3_file *f, sqlite3_int64 n)
{
    return flush(f) != SQLITE_OK ? SQLITE_IOERR_WRITE : BELOW(f)->pMethods->xTruncate(BELOW(f), n);
}

static int l_size(sqlite3_file *f, sqlite3_int64 *n)
{
    return flush(f) != SQLITE_OK ? SQLITE_IOERR_WRITE : BELOW(f)->pMethods->xFileSize(BELOW(f), n);
}

static int l_lock(sqlite3_file *f, int level)
{
    return BELOW(f)->pMethods->xLock(BELOW(f), level);
}

static int l_unlock(sqlite3_file *f, int level)
{
    return flush(f) != SQLITE_OK ? SQLITE_IOERR_WRITE : BELOW(f)->pMethods->xUnlock(BELOW(f), level);
}

static int l_reserved(sqlite3_file *f, int *yes)
{
    return BELOW(f)->pMethods->xCheckReservedLock(BELOW(f), yes);
}

static int l_control(sqlite3_file *f, int op, void *arg)
{
    bool commits = op == SQLITE_FCNTL_SYNC || op == SQLITE_FCNTL_COMMIT_PHASETWO;

    if ((LAYER(f)->habits & (commits ? HIDES_CONTROLS | HIDES_COMMIT : HIDES_CONTROLS)) != 0) {
        return SQLITE_NOTFOUND;
    }
    return BELOW(f)->pMethods->xFileControl(BELOW(f), op, arg);
}

static int l_sector(sqlite3_file *f)
{
    return BELOW(f)->pMethods->xSectorSize(BELOW(f));
}

static int l_device(sqlite3_file *f)
{
    return BELOW(f)->pMethods->xDeviceCharacteristics(BELOW(f));
}

static const sqlite3_io_methods methods = {.iVersion = 1,
    .xClose = l_close,
    .xRead = l_read,
    .xWrite = l_write,
    .xTruncate = l_truncate,
    .xSync = l_sync,
    .xFileSize = l_size,
    .xLock = l_lock,
    .xUnlock = l_unlock,
    .xCheckReservedLock = l_reserved,
    .xFileControl = l_control,
    .xSectorSize = l_sector,
    .xDeviceCharacteristics = l_device};

static int l_open(sqlite3_vfs *vfs, const char *name, sqlite3_file *f, int flags, int *out)
{
    int rc = lower->xOpen(lower, name, BELOW(f), flags, out);

    *LAYER(f) = (struct layer){.file.pMethods = rc == SQLITE_OK ? &methods : NULL, .last = &LAYER(f)->first};
    for (size_t i = 0; i < sizeof kinds / sizeof *kinds; i++) {
        if (vfs == &kinds[i].vfs && (flags & SQLITE_OPEN_MAIN_DB) != 0) {
            LAYER(f)->habits = kinds[i].habits;
        }
    }
    return rc;
}

int sqlite3_layer_init(sqlite3 *db, char **error, const sqlite3_api_routines *api);

int sqlite3_layer_init(sqlite3 *db, char **error, const sqlite3_api_routines *api)
{
    (void)db;
    (void)error;
    SQLITE_EXTENSION_INIT2(api);
    lower = sqlite3_vfs_find(NULL);
    for (size_t i = 0; i < sizeof kinds / sizeof *kinds; i++) {
        sqlite3_vfs *vfs = &kinds[i].vfs;

        *vfs = *lower;
        vfs->zName = kinds[i].name;
        vfs->szOsFile += (int)sizeof(struct layer);
        vfs->xOpen = l_open;
        sqlite3_vfs_register(vfs, 0);
    }
    return SQLITE_OK_LOAD_PERMANENTLY;
}
