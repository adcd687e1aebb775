/* The archive is restored to PATH-restoring.partial, and only then put in place. Meanwhile restoring.h keeps programs
 * away.
 *
 * Invariants
 *   - A database that has a table is never changed.
 *   - An existing file is filled in one transaction and not replaced, because a program may have it open.
 *
 * Failure cases
 *   - The process ends at any point: the database is as before or complete, and the next start goes on from there.
 *   - A program without dust creates a table during the restore: the start fails, and the program's file stays.
 *   - A program that had passed restoring.h begins a cluster during the restore: the same. */
#include "ext/member/new_cluster.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <sqlite3ext.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ext/member/registry.h"
#include "ext/member/restoring.h"
#include "ext/util/folder.h"
#include "ext/util/pragma.h"
#include "raft/identity/database_name.h"
#include "vfs/file/lib.h"
#include "vfs/format/lineage.h"
#include "vfs/paths/own_fds.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/off_stack.h"
#include "vfs/util/path.h"
#include "vfs/util/tree.h"

#define BUSY_MS 5000
#define NAME_SIZE (PATH_SIZE + 32)
#define COUNT_TABLES "SELECT count(*) FROM sqlite_master WHERE type = 'table' AND substr(name, 1, 7) != 'sqlite_'"

static const struct new_cluster_hooks *_Atomic current;

void new_cluster_set_hooks(const struct new_cluster_hooks *hooks)
{
    atomic_store(&current, hooks);
}

/* ---- the origin ---- */

static const uint8_t *read_origin(sqlite3_file *file, uint8_t bytes[ORIGIN_SIZE])
{
    memset(bytes, 0, ORIGIN_SIZE);
    if (file != NULL && file->pMethods != NULL) {
        file->pMethods->xRead(file, bytes, ORIGIN_SIZE, ORIGIN_OFFSET);
    }
    return bytes;
}

struct vid new_cluster_origin(sqlite3_file *file)
{
    uint8_t bytes[ORIGIN_SIZE];

    return origin_decode(read_origin(file, bytes));
}

/* Writes into a plain database's header which cluster it comes from, and flushes the file. */
int new_cluster_record_origin(
    sqlite3_vfs *base, const char *path, const struct vid *origin, const char *part_name, struct err *e)
{
    sqlite3_file *file = calloc(1, (size_t)base->szOsFile);
    int flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_MAIN_DB;
    uint8_t bytes[ORIGIN_SIZE];
    bool done;

    origin_encode(bytes, origin, part_name);
    done = file != NULL && own_fds_open_file(base, path, file, flags, &flags) == SQLITE_OK &&
           file->pMethods->xWrite(file, bytes, sizeof bytes, ORIGIN_OFFSET) == SQLITE_OK &&
           file->pMethods->xSync(file, SQLITE_SYNC_NORMAL) == SQLITE_OK;
    if (file != NULL && file->pMethods != NULL) {
        file->pMethods->xClose(file);
    }
    free(file);
    return done ? DUST_OK : err_set(e, DUST_IO, "cannot write the header of %s: check the disk", path);
}

struct vid new_cluster_choose_id(const struct vid *origin)
{
    struct vid cluster;

    randombytes_buf(cluster.b, sizeof cluster.b);
    if (!vid_none(origin)) {
        lineage_derive(&cluster, origin);
        lineage_mark_restored(&cluster);
    }
    return cluster;
}

/* ---- the contents ---- */

static int open_plain(struct sqlite_lib *lib, const char *path, sqlite3 **db)
{
    int rc = lib->api->open_v2(path, db, SQLITE_OPEN_READWRITE | SQLITE_OPEN_PRIVATECACHE, lib->base->zName);

    if (rc != SQLITE_OK) {
        return rc;
    }
    lib->api->busy_timeout(*db, BUSY_MS);
    return pragma_skip_unknown_definitions(lib, *db);
}

static int count_tables(struct sqlite_lib *lib, sqlite3 *db, int *tables)
{
    sqlite3_stmt *stmt = NULL;
    int rc = lib->api->prepare_v2(db, COUNT_TABLES, -1, &stmt, NULL);

    if (rc == SQLITE_OK) {
        *tables = lib->api->step(stmt) == SQLITE_ROW ? lib->api->column_int(stmt, 0) : 0;
        rc = lib->api->finalize(stmt);
    }
    return rc;
}

static int cannot_restore(struct sqlite_lib *lib, sqlite3 *db, const char *path, struct err *e)
{
    return err_set(e, DUST_REFUSED,
        "cannot restore into %s: %s. Stop the programs that use it, or move the file away, and start again", path,
        lib->api->errmsg(db));
}

/* Counts the tables of the file, if it exists, and reads its origin. A database without tables also leaves WAL mode, so
 * that a program in the way is noticed before the download. */
static int inspect(struct sqlite_lib *lib, const char *path, int *tables, uint8_t origin[ORIGIN_SIZE], struct err *e)
{
    sqlite3_file *file = NULL;
    sqlite3 *db = NULL;
    int rv = DUST_OK;

    if (access(path, F_OK) != 0) {
        return DUST_OK;
    }
    if (open_plain(lib, path, &db) != SQLITE_OK || count_tables(lib, db, tables) != SQLITE_OK ||
        (*tables == 0 && lib->api->exec(db, "PRAGMA journal_mode=DELETE", NULL, NULL, NULL) != SQLITE_OK)) {
        rv = cannot_restore(lib, db, path, e);
    } else {
        lib->api->file_control(db, "main", SQLITE_FCNTL_FILE_POINTER, (void *)&file);
        read_origin(file, origin);
    }
    lib->api->close(db);
    return rv;
}

/* Refuses if the database is missing but has left a journal or a WAL. SQLite would put the contents of these into the
 * restored file. */
static int check_no_journal(const char *path, struct err *e)
{
    static const char *const suffixes[] = {"-journal", "-wal"};
    char name[NAME_SIZE];

    for (size_t i = 0; i < sizeof suffixes / sizeof suffixes[0] && access(path, F_OK) != 0; i++) {
        snprintf(name, sizeof name, "%s%s", path, suffixes[i]);
        if (access(name, F_OK) == 0) {
            return err_set(e, DUST_REFUSED, "--restore-if-empty: %s is left from an earlier database. Delete it", name);
        }
    }
    return DUST_OK;
}

static int used_meanwhile(const char *path, struct err *e)
{
    return err_set(e, DUST_REFUSED,
        "a program began to use %s during the restore. Stop it, move the file and any %s-dust away, and start again",
        path, path);
}

/* Copies the restored database into an existing file, in one transaction, unless that has got a table meanwhile. */
static int copy_into(struct sqlite_lib *lib, const char *from, const char *path, struct err *e)
{
    static const char keep_lock[] =
        "PRAGMA journal_mode=DELETE; PRAGMA locking_mode=EXCLUSIVE; BEGIN EXCLUSIVE; ROLLBACK";
    const sqlite3_api_routines *api = lib->api;
    sqlite3 *source = NULL, *db = NULL;
    sqlite3_backup *backup;
    int rv = DUST_OK, tables = 0;

    if (open_plain(lib, from, &source) != SQLITE_OK) {
        rv = cannot_restore(lib, source, path, e);
    } else if (open_plain(lib, path, &db) != SQLITE_OK || api->exec(db, keep_lock, NULL, NULL, NULL) != SQLITE_OK ||
               count_tables(lib, db, &tables) != SQLITE_OK) {
        rv = cannot_restore(lib, db, path, e);
    } else if (tables != 0) {
        rv = used_meanwhile(path, e);
    } else {
        /* keep_lock has kept the exclusive lock since the tables were counted, so no program can have added one. */
        int rc;

        backup = api->backup_init(db, "main", source, "main");
        rc = backup != NULL ? api->backup_step(backup, -1) : SQLITE_ERROR;
        rv = api->backup_finish(backup) == SQLITE_OK && rc == SQLITE_DONE ? DUST_OK : cannot_restore(lib, db, path, e);
    }
    api->close(db);
    api->close(source);
    return rv;
}

/* Gives the restored file the database's name, or copies it into a file that has that name already. */
static int put_in_place(struct sqlite_lib *lib, const char *from, const char *path, struct err *e)
{
    int rv = check_no_journal(path, e);

    if (rv != DUST_OK) {
        return rv;
    }

    /* Neither call replaces a file. link() is for file systems that lack RENAME_NOREPLACE. */
    if (renameat2(AT_FDCWD, from, AT_FDCWD, path, RENAME_NOREPLACE) == 0 || link(from, path) == 0) {
        return folder_flush_parent(path, e);
    }
    return errno == EEXIST ? copy_into(lib, from, path, e) : err_sys(e, errno, "cannot create %s", path);
}

/* Restores the archive to the file `restored`, and puts that in place. It is no error if there is no archive yet. */
static int restore(struct sqlite_lib *lib, const struct new_cluster_hooks *hooks, const char *path,
    const char *restored, bool has_directory, struct err *e)
{
    int rv = check_no_journal(path, e);

    if (rv == DUST_OK) {
        rv = hooks->restore(restored, e);
    }
    if (rv != DUST_OK) {
        return rv == DUST_NOTFOUND ? DUST_OK : rv;
    }

    /* A data directory that this process has not claimed means that a program has begun a cluster meanwhile. */
    rv = !has_directory && registry_is_member_path(path) ? used_meanwhile(path, e)
                                                         : put_in_place(lib, restored, path, e);
    unlink(restored);
    return rv;
}

/* Checks a database that has data against the archive, or restores one that has none. */
static int check_or_restore(
    struct sqlite_lib *lib, const struct new_cluster_hooks *hooks, const char *path, bool has_directory, struct err *e)
{
    uint8_t recorded[ORIGIN_SIZE] = {0};
    struct vid origin, cluster = {{0}};
    char restored[NAME_SIZE];
    int tables = 0, rv;
    bool has_data;

    snprintf(restored, sizeof restored, "%s-restoring.partial", path);

    /* An interrupted restore may have left this file. */
    unlink(restored);
    rv = inspect(lib, path, &tables, recorded, e);
    origin = origin_decode(recorded);
    has_data = tables != 0 || origin_is_part(recorded);

    /* A file without data that has an origin is kept too, if the archive accepts that origin. If not, it is restored
     * like an empty one. */
    if (rv == DUST_OK && (has_data || !vid_none(&origin))) {
        cluster = vid_none(&origin) ? cluster : new_cluster_choose_id(&origin);
        rv = hooks->check(&cluster, e);
        if (rv == DUST_EXISTS && has_data) {
            restoring_end(path); /* nothing is going to be restored */
        }
        if (rv != DUST_EXISTS || has_data) {
            return rv == DUST_EXISTS ? DUST_REFUSED : rv;
        }
        rv = DUST_OK;
    }
    assert(rv != DUST_OK || tables == 0);
    return rv == DUST_OK ? restore(lib, hooks, path, restored, has_directory, e) : rv;
}

int new_cluster_fill(struct sqlite_lib *lib, const char *path, bool has_directory, struct err *e)
{
    const struct new_cluster_hooks *hooks = atomic_load(&current);
    int rv = hooks != NULL ? restoring_begin(path, true, e) : DUST_OK;

    if (rv == DUST_OK && hooks != NULL) {
        hooks->hold_address(true);
        rv = check_or_restore(lib, hooks, path, has_directory, e);
        hooks->hold_address(false);
    }
    return rv;
}

/* Stops the walk at a file whose size is that of a SQLite database. */
static enum tree_step stop_at_database(void *first, const char *path, enum tree_kind kind)
{
    const off_t least_page = 512;
    struct stat st;

    if (strncmp(path, first, strlen(first)) == 0) { /* the member's own file, or its data directory */
        return TREE_NEXT;
    }
    if (kind != TREE_FILE) {
        return strcmp(patterns_file_name(path), FORMER_CONTENT_DIR) == 0 ? TREE_NEXT : TREE_ENTER;
    }
    return stat(path, &st) == 0 && st.st_size > least_page && st.st_size % least_page == 0 ? TREE_STOP : TREE_NEXT;
}

bool new_cluster_has_databases(const char *first)
{
    OFF_STACK(char, dir, PATH_SIZE);

    if (!is_directory_member(first)) {
        return false;
    }
    snprintf(dir, PATH_SIZE, "%.*s", (int)(strlen(first) - strlen(DIRECTORY_MEMBER)), first);
    return tree_walk(dir, DATABASE_DEPTH_MAX, stop_at_database, (void *)first);
}
