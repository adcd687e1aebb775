/* See enroll.h.
 *
 * Every check that can refuse the connection comes before the first change to the file. */
#include "ext/conn/enroll.h"

#include <sqlite3ext.h>
#include <string.h>

#include "ext/member/begin.h"
#include "ext/member/open.h"
#include "ext/member/options.h"
#include "ext/member/restoring.h"
#include "ext/util/pragma.h"
#include "vfs/file/cksumvfs.h"
#include "vfs/file/private_cache.h"
#include "vfs/format/mark.h"
#include "vfs/paths/placeholder.h"

#define BUSY_MS 5000
#define SQLITE_WITH_TXN_STATE 3034000
#define AT_SCHEMA_COOKIE 40
#define AT_USER_VERSION 60
#define AT_APPLICATION_ID 68

/* Starting a member and some SQL functions open plain connections of their own, for example to the file of a backup. */
static _Thread_local bool enrolling;

static bool opened_by_dust(void)
{
    return enrolling || registry_in_function || vfs_is_opening();
}

static const char *vfs_name(struct conn *c)
{
    sqlite3_vfs *vfs = NULL;

    c->lib->api->file_control(c->db, "main", SQLITE_FCNTL_VFS_POINTER, (void *)&vfs);
    return vfs != NULL ? vfs->zName : "";
}

/* Does the connection's main file have the header marker of a member's database? */
static bool has_marker(struct conn *c)
{
    uint8_t header[HEADER_SIZE] = {0};
    sqlite3_file *file = NULL;

    c->lib->api->file_control(c->db, "main", SQLITE_FCNTL_FILE_POINTER, (void *)&file);
    if (file != NULL && file->pMethods != NULL) {
        file->pMethods->xRead(file, header, sizeof header, 0); /* zeros beyond its end */
    }
    return mark_read(header, NULL) != MARK_NONE;
}

/* Checks that the connection's database can become a member, and that the connection can then be switched to dust. It
 * changes nothing. */
static int check_connection(struct conn *c, const char *path, struct err *e)
{
    const sqlite3_api_routines *api = c->lib->api;
    const char *vfs = vfs_name(c);

    /* Adopting the connection replaces its file's methods, which would bypass whatever another VFS does to the data. */
    if (strncmp(vfs, "unix", 4) != 0 && strcmp(vfs, "dust") != 0 && strcmp(vfs, c->lib->base->zName) != 0) {
        return err_set(e, DUST_MISUSE, "it was opened with the VFS \"%s\": open it with the default VFS", vfs);
    }
    if (api->get_autocommit(c->db) == 0) {
        return err_set(e, DUST_MISUSE, "a transaction is open on this connection: load dust before you begin it");
    }
    for (sqlite3_stmt *s = api->next_stmt(c->db, NULL); s != NULL; s = api->next_stmt(c->db, s)) {
        /* SELECT load_extension() is a running statement too, but it holds no lock. */
        if (api->stmt_busy(s) && api->libversion_number() >= SQLITE_WITH_TXN_STATE &&
            api->txn_state(c->db, "main") != SQLITE_TXN_NONE) {
            return err_set(e, DUST_MISUSE, "a statement is still using it: finish that statement before you load dust");
        }
    }
    if (has_marker(c)) {
        return err_set(e, DUST_REFUSED,
            "it is a copy of a member's database, without the state directory: run `dust recover %s NEW.db` to "
            "make a plain database from it",
            path);
    }
    return private_cache_check(c->lib, c->db, e);
}

/* Switches the database to a rollback journal, and releases any lock that the connection has kept on it. */
static int leave_wal_mode(struct conn *c, struct err *e)
{
    const sqlite3_api_routines *api = c->lib->api;
    sqlite3_stmt *stmt = NULL;
    const char *mode = NULL;
    int rv = DUST_OK;

    if (api->prepare_v2(c->db, "PRAGMA main.journal_mode=DELETE", -1, &stmt, NULL) == SQLITE_OK &&
        api->step(stmt) == SQLITE_ROW) {
        mode = (const char *)api->column_text(stmt, 0);
    }
    if (mode == NULL && api->errcode(c->db) == SQLITE_NOTADB) {
        rv = err_set(e, DUST_VERSION, "the file is not a database, or is encrypted");
    } else if (mode == NULL || strcmp(mode, "delete") != 0) {
        rv = err_set(e, DUST_REFUSED,
            "it cannot be switched to journal_mode=DELETE (%s): close the other connections to it and try again",
            api->errmsg(c->db));
    }
    api->finalize(stmt);
    pragma_normal_locking(c->lib, c->db, "main");
    pragma_int(c->lib, c->db, "PRAGMA main.schema_version"); /* a read gives up the lock of locking_mode=EXCLUSIVE */
    return rv;
}

/* Empties a database whose only page has never had a schema, a user_version or an application_id. PRAGMA
 * journal_mode=WAL gives a new database such a page, but only an empty file can join. */
static void drop_blank_page(struct conn *c, sqlite3_file *file)
{
    static const uint8_t zero[4];
    const sqlite3_io_methods *m = file->pMethods;
    int page_size = pragma_int(c->lib, c->db, "PRAGMA main.page_size");
    uint8_t header[HEADER_SIZE];
    sqlite3_int64 size = 0;

    /* Look under a shared lock first, so that a larger file's readers are not blocked. */
    if (m->xLock(file, SQLITE_LOCK_SHARED) != SQLITE_OK) {
        goto unlock;
    }
    if (m->xFileSize(file, &size) != SQLITE_OK || size != page_size) {
        goto unlock;
    }

    /* Keep everybody else out, and confirm the size. */
    if (m->xLock(file, SQLITE_LOCK_RESERVED) != SQLITE_OK || m->xLock(file, SQLITE_LOCK_EXCLUSIVE) != SQLITE_OK) {
        goto unlock;
    }
    if (m->xFileSize(file, &size) != SQLITE_OK || size != page_size) {
        goto unlock;
    }

    /* The page is blank if the program has stored nothing in its header. */
    if (m->xRead(file, header, sizeof header, 0) != SQLITE_OK) {
        goto unlock;
    }
    if (memcmp(header + AT_SCHEMA_COOKIE, zero, 4) == 0 && memcmp(header + AT_USER_VERSION, zero, 4) == 0 &&
        memcmp(header + AT_APPLICATION_ID, zero, 4) == 0) {
        m->xTruncate(file, 0);
    }

unlock:
    m->xUnlock(file, SQLITE_LOCK_NONE);
    c->lib->api->db_release_memory(c->db);
}

/* Brings the file into the form that a new member needs: out of WAL mode, and empty for a join or with a first page for
 * a start. */
static int prepare_file(struct conn *c, sqlite3_file *file, const struct start_options *o, struct err *e)
{
    bool joins = o->join != NULL;
    const sqlite3_api_routines *api = c->lib->api;
    bool waits = pragma_int(c->lib, c->db, "PRAGMA busy_timeout") > 0;
    sqlite3_int64 size = 0;
    int rv;

    if (joins && file->pMethods->xFileSize(file, &size) == SQLITE_OK && size == 0) {
        return DUST_OK; /* a read could meet the header marker of another process's join, and make it read-only */
    }
    if (joins && o->bootstrap_expect == 0 && pragma_int(c->lib, c->db, "PRAGMA main.page_count") > 1) {
        return DUST_OK; /* the join refuses it, and it keeps its journal mode */
    }

    /* The next steps need an exclusive lock. Wait for it even if the program has set no busy timeout. */
    if (!waits) {
        api->busy_timeout(c->db, BUSY_MS);
    }
    rv = leave_wal_mode(c, e);
    if (rv == DUST_OK && joins) {
        drop_blank_page(c, file);

        /* After a VACUUM, the empty schema that SQLite has cached may have the same cookie as the cluster's. */
        pragma_int(c->lib, c->db, "PRAGMA writable_schema=RESET");
    } else if (rv == DUST_OK && pragma_create_first_page(c->lib, c->db) != SQLITE_OK) {
        rv = err_set(e, DUST_REFUSED, "%s", api->errmsg(c->db));
    }
    if (!waits) {
        api->busy_timeout(c->db, 0);
    }
    return rv;
}

int enroll_prepare_join(struct conn *c, const struct start_options *o, struct err *e)
{
    sqlite3_file *file = NULL;
    sqlite3_int64 size = 0;
    struct err why;
    int rv;

    c->lib->api->file_control(c->db, "main", SQLITE_FCNTL_FILE_POINTER, (void *)&file);
    if (o->join == NULL || file == NULL || file->pMethods == NULL || has_marker(c)) {
        return DUST_OK;
    }
    if (file->pMethods->xFileSize(file, &size) != SQLITE_OK || size == 0) {
        return DUST_OK;
    }
    if (pragma_int(c->lib, c->db, "PRAGMA main.page_count") != 1) {
        return DUST_OK;
    }
    rv = prepare_file(c, file, o, &why);
    return rv == DUST_OK ? DUST_OK : err_set(e, rv, "this database cannot join: %s", why.text);
}

/* Checks the connection and the options, and then prepares the file. It is plain_connection.prepare. */
static int prepare(void *ctx, const struct start_options *o, struct err *e)
{
    struct conn *c = ctx;
    const char *path = private_cache_main_path(c->lib, c->db);
    sqlite3_file *file = NULL;
    struct err why;
    int rv;

    c->lib->api->file_control(c->db, "main", SQLITE_FCNTL_FILE_POINTER, (void *)&file);
    if (file == NULL || file->pMethods == NULL) {
        return err_set(e, DUST_MISUSE, "the connection has no file for its main database");
    }
    rv = cksumvfs_check_file(file, path, e);
    if (rv != DUST_OK) {
        return rv;
    }
    rv = check_connection(c, path, &why);
    if (rv == DUST_OK && o->bind != NULL) {
        rv = begin_check_own(o, &why);
    }
    if (rv == DUST_OK) {
        rv = prepare_file(c, file, o, &why);
    }
    return rv == DUST_OK ? DUST_OK : err_set(e, rv, "%s cannot become a member: %s", path, why.text);
}

/* Opens or creates the member for a connection's main database, and checks that the connection has that member's file
 * open. */
int enroll_open(struct conn *c, const char *path, struct hosted **out, struct err *e)
{
    bool read_only = c->lib->api->db_readonly(c->db, "main") != 0, was_enrolling = enrolling;
    struct plain_connection plain = {.prepare = prepare, .ctx = c};
    bool was_placeholder = placeholder_exists(path);
    int has_moved = 0, rv;

    *out = NULL;

    /* These connections never create a member, but they too must not see a database that is half restored. */
    if ((read_only || opened_by_dust() || strcmp(vfs_name(c), "memdb") == 0) && !registry_is_member_path(path)) {
        return restoring_await(path, e);
    }
    plain.sees_marker = has_marker(c);
    enrolling = true;
    rv = open_member(c->lib, path, read_only ? SQLITE_OPEN_READONLY : SQLITE_OPEN_READWRITE, &plain, out, e);
    enrolling = was_enrolling;
    if (*out != NULL && (was_placeholder || placeholder_exists(path))) { /* the connection has another file open */
        rv = placeholder_use(path, e);
        registry_unpin((*out)->db);
        *out = NULL;
        return rv != DUST_OK ? rv : err_set(e, DUST_MOVED, "the member's file has just become %s: open it again", path);
    }

    /* The member may have put an added database in place of the file that this connection has open. */
    if (*out != NULL && (*out)->first != NULL &&
        c->lib->api->file_control(c->db, "main", SQLITE_FCNTL_HAS_MOVED, &has_moved) == SQLITE_OK && has_moved) {
        registry_unpin((*out)->db);
        *out = NULL;
        return err_set(e, DUST_MOVED, "%s has just been fetched from the cluster: open it again", path);
    }
    return rv;
}
