#include "ext/conn/savepoint.h"

#include <sqlite3ext.h>

#include "ext/util/target.h"

/* The connection whose RELEASE is failing in this thread, unseen by the hook. */
static _Thread_local sqlite3 *failing;

void savepoint_end(struct conn *c)
{
    conn_run(c, "ROLLBACK");
    c->savepoint_due = c->lib->api->get_autocommit(c->db) == 0;
}

void savepoint_end_before(struct conn *c, const char *sql)
{
    if (c->lib->api->get_autocommit(c->db) != 0 || begins_with(sql, "ROLLBACK")) {
        c->savepoint_due = false; /* the program knows that its changes are gone */
        return;
    }
    savepoint_end(c);
    if (c->savepoint_due) { /* an authorizer or a progress handler is in the way */
        c->lib->api->interruptx(c->db);
    }
}

static sqlite3_stmt *running_release(const struct conn *c)
{
    const sqlite3_api_routines *api = c->lib->api;

    for (sqlite3_stmt *s = api->next_stmt(c->db, NULL); s != NULL; s = api->next_stmt(c->db, s)) {
        if (api->stmt_busy(s) && api->sql(s) != NULL && begins_with(api->sql(s), "RELEASE")) {
            return s;
        }
    }
    return NULL;
}

/* Arranges for savepoint_error_reported to end the savepoint of a RELEASE whose commit has failed. Returns the error to
 * give to SQLite. */
int savepoint_write_failed(struct dfile *f, int rc)
{
    const sqlite3_api_routines *api = f->lib->api;
    struct conn *c = f->conn != NULL && rc != SQLITE_BUSY ? conn_find(f->conn) : NULL; /* BUSY keeps the transaction */
    sqlite3_stmt *release = c != NULL && api->get_autocommit(c->db) != 0 ? running_release(c) : NULL;
    sqlite3_vfs *vfs = NULL;

    /* Step in only for a RELEASE that the hook has not seen, on a connection whose errors reach dust's
     * xGetLastError. */
    if (release == NULL || release == c->release ||
        api->file_control(c->db, "main", SQLITE_FCNTL_VFS_POINTER, &vfs) != SQLITE_OK ||
        (vfs != f->lib->registered && f->layered.kind != LAYER_ABOVE)) {
        return rc;
    }
    failing = c->db;
    c->savepoint_due = true;

    /* SQLite calls xGetLastError only after an I/O error, so the failure has to be one. */
    return (rc & 0xff) == SQLITE_IOERR && rc != SQLITE_IOERR_NOMEM ? rc : SQLITE_IOERR_WRITE;
}

void savepoint_error_reported(void)
{
    struct conn *c = failing != NULL ? conn_find(failing) : NULL;

    if (c != NULL && c->savepoint_due && running_release(c) != NULL) {
        return; /* the error of a statement inside the commit, such as a virtual table's */
    }
    failing = NULL;
    if (c != NULL && c->savepoint_due) {
        savepoint_end(c);
        c->savepoint_due = false;
    }
}
