#include "tools/dust/http/backup/load_sql.h"

#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>

#include "tools/dust/common/sql_dump.h"
#include "tools/dust/common/unistr.h"
#include "tools/dust/http/backup/load_text.h"
#include "tools/dust/http/sql/session.h"
#include "tools/dust/http/util/keywords.h"
#include "vfs/util/clock.h"
#include "vfs/util/text_match.h"

/* A dump has a statement for each row, so this is more than a request's body may have by default. */
#define STATEMENT_BYTES ((size_t)128 << 20)
#define STATEMENT_BYTES_MAX ((size_t)1000000000) /* SQLite's own limit */

#define LOOK_EVERY_MS 250u

/* It goes before the first write, so that the log and an archive's history show where a load began. */
#define LOAD_MARK "/* /db/load */ "

struct load {
    struct session *session;
    sqlite3 *db;
    struct load_outcome *outcome;
    uint64_t looked_ms; /* when is_abandoned last did */
    bool has_run;       /* some statement has compiled */
    bool is_marked;     /* the open transaction has LOAD_MARK, or one that committed a change had it */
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

/* Runs each statement of the text unchanged, and drops its rows. Returns false, with the outcome's error set, at the
 * first failure. */
static bool run_as_it_is(struct load *l, const char *sql)
{
    while (*sql != '\0') {
        sqlite3_stmt *stmt = NULL;
        int rc = session_prepare(l->session, sql, -1, &stmt, &sql);

        /* If not even the first statement compiles, the upload is probably not SQL. */
        if (!l->has_run && ((rc & 0xff) == SQLITE_ERROR || rc == SQLITE_AUTH)) {
            l->outcome->status = 400;
        }
        if (rc == SQLITE_OK && stmt != NULL) {
            l->has_run = true;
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

/* The count of pages that the connection has written since the last reset. */
static int pages_written(struct load *l, bool reset)
{
    int count = 0, unused;

    sqlite3_db_status(l->db, SQLITE_DBSTATUS_CACHE_WRITE, &count, &unused, reset);
    return count;
}

/* Runs a statement, with LOAD_MARK before it if it is the load's first write. */
static bool run(struct load *l, const char *sql)
{
    enum sql_kind kind = sql_kind(sql);
    char *marked = NULL;
    bool ok;

    if (!l->is_marked && (kind == SQL_ROWS || kind == SQL_SCHEMA)) {
        marked = sqlite3_mprintf(LOAD_MARK "%s", sql);
        l->is_marked = marked != NULL;
    }
    ok = run_as_it_is(l, marked != NULL ? marked : sql);
    sqlite3_free(marked);

    /* No transaction is open and nothing has been written, so the mark is not in the log, and the next write needs
     * it. */
    if (sqlite3_get_autocommit(l->db) && pages_written(l, false) == 0) {
        l->is_marked = false;
    }
    l->outcome->changed_schema |= ok && kind == SQL_SCHEMA;
    return ok;
}

static bool run_for_dump(void *load, const char *sql)
{
    return run(load, sql);
}

static void fail_for_dump(void *load, const char *why)
{
    if (why != NULL) {
        fail(load, why);
    } else {
        fail_as_sqlite_says(load);
    }
}

/* A dump creates and fills the shadow tables of a virtual table itself, which a defensive connection does not allow.
 * Without that defence, sqlite_dbpage could write any page. */
static void allow_shadow_tables(void *load)
{
    struct load *l = load;

    session_discard(l->session);
    sqlite3_create_module(l->db, "sqlite_dbpage", NULL, NULL);
    sqlite3_db_config(l->db, SQLITE_DBCONFIG_DEFENSIVE, 0, NULL);
}

/* Runs one statement of the upload. */
static bool run_from_dump(struct load *l, const char *sql)
{
    const struct dump_target target = {l->db, l, run_for_dump, fail_for_dump, allow_shadow_tables};

    sqlite3_db_config(l->db, SQLITE_DBCONFIG_WRITABLE_SCHEMA, 0, NULL); /* undoes the PRAGMA in any other spelling */

    /* The dump's PRAGMA is skipped, because sql_dump_run turns the setting on for one statement at a time. */
    return has_prefix_any_case(sql, "PRAGMA writable_schema=") || sql_dump_run(&target, sql);
}

/* Decides whether the client has gone or the server is stopping. The watchdog looks only at statements that take long,
 * and a dump has millions that do not. */
static bool is_abandoned(struct load *l, const struct http_request *r)
{
    struct pollfd client = {.fd = r->socket, .events = POLLRDHUP};

    if (clock_ms() - l->looked_ms < LOOK_EVERY_MS) {
        return false;
    }
    l->looked_ms = clock_ms();
    return atomic_load(&r->server->stopping) || poll(&client, 1, 0) > 0;
}

/* Appends the line number to the error, which it cuts short if there is no room. */
static void add_line(struct load_outcome *out, uint64_t line)
{
    char place[40];
    size_t size = (size_t)snprintf(place, sizeof place, " (line %" PRIu64 ")", line) + 1;

    memcpy(out->error + strnlen(out->error, sizeof out->error - size), place, size);
}

/* Runs the upload's statements until the first failure, each with its own time limit. */
static void run_all(struct load *l, struct sql_reader *in, const struct http_request *r)
{
    const char *sql = NULL;
    uint64_t line = 1;
    int error;

    while ((error = sql_reader_next(in, &sql)) == 0 && sql != NULL) {
        line = in->line;
        session_limit(l->session, r->server->options.statement_ms);
        if (is_abandoned(l, r)) {
            fail(l, "interrupted");
            add_line(l->outcome, line);
            return;
        }
        if (!run_from_dump(l, sql)) {
            add_line(l->outcome, line);
            return;
        }
    }
    if (error != 0) {
        snprintf(l->outcome->error, sizeof l->outcome->error, "cannot read the upload: %s", strerror(error));
        add_line(l->outcome, in->line);
    } else if (sqlite3_get_autocommit(l->db) == 0) {
        fail(l, "the SQL ends without COMMIT, so its transaction was rolled back; is the file complete?");
        add_line(l->outcome, line);
    }
}

/* Runs the statements of an uploaded SQL file, and records in *out how that has ended. */
bool load_sql(struct http_request *r, struct load_outcome *out)
{
    const struct http_options *options = &r->server->options;
    struct sql_reader in = {.fd = r->body.fd, .limit = STATEMENT_BYTES};
    struct load l = {.outcome = out};

    if (options->max_body > in.limit) {
        in.limit = options->max_body < STATEMENT_BYTES_MAX ? (size_t)options->max_body : STATEMENT_BYTES_MAX;
    }
    *out = (struct load_outcome){0};

    /* Statements may commit one by one, so the whole text is checked before the first runs. */
    out->status = load_text_check(in.fd, in.limit, out->error);
    if (out->status != 0) {
        return true;
    }
    l.session = session_take(r, SESSION_WRITE, LEVEL_CURRENT);
    if (l.session == NULL) {
        return false;
    }
    out->status = 200;
    l.db = session_db(l.session);
    l.looked_ms = clock_ms();

    /* Reset the count, by which `run` knows whether this load has written anything. */
    pages_written(&l, true);
    unistr_provide(l.db, true);
    run_all(&l, &in, r);
    unistr_provide(l.db, false);
    out->last_insert_id = sqlite3_last_insert_rowid(l.db);
    out->rows_affected = sqlite3_changes64(l.db);
    sql_reader_deinit(&in);
    session_give(l.session);
    return true;
}
