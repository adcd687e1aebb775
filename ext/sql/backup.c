/* The pages are those that SQLite's backup reads in one transaction (https://www.sqlite.org/c3ref/backup_finish.html):
 * a snapshot, which stays what it is however long it takes. The copy needs no journal: until it is whole it is
 * nobody's. */
#include "ext/sql/backup.h"

#include <errno.h>
#include <fcntl.h>
#include <sqlite3ext.h>
#include <stdio.h>
#include <unistd.h>

#include "ext/util/folder.h"
#include "ext/util/pragma.h"
#include "vfs/format/mark.h"
#include "vfs/util/fd.h"
#include "vfs/util/off_stack.h"
#include "vfs/paths/partial.h"
#include "vfs/util/path.h"

#define STEP_PAGES 256
#define BUSY_MS 10000

static int failed(const sqlite3_api_routines *api, sqlite3 *db, int rc, const char *path, struct err *e)
{
    int code = (rc & 0xff) == SQLITE_BUSY || (rc & 0xff) == SQLITE_LOCKED ? DUST_BUSY
               : (rc & 0xff) == SQLITE_FULL                               ? DUST_FULL
               : (rc & 0xff) == SQLITE_NOMEM                              ? DUST_NOMEM
               : (rc & 0xff) == SQLITE_CORRUPT                            ? DUST_CORRUPT
                                                                          : DUST_IO;

    return err_set(e, code, "cannot copy %s: %s", path, db != NULL ? api->errmsg(db) : "out of memory");
}

/* Read at the level of that file, and without the write lock. */
static void same_level(const sqlite3_api_routines *api, sqlite3 *from, const struct dfile *as)
{
    sqlite3_file *file = NULL;

    if (api->file_control(from, "main", SQLITE_FCNTL_FILE_POINTER, &file) != SQLITE_OK || file_of(file) == NULL) {
        return;
    }
    file_of(file)->options.immediate = file_of(file)->options.automatic = false;
    if (as != NULL) {
        file_of(file)->consistency = as->consistency;
        file_of(file)->freshness_ms = as->freshness_ms;
    }
}

static int copy(struct sqlite_lib *lib, const char *path, const struct dfile *as, const char *partial, int *n_pages,
    int *page_size, struct err *e)
{
    const sqlite3_api_routines *api = lib->api;
    sqlite3 *from = NULL, *to = NULL;
    sqlite3_backup *b = NULL;
    int rv = DUST_OK;
    int rc = api->open_v2(path, &from, SQLITE_OPEN_READWRITE, lib->vfs.zName);

    if (rc == SQLITE_OK) {
        api->busy_timeout(from, BUSY_MS);
        same_level(api, from, as);
        rc = api->exec(from, "BEGIN; PRAGMA schema_version", NULL, NULL, NULL);
    }
    if (rc != SQLITE_OK) {
        rv = failed(api, from, rc, path, e);
        goto out;
    }
    rc = api->open_v2(partial, &to, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE, lib->base->zName);
    if (rc == SQLITE_OK) {
        rc = api->exec(to, "PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF", NULL, NULL, NULL);
    }
    b = rc == SQLITE_OK ? api->backup_init(to, "main", from, "main") : NULL;
    if (b != NULL) {
        do {
            rc = api->backup_step(b, STEP_PAGES);
        } while (rc == SQLITE_OK);
        *n_pages = api->backup_pagecount(b) > 0 ? api->backup_pagecount(b) : 1; /* an empty source gives one page */
        rc = api->backup_finish(b);
    } else if (rc == SQLITE_OK) {
        rc = api->errcode(to);
    }
    if (rc != SQLITE_OK) {
        rv = failed(api, to, rc, path, e);
    } else {
        *page_size = pragma_int(lib, from, "PRAGMA page_size");
    }
out:
    api->close(to);
    api->close(from);
    return rv;
}

/* A user who may only read the member copies its file as it is on disk, with the header marker. */
static bool remove_marker(int fd)
{
    uint8_t header[HEADER_SIZE] = {0};

    if (pread(fd, header, sizeof header, 0) < 0) {
        return false;
    }
    if (mark_read(header, NULL) != MARK_DUST) {
        return true;
    }
    mark_clear(header);
    return pwrite(fd, header, sizeof header, 0) == sizeof header;
}

/* Creates the copy before SQLite does, so that it stays private under its final name. */
static int create_private(const char *path, struct err *e)
{
    int fd = fd_high(open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600));

    if (fd < 0) {
        return err_sys(e, errno, "cannot create %s", path);
    }
    close(fd);
    return DUST_OK;
}

/* Flush it, and give it its name, unless somebody else has that by now. */
static int finish(const struct partial *partial, const char *dest, struct err *e)
{
    int fd = fd_high(open(partial->result, O_RDWR | O_CLOEXEC)), rv = DUST_OK;

    if (fd < 0 || !remove_marker(fd) || fsync(fd) != 0) {
        rv = err_sys(e, errno, "cannot flush %s", dest);
    }
    fd_close(fd);
    return rv == DUST_OK ? partial_publish(partial, dest, e) : rv;
}

int backup_run(struct sqlite_lib *lib, const char *path, const struct dfile *as, const char *dest, int *n_pages,
    int *page_size, struct err *e)
{
    OFF_STACK(char, full, PATH_SIZE);
    OFF_STACK(struct partial, partial, 1);
    int rv;

    if (dest == NULL || *dest == '\0' ||
        (lib->base->xFullPathname(lib->base, dest, PATH_SIZE, full) & 0xff) != SQLITE_OK) { /* or SQLITE_OK_SYMLINK */
        return err_set(e, DUST_MISUSE, "expected the name of the backup file to create");
    }
    rv = folder_check_new(full, e);
    if (rv == DUST_OK) {
        rv = partial_begin(partial, full, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    rv = create_private(partial->result, e);
    if (rv == DUST_OK) {
        rv = copy(lib, path, as, partial->result, n_pages, page_size, e);
    }
    if (rv == DUST_OK) {
        rv = finish(partial, full, e);
    }
    partial_end(partial);
    if (rv == DUST_OK) {
        rv = folder_flush_parent(full, e);
        if (rv != DUST_OK) {
            unlink(full);
        }
    }
    return rv;
}
