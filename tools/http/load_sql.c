#include "tools/http/load_sql.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "tools/http/load_reader.h"
#include "tools/http/load_unistr.h"
#include "tools/http/session.h"
#include "vfs/util/clock.h"

/* A dump has a statement for each row, so this is more than a request's body may have by default. */
#define STATEMENT_BYTES ((size_t)128 << 20)
#define STATEMENT_BYTES_MAX ((size_t)1000000000) /* SQLite's own limit */

#define LOOK_EVERY_MS 250u

#define VIRTUAL_TABLE_ROW "(type,name,tbl_name,rootpage,sql)VALUES('table',"

static const char create_sequence[] =
    "CREATE TABLE \"dust load\"(id INTEGER PRIMARY KEY AUTOINCREMENT); DROP TABLE \"dust load\"";

/* Makes every connection read the schema again. */
static const char touch_schema[] = "CREATE VIEW \"dust load\" AS SELECT 1; DROP VIEW \"dust load\"";

struct load {
    struct session *session;
    sqlite3 *db;
    struct load_outcome *outcome;
    uint64_t looked_ms; /* when is_abandoned last did */
};

static bool fail(struct load *l, const char *why)
{
    snprintf(l->outcome->error, sizeof l->outcome->error, "%s", why);
    return false;
}

static bool fail_as_sqlite_says(struct load *l)
{
    return fail(
        l, session_interruption(l->session) == INTERRUPTION_TIMEOUT ? "execute timeout" : session_error(l->session));
}

static bool run(struct load *l, const char *sql)
{
    while (*sql != '\0') {
        sqlite3_stmt *stmt = NULL;
        int rc = session_prepare(l->session, sql, -1, &stmt, &sql);

        if (rc == SQLITE_OK && stmt != NULL) {
            do {
                rc = sqlite3_step(stmt);
            } while (rc == SQLITE_ROW);
        }
        if (rc != SQLITE_OK && rc != SQLITE_DONE) {
            fail_as_sqlite_says(l);
            sqlite3_finalize(stmt);
            return false;
        }
        sqlite3_finalize(stmt);
    }
    return true;
}

static bool begins_with(const char *sql, const char *start)
{
    return strncasecmp(sql, start, strlen(start)) == 0;
}

/* SQLite does not check a row that is written into sqlite_master, and a name that is there twice would make the whole
 * database unreadable. */
static bool new_name_is_unique(struct load *l)
{
    sqlite3_stmt *twin = NULL;
    int rc = sqlite3_prepare_v2(l->db,
        "SELECT old.name FROM sqlite_master old, sqlite_master new WHERE new.rowid = last_insert_rowid()"
        " AND old.rowid <> new.rowid AND old.type <> 'trigger' AND old.name = new.name COLLATE NOCASE",
        -1, &twin, NULL);

    rc = rc == SQLITE_OK ? sqlite3_step(twin) : rc;
    if (rc == SQLITE_ROW) {
        snprintf(l->outcome->error, sizeof l->outcome->error, "table %s already exists", sqlite3_column_text(twin, 0));
    } else if (rc != SQLITE_DONE) {
        fail_as_sqlite_says(l);
    }
    sqlite3_finalize(twin);
    return rc == SQLITE_DONE;
}

/* A dump declares a virtual table by a row in sqlite_master, and creates and fills its shadow tables itself. The schema
 * is writable for that one statement only. */
static bool declare_virtual_table(struct load *l, const char *sql)
{
    bool ok;

    session_discard(l->session);
    sqlite3_db_config(l->db, SQLITE_DBCONFIG_DEFENSIVE, 0, NULL);
    if (!run(l, "SAVEPOINT dust_load") || !run(l, touch_schema)) {
        return false;
    }
    sqlite3_db_config(l->db, SQLITE_DBCONFIG_WRITABLE_SCHEMA, 1, NULL);
    ok = run(l, sql);
    sqlite3_db_config(l->db, SQLITE_DBCONFIG_WRITABLE_SCHEMA, 0, NULL);
    return ok && new_name_is_unique(l) && run(l, "RELEASE dust_load");
}

/* A dump can clear sqlite_sequence before any table has caused it to exist. */
static bool clear_sequence(struct load *l, const char *sql)
{
    bool exists = sqlite3_table_column_metadata(l->db, "main", "sqlite_sequence", NULL, NULL, NULL, NULL, NULL, NULL) ==
                  SQLITE_OK;

    return (exists || run(l, create_sequence)) && run(l, sql);
}

static bool run_from_dump(struct load *l, const char *sql)
{
    if (begins_with(sql, "PRAGMA writable_schema=")) {
        return true;
    }
    if (begins_with(sql, "INSERT INTO sqlite_master" VIRTUAL_TABLE_ROW) ||
        begins_with(sql, "INSERT INTO sqlite_schema" VIRTUAL_TABLE_ROW)) {
        return declare_virtual_table(l, sql);
    }
    if (begins_with(sql, "DELETE FROM sqlite_sequence") || begins_with(sql, "DELETE FROM \"sqlite_sequence\"")) {
        return clear_sequence(l, sql);
    }
    return run(l, sql);
}

/* The watchdog looks only at statements that take long, and a dump has millions that do not. */
static bool is_abandoned(struct load *l, const struct http_request *r)
{
    struct pollfd client = {.fd = r->socket, .events = POLLRDHUP};

    if (clock_ms() - l->looked_ms < LOOK_EVERY_MS) {
        return false;
    }
    l->looked_ms = clock_ms();
    return atomic_load(&r->server->stopping) || poll(&client, 1, 0) > 0;
}

static void run_all(struct load *l, struct reader *in, const struct http_request *r)
{
    const char *sql = NULL;
    int error;

    while ((error = reader_next(in, &sql)) == 0 && sql != NULL) {
        if (is_abandoned(l, r)) {
            fail(l, "interrupted");
            return;
        }
        session_limit(l->session, r->server->options.statement_ms);
        if (!run_from_dump(l, sql)) {
            return;
        }
    }
    if (error == EMSGSIZE) {
        snprintf(l->outcome->error, sizeof l->outcome->error,
            "a statement is longer than %zu bytes; split it, or raise --http-max-body above that", in->limit);
    } else if (error == EILSEQ) {
        fail(l, "the body has a NUL byte, so it is neither SQL text nor a SQLite file");
    } else if (error != 0) {
        snprintf(l->outcome->error, sizeof l->outcome->error, "cannot read the upload: %s", strerror(error));
    } else if (sqlite3_get_autocommit(l->db) == 0) {
        fail(l, "the SQL ends without COMMIT, so its transaction was rolled back; is the file complete?");
    }
}

bool load_sql(struct http_request *r, struct load_outcome *out)
{
    const struct http_options *options = &r->server->options;
    struct load l = {.session = session_take(r, SESSION_WRITE, LEVEL_LOCAL), .outcome = out};
    struct reader in = {.fd = r->body.fd, .limit = STATEMENT_BYTES};

    if (l.session == NULL) {
        return false;
    }
    if (options->max_body > in.limit) {
        in.limit = options->max_body < STATEMENT_BYTES_MAX ? (size_t)options->max_body : STATEMENT_BYTES_MAX;
    }
    l.db = session_db(l.session);
    out->error[0] = '\0';
    l.looked_ms = clock_ms();
    unistr_provide(l.db, true);
    run_all(&l, &in, r);
    unistr_provide(l.db, false);
    out->last_insert_id = sqlite3_last_insert_rowid(l.db);
    out->rows_affected = sqlite3_changes64(l.db);
    reader_deinit(&in);
    session_give(l.session);
    return true;
}
