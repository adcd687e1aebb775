#include "tools/dust/http/backup/backup.h"

#include <stdio.h>
#include <string.h>

#include "tools/dust/http/backup/backup_file.h"
#include "tools/dust/http/backup/backup_read.h"
#include "tools/dust/http/backup/backup_sql.h"
#include "tools/dust/http/core/gzip.h"
#include "tools/dust/http/core/params.h"
#include "tools/dust/http/util/fdvfs.h"

/* A copy takes as long as the database is large, so only a vanished client or a shutdown interrupts it. */
#define COPY_LIMIT_MS (24u * 3600u * 1000u)

/* Replies that the backup has failed, with the session's own message if that belongs to `rc`. */
static void reply_failure(struct http_request *r, struct session *s, int rc)
{
    const char *cause = (rc & 0xff) == (sqlite3_errcode(session_db(s)) & 0xff) ? session_error(s) : sqlite3_errstr(rc);

    reply_error(r, (rc & 0xff) == SQLITE_BUSY ? 503 : 500, "cannot make the backup: %s", cause);
}

/* Writes a vacuumed copy of the database to the descriptor. The session is made to see errors in the schema again,
 * because the copy would lack those objects. */
static int vacuum_into(struct session *s, int fd)
{
    char uri[FDVFS_URI_MAX], sql[FDVFS_URI_MAX + 128];

    sqlite3_snprintf(sizeof sql, sql, SESSION_PARSE_SCHEMA "; VACUUM INTO %Q", fdvfs_uri(fd, uri));
    session_discard(s);
    session_limit(s, COPY_LIMIT_MS);
    return sqlite3_exec(session_db(s), sql, NULL, NULL, NULL);
}

/* Makes a vacuumed copy in a file without a name, and opens a stream of it. Returns false after a reply. */
static bool open_vacuumed(struct http_request *r, enum level level, bool wal, struct stream *out)
{
    struct session *s = NULL;
    struct spool copy;
    int rc = SQLITE_IOERR;

    spool_init(&copy, r->server->dir);

    /* The sandbox refuses VACUUM INTO, so this takes one of the server's own sessions. */
    if (spool_file(&copy) < 0) {
        reply_error(r, 500, "cannot create a temporary file for the backup: %s", strerror(copy.error));
    } else if ((s = session_take(r, SESSION_OWN, level)) != NULL) {
        rc = vacuum_into(s, copy.fd);
        if (rc == SQLITE_OK) {
            rc = backup_file_of_copy(r->server, &copy, wal, out);
        }
        if (rc != SQLITE_OK) {
            reply_failure(r, s, rc);
        }
    }
    session_give(s);
    if (rc != SQLITE_OK) {
        spool_free(&copy);
    }
    return rc == SQLITE_OK;
}

static int take_warning(void *out, int n, char **values, char **names)
{
    (void)n, (void)names;
    snprintf(out, HTTP_ERROR_MAX, "%s", values[0] != NULL ? values[0] : "");
    return 0;
}

/* Gets the member's warning that its data is behind its log, if it has one. It is asked before the copy begins, because
 * the member may catch up meanwhile. Returns false after a reply. */
static bool ask_if_behind_log(struct http_request *r, char warning[HTTP_ERROR_MAX])
{
    struct session *s = backup_read_begin(r, LEVEL_STALE);

    if (s == NULL) {
        return false;
    }
    sqlite3_exec(session_db(s), "SELECT dust_status('behind_log')", take_warning, warning, NULL);
    session_give(s);
    return true;
}

/* Opens the stream of an SQL backup, which takes the session over. Returns false after a reply. */
static bool open_dump(struct http_request *r, struct session *s, struct stream *out)
{
    char cause[HTTP_ERROR_MAX];
    int rc = backup_sql(r->server, s, param_text(r, "tables"), out, cause);

    if (rc != SQLITE_OK) {
        reply_error(r,
            rc == SQLITE_NOTFOUND        ? 400
            : (rc & 0xff) == SQLITE_BUSY ? 503
                                         : 500,
            "cannot make the backup: %s", cause);
        session_give(s);
    }
    return rc == SQLITE_OK;
}

/* Opens the stream of the backup, in the form that the request asks for. Returns false after a reply. */
static bool open_backup(struct http_request *r, bool sql, bool wal, struct stream *out)
{
    enum level level = param_flag(r, "noleader") ? LEVEL_STALE : LEVEL_LINEARIZABLE;
    struct session *s = backup_read_begin(r, level);
    int rc;

    if (s == NULL) {
        return false;
    }

    /* VACUUM cannot run in a transaction. This one has only shown that the database can be read at that level. */
    if (param_flag(r, "vacuum")) {
        session_give(s);
        return open_vacuumed(r, level, false, out);
    }
    if (sql) {
        return open_dump(r, s, out);
    }
    rc = backup_file_of_member(r->server, s, wal, out);
    if (rc == SQLITE_OK) {
        return true;
    }
    if (rc != SQLITE_EMPTY) {
        reply_failure(r, s, rc);
    }
    session_give(s);
    return rc == SQLITE_EMPTY && open_vacuumed(r, level, wal, out); /* that gives it a first page */
}

/* Answers GET /db/backup with a stream of the database, in the format that the parameters ask for. */
void backup_get(struct http_request *r)
{
    const char *format = param_text(r, "fmt");
    bool sql = format != NULL && strcmp(format, "sql") == 0;
    bool rollback_mode = format != NULL && strcmp(format, "delete") == 0;
    const char *type = sql ? "application/sql" : "application/octet-stream";
    char warning[HTTP_ERROR_MAX] = "";
    struct stream stream;

    if (param_flag(r, "vacuum") && (sql || rollback_mode)) {
        reply_error(r, 500, "invalid backup format");
        return;
    }

    /* Without a leader the backup may lack commits, which the client is told in a header. */
    if (param_flag(r, "noleader") && !ask_if_behind_log(r, warning)) {
        return;
    }
    if (!open_backup(r, sql, !rollback_mode, &stream)) {
        return;
    }
    if (param_flag(r, "compress") && !gzip_stream(&stream)) {
        stream.done(stream.ctx);
        reply_error(r, 500, "cannot make the backup: out of memory");
        return;
    }
    if (sql || param_flag(r, "compress")) {
        reply_stream(r, 200, type, stream);
    } else {
        reply_sized_stream(r, 200, type, stream, backup_file_size(&stream));
    }
    if (warning[0] != '\0') {
        reply_header(r, "X-Dust-Warning", warning);
        server_log(r->server, "warning: a backup may lack commits: %s", warning);
    }
}
