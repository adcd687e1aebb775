#include "tools/dust/http/databases/lookup.h"

#include <stdio.h>

#include "tools/dust/common/statement.h"
#include "tools/dust/http/core/reply.h"
#include "tools/dust/http/sql/member.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/clock.h"

#define COUNT_LASTS_MS 100U

/* Looks up the request's database by name in this member's own list, which may be behind the leader's. */
bool lookup_here(struct http_request *r, struct found *out)
{
    static const char sql[] = "SELECT id, path, state, error FROM temp.dust_databases WHERE name = ?";
    struct session *s;
    sqlite3_stmt *stmt = NULL;
    int rc;

    if (is_file_store(r->database)) {
        reply_error(
            r, 403, "\"%s\" is for the files of `dust run --files`, which are not served over HTTP", r->database);
        return false;
    }
    s = session_take_of(r, &r->server->first, SESSION_OWN, LEVEL_STALE);
    if (s == NULL) {
        return false;
    }
    rc = statement_start(session_db(s), sql, r->database, &stmt);
    out->exists = rc == SQLITE_ROW;
    if (out->exists) {
        out->id = (uint64_t)sqlite3_column_int64(stmt, 0);
        snprintf(out->path, sizeof out->path, "%s", column_text(stmt, 1));
        snprintf(out->state, sizeof out->state, "%s", column_text(stmt, 2));
        snprintf(out->error, sizeof out->error, "%s", column_text(stmt, 3));
    } else if (rc != SQLITE_DONE) {
        reply_error(r, 503, "cannot read the list of databases: %s", session_error(s));
    }
    sqlite3_finalize(stmt);
    session_give(s);
    return rc == SQLITE_ROW || rc == SQLITE_DONE;
}

/* Waits until this member has applied all that was acknowledged. All databases share one log, so a linearizable read of
 * the first one does it. Returns false after a reply. */
static bool catch_up(struct http_request *r)
{
    struct session *s = session_take_of(r, &r->server->first, SESSION_OWN, LEVEL_LINEARIZABLE);
    int rc = SQLITE_BUSY;

    if (s == NULL) {
        return false;
    }
    if (!member_lost_leader(r->server, s)) {
        sqlite3_busy_timeout(session_db(s), ELECTION_WAIT_MS);
        rc = sqlite3_exec(session_db(s), "PRAGMA schema_version", NULL, NULL, NULL) & 0xff;
        sqlite3_busy_timeout(session_db(s), (int)r->server->options.statement_ms);
    }
    if (rc == SQLITE_BUSY && !member_has_leader(r->server, s)) {
        reply_error(r, 503, NO_LEADER);
    } else if (rc != SQLITE_OK) {
        reply_error(r, 503, "cannot confirm the list of databases: %s. Retry later", sqlite3_errstr(rc));
    }
    session_give(s);
    return rc == SQLITE_OK;
}

bool lookup_confirmed(struct http_request *r, struct found *out)
{
    return catch_up(r) && lookup_here(r, out);
}

bool lookup_has_several(struct server *server)
{
    struct data_state *data = &server->data;
    char error[HTTP_ERROR_MAX];
    sqlite3_stmt *stmt = NULL;
    struct session *s;
    int rc = SQLITE_ERROR;

    if (clock_ms() < atomic_load(&data->counted_until_ms)) {
        return atomic_load(&data->has_several);
    }
    s = session_take_for_server(&server->first, SESSION_OWN, LEVEL_STALE, error);
    if (s != NULL) {
        rc = statement_start(session_db(s), "SELECT name FROM temp.dust_databases WHERE id != 0", NULL, &stmt);
    }
    while (rc == SQLITE_ROW && is_file_store(column_text(stmt, 0))) {
        rc = sqlite3_step(stmt);
    }
    if (rc == SQLITE_ROW || rc == SQLITE_DONE) {
        atomic_store(&data->has_several, rc == SQLITE_ROW);
        atomic_store(&data->counted_until_ms, clock_ms() + COUNT_LASTS_MS);
    }
    sqlite3_finalize(stmt);
    session_give(s);
    return atomic_load(&data->has_several);
}

void lookup_reply_unknown(struct http_request *r)
{
    reply_error(r, 404, "there is no database \"%s\". GET /databases lists them, and PUT /NAME/db creates one%s",
        r->database, r->is_for_libsql ? ". The client's URL must end with a slash" : "");
}
