#include "ext/conn/unseen_commit.h"

#include <sqlite3ext.h>

#include "ext/conn/conn.h"
#include "ext/conn/savepoint.h"
#include "ext/util/target.h"

/* SQLite counts the connection as outside a transaction while it commits one. */
static bool is_unseen_commit(const struct dfile *f)
{
    const sqlite3_api_routines *api = f->lib->api;
    const struct conn *c = f->conn != NULL && api->get_autocommit(f->conn) != 0 ? conn_find(f->conn) : NULL;

    if (c == NULL || c->inside) {
        return false;
    }
    for (sqlite3_stmt *s = api->next_stmt(c->db, NULL); s != NULL; s = api->next_stmt(c->db, s)) {
        const char *sql = api->stmt_busy(s) ? api->sql(s) : NULL;

        if (sql != NULL && (is_commit(sql) || begins_with(sql, "RELEASE"))) {
            return s != c->in_transaction;
        }
    }
    return false;
}

int unseen_commit_write_failed(struct dfile *f, int rc)
{
    bool invites_retry = rc == SQLITE_BUSY_SNAPSHOT || (rc & 0xff) == SQLITE_READONLY;

    if (invites_retry && f->write_state == WRITE_FAILED && is_unseen_commit(f)) {
        rc = file_keep_failed_commit(f) ? SQLITE_BUSY : SQLITE_IOERR_WRITE;
    }
    return savepoint_write_failed(f, rc);
}
