#include "vfs/file/layered.h"

#include <sqlite3ext.h>

#include "vfs/file/file.h"
#include "vfs/file/statements.h"

struct dfile *layered_file_of(struct sqlite_lib *lib, sqlite3 *conn, const char *schema)
{
    struct dfile *f = NULL;

    return lib->api->file_control(conn, schema, LAYERED_FCNTL_FILE, (void *)&f) == SQLITE_OK ? f : NULL;
}

/* Decides whether SQLite itself holds this file for one of the connection's schemas, with no other VFS in between. */
static bool is_called_directly(const struct dfile *f)
{
    const sqlite3_api_routines *api = f->lib->api;
    bool has_names = api->libversion_number() >= 3039000;
    const char *name = "main";

    for (int i = 1; name != NULL; name = has_names ? api->db_name(f->conn, i++) : NULL) {
        sqlite3_file *file = NULL;

        if (api->file_control(f->conn, name, SQLITE_FCNTL_FILE_POINTER, &file) == SQLITE_OK && file_of(file) == f) {
            return true;
        }
    }
    if (!has_names) { /* an attached file normally has the VFS of the main one */
        sqlite3_vfs *vfs = NULL;

        return api->file_control(f->conn, "main", SQLITE_FCNTL_VFS_POINTER, &vfs) == SQLITE_OK &&
               vfs == f->lib->registered;
    }
    return false;
}

static bool has_layer(struct dfile *f)
{
    if (f->layered.kind == LAYER_UNKNOWN) {
        f->layered.kind = f->adopted || (f->conn != NULL && is_called_directly(f)) ? LAYER_NONE : LAYER_ABOVE;
    }
    return f->layered.kind == LAYER_ABOVE;
}

/* Sets a schema's locking mode to NORMAL, so that xUnlock will be called. The PRAGMA takes effect when it is prepared.
 * It is not run, so no trace hook sees it. */
static bool reset_locking_mode(struct dfile *f, const char *schema)
{
    const sqlite3_api_routines *api = f->lib->api;
    char *sql = api->mprintf("PRAGMA \"%w\".locking_mode=NORMAL", schema);
    sqlite3_stmt *stmt = NULL;
    int rc;

    f->own_pragma = true;
    rc = sql != NULL ? api->prepare_v2(f->conn, sql, -1, &stmt, NULL) : SQLITE_NOMEM;
    f->own_pragma = false;
    api->finalize(stmt);
    api->free(sql);
    return rc == SQLITE_OK;
}

/* Decides whether this file's xUnlock comes before any other file of the transaction is committed. Without a
 * super-journal, SQLite commits and unlocks them in the order of their schemas. */
static bool is_unlocked_first(struct dfile *f)
{
    const sqlite3_api_routines *api = f->lib->api;
    const char *name;

    if (f->conn == NULL) {
        return false;
    }
    if (layered_file_of(f->lib, f->conn, "main") == f) {
        return true;
    }
    for (int i = 0; api->libversion_number() >= 3039000 && (name = api->db_name(f->conn, i)) != NULL; i++) {
        if (layered_file_of(f->lib, f->conn, name) == f) {
            return reset_locking_mode(f, name);
        }
        if (api->txn_state(f->conn, name) == SQLITE_TXN_WRITE) {
            break;
        }
    }
    return false;
}

bool layered_announce(struct dfile *f, bool has_super_journal)
{
    if (!write_is_active(f->write_state) || !has_layer(f)) {
        return false;
    }
    f->layered.commit = !has_super_journal && is_unlocked_first(f) ? LAYERED_ANNOUNCED : LAYERED_SHARED;
    return true;
}

int layered_sync(struct dfile *f)
{
    return f->layered.commit == LAYERED_SHARED && !f->forked ? file_commit(f) : SQLITE_OK;
}

bool layered_postpone(struct dfile *f)
{
    if (!write_is_uncommitted(f->write_state) || (f->layered.commit == LAYERED_IDLE && f->txn.n == 0) ||
        !has_layer(f)) {
        return false;
    }
    if (f->layered.commit == LAYERED_SHARED && f->joint.has_super_journal) {
        report_warning(&f->db->report,
            "SQLite cannot report a failure of this commit: it spans several files, under a VFS on top of dust's that "
            "passes on no xSync. Set PRAGMA synchronous=FULL for the replicated database");
    }
    f->layered.commit = LAYERED_DUE;
    return true;
}

static int refuse(struct dfile *f)
{
    file_refuse(f, DUST_IO,
        "the transaction was not committed, because a VFS on top of dust's has kept the commit from it. That VFS has "
        "to pass on every file control, and its writes before xUnlock");
    return SQLITE_IOERR_WRITE;
}

/* Turns the error of a commit into one that xUnlock may return. Only an I/O error makes SQLite drop its cache while
 * another statement is using it. A plain SQLITE_BUSY would say that the transaction is still open. */
static int fit_to_unlock(struct dfile *f, int rc)
{
    if (rc == SQLITE_FULL || (rc & 0xff) == SQLITE_IOERR) {
        return rc;
    }
    if (f->conn == NULL || statements_count_running(f->lib, f->conn) > 1) {
        return SQLITE_IOERR_WRITE;
    }
    return (rc & 0xff) == SQLITE_BUSY ? SQLITE_BUSY_SNAPSHOT : rc;
}

/* Makes the commit that was put off until xUnlock, when a VFS on top of dust's has passed on all its writes. */
int layered_unlock(struct dfile *f, int level)
{
    bool is_due = f->layered.commit == LAYERED_DUE;
    int rc;

    /* NONE comes after an error, or at a close. */
    if (!write_is_uncommitted(f->write_state) || level != SQLITE_LOCK_SHARED) {
        return SQLITE_OK;
    }
    if (is_due) {
        rc = file_commit(f);
        if (rc == SQLITE_OK && !write_is_committed(f->write_state)) {
            rc = refuse(f);
        }
    } else {
        /* Pages that hold a commit which never became due mean that the layer has hidden SQLite's file controls. */
        rc =
            f->write_state == WRITE_OPEN && f->txn.n != 0 && has_layer(f) && file_has_commit(f) ? refuse(f) : SQLITE_OK;
    }
    write_state_accept(f);

    /* After a failure, SQLite's cache has pages that were never committed. */
    f->pager_differs = f->pager_differs || rc != SQLITE_OK;
    return rc == SQLITE_OK ? rc : fit_to_unlock(f, rc);
}

int layered_check_whole(struct dfile *f)
{
    if (!f->layered.wrote_late || f->layered.kind != LAYER_ABOVE) {
        return SQLITE_OK;
    }
    f->pager_differs = true;
    file_refuse(f, DUST_IO,
        "the transaction was committed without its last writes, because a VFS on top of dust's passed them on after "
        "xSync. Run PRAGMA integrity_check, and make that VFS write before it flushes");
    return SQLITE_IOERR_WRITE;
}
