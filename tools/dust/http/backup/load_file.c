#include "tools/dust/http/backup/load_file.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "tools/dust/common/soundness.h"
#include "tools/dust/common/statement.h"
#include "tools/dust/http/core/params.h"
#include "tools/dust/http/core/reply.h"
#include "tools/dust/http/sql/functions.h"
#include "tools/dust/http/sql/session.h"
#include "tools/dust/http/util/db_header.h"
#include "tools/dust/http/util/fdvfs.h"
#include "vfs/util/bytes.h"

#define INVALID "invalid SQLite data: "
#define MALFORMED_SCHEMA "malformed database schema"
#define STEP_PAGES 256
#define PROGRESS_OPS 10000
#define LOCK_WAIT_MS 30000u
/* A load takes as long as the file is large, so only a vanished client or a shutdown interrupts it. */
#define LOAD_LIMIT_MS (24u * 3600u * 1000u)

/* Refuses a truncated file, and turns a WAL database or a member's file into a plain one. */
static bool prepare_header(struct http_request *r, uint8_t header[HEADER_BYTES])
{
    uint64_t page_size, expected;

    if (pread(r->body.fd, header, HEADER_BYTES, 0) != HEADER_BYTES || header_page_size(header) == 0 ||
        header[HEADER_READ_VERSION] > 2) {
        reply_error(r, 400, INVALID "the header is incomplete or damaged");
        return false;
    }
    page_size = header_page_size(header);
    expected = header_page_count(header) * page_size;

    /* The header has no valid page count, so the file can only be checked for ending with a whole page. */
    if (expected == 0) {
        expected = (r->body.size + page_size - 1) / page_size * page_size;
    }
    if (r->body.size < expected) {
        reply_error(
            r, 400, INVALID "the file is truncated: it has %" PRIu64 " of %" PRIu64 " bytes", r->body.size, expected);
        return false;
    }
    header_set_journal_mode(header, false);
    if (pwrite(r->body.fd, header, HEADER_BYTES, 0) != HEADER_BYTES) {
        reply_error(r, 500, "cannot store the upload: %s", strerror(errno));
        return false;
    }
    return true;
}

static int is_interrupted(void *session)
{
    return session_interruption(session) != INTERRUPTION_NONE;
}

/* Checks the schema and the integrity of the uploaded database. Returns false after a reply. */
static bool check_source(struct http_request *r, struct session *s, sqlite3 *source)
{
    sqlite3_stmt *check = NULL;
    const char *finding;
    bool sound;
    int rc;

    sqlite3_progress_handler(source, PROGRESS_OPS, is_interrupted, s);
    rc = sqlite3_exec(source, "PRAGMA cell_size_check = ON; PRAGMA ignore_check_constraints = ON", NULL, NULL, NULL);
    /* The schema is read first, as strictly as the programs that have all of dust's functions will read it. */
    if (rc == SQLITE_OK) {
        rc = functions_remove_usage_variants(source);
    }
    if (rc == SQLITE_OK) {
        rc = sqlite3_exec(source, "SELECT 1 FROM sqlite_master LIMIT 0", NULL, NULL, NULL);
    }
    if (rc == SQLITE_OK) {
        rc = functions_remove_refused(source, false);
    }
    if (rc == SQLITE_OK) {
        rc = soundness_check(source, &check);
    }
    finding = rc == SQLITE_ROW ? (const char *)sqlite3_column_text(check, 0) : sqlite3_errmsg(source);
    sound = rc == SQLITE_ROW && finding != NULL && strcmp(finding, "ok") == 0;

    /* These failures say nothing about the file, so they are not the client's fault. */
    if (rc == SQLITE_INTERRUPT || rc == SQLITE_NOMEM || rc == SQLITE_IOERR || finding == NULL) {
        reply_error(r, 503, "cannot check the file: %s", sqlite3_errmsg(source));
    } else if (strncmp(finding, MALFORMED_SCHEMA, strlen(MALFORMED_SCHEMA)) == 0) {
        reply_error(r, 400,
            INVALID "%s. This server has SQLite %s. If the file is from a newer one, change that definition there, or "
                    "in a SQL dump of the file",
            finding, sqlite3_libversion());
    } else if (!sound) {
        reply_error(r, 400, INVALID "%s", finding);
    }
    sqlite3_finalize(check);
    return sound;
}

static void reply_failure(struct http_request *r, struct session *s, int rc, unsigned otherwise)
{
    if (rc == SQLITE_INTERRUPT) {
        reply_error(r, 503, "the load was interrupted, and nothing was changed");
    } else {
        reply_error(r, (rc & 0xff) == SQLITE_BUSY ? 503 : otherwise, "cannot load the file: %s", session_error(s));
    }
}

/* Refuses a file whose text encoding is not that of the database, unless the database has never had a schema. SQLite
 * fixes a connection's encoding when it first reads a table's definition. Every connection that is open, on any member,
 * would fail from now on if the encoding changed. */
static bool check_encoding(struct http_request *r, struct session *s, const uint8_t *header, unsigned otherwise)
{
    static const char *const names[] = {"UTF-8", "UTF-8", "UTF-16le", "UTF-16be"};
    const char *wanted = names[get_be32(header + HEADER_ENCODING) & 3];
    sqlite3_stmt *differs = NULL;
    int rc = statement_start(session_db(s),
        "SELECT encoding FROM temp.pragma_encoding, temp.pragma_schema_version "
        "WHERE schema_version <> 0 AND encoding <> ?",
        wanted, &differs);

    if (rc == SQLITE_ROW) {
        reply_error(r, 400, "the file's text is in %s and the database's in %s; load a SQL dump of the file instead",
            wanted, sqlite3_column_text(differs, 0));
    } else if (rc != SQLITE_DONE) {
        reply_failure(r, s, rc, otherwise);
    }
    sqlite3_finalize(differs);
    return rc == SQLITE_DONE;
}

/* Copies the source over the database, in steps between which it can be interrupted. The last step commits. Finishing
 * before that rolls back. */
static int copy(struct session *s, sqlite3 *source)
{
    sqlite3_backup *backup = sqlite3_backup_init(session_db(s), "main", source, "main");
    int rc = SQLITE_OK;

    if (backup == NULL) {
        return sqlite3_errcode(session_db(s));
    }
    while (rc == SQLITE_OK) {
        rc = is_interrupted(s) ? SQLITE_INTERRUPT : sqlite3_backup_step(backup, STEP_PAGES);
    }
    sqlite3_backup_finish(backup);
    return rc == SQLITE_DONE ? SQLITE_OK : rc;
}

static bool replace(struct http_request *r, struct session *s, sqlite3 *source, unsigned otherwise)
{
    uint64_t wait_ms = param_ms(r, "timeout", LOCK_WAIT_MS);
    int rc;

    sqlite3_busy_timeout(session_db(s), wait_ms < INT_MAX ? (int)wait_ms : INT_MAX);
    rc = copy(s, source);
    if (rc != SQLITE_OK) {
        reply_failure(r, s, rc, otherwise);
    }
    return rc == SQLITE_OK;
}

/* Checks an uploaded SQLite file, and replaces the database's content with it. */
bool load_file(struct http_request *r, unsigned otherwise)
{
    uint8_t header[HEADER_BYTES];
    char uri[FDVFS_URI_MAX];
    struct session *s;
    sqlite3 *source = NULL;
    bool loaded = false;

    if (!prepare_header(r, header) || (s = session_take(r, SESSION_WRITE, LEVEL_CURRENT)) == NULL) {
        return false;
    }

    /* The next line changes a setting, so the session must not serve another request. */
    session_discard(s);
    /* This has SQLite ignore errors in the schema that is being replaced. */
    sqlite3_db_config(session_db(s), SQLITE_DBCONFIG_WRITABLE_SCHEMA, 1, NULL);
    session_limit(s, LOAD_LIMIT_MS);
    /* Nothing writes to the source, but SQLite skips the CHECK constraints of a file that is opened read-only. */
    if (sqlite3_open_v2(fdvfs_uri(r->body.fd, uri), &source, SQLITE_OPEN_READWRITE | SQLITE_OPEN_URI, NULL) !=
        SQLITE_OK) {
        reply_error(r, otherwise, "cannot open the upload: %s", sqlite3_errmsg(source));
    } else if (check_encoding(r, s, header, otherwise)) {
        loaded = check_source(r, s, source) && replace(r, s, source, otherwise);
    }
    sqlite3_close(source);
    session_give(s);
    return loaded;
}
