/* dust sql: runs the statements of an argument or of a stream, and prints their rows. */
#include <string.h>
#include <unistd.h>

#include "ext/member/opener.h"
#include "tools/dust/cli/behind_log.h"
#include "tools/dust/cli/checkpoint_status.h"
#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/deadline.h"
#include "tools/dust/cli/only_database.h"
#include "tools/dust/cli/output.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/cli/stream_names.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/pause_record.h"
#include "tools/dust/common/sql_dump.h"
#include "tools/dust/common/unistr.h"
#include "tools/dust/member/sql_input.h"
#include "tools/dust/member/subcommands.h"
#include "vfs/util/sql_scan.h"

#define NO_BREAK_SPACE "\xc2\xa0"

struct script {
    const struct request *request;
    sqlite3 *db;
    struct sql_input *input; /* NULL: the SQL is an argument */
    int status;              /* the exit code of the first failure */
};

/* ---- opening ---- */

static int find_in_cluster(const struct request *r, const char *first, const char *path, bool *is_there)
{
    char name[REAL_PATH_SIZE], *id = NULL;
    sqlite3 *db;
    int rv = open_to_read(r, first, r->stale, &db);

    if (rv == EXIT_OK && name_in_member(first, path, name)) {
        id = one_text(db, "SELECT id FROM temp.dust_databases WHERE name = ?", name);
    }
    *is_there = id != NULL;
    sqlite3_free(id);
    sqlite3_close(db);
    return rv;
}

/* Below a directory member, only SQL that writes creates or imports a database. */
static int open_for_sql(struct request *r, const char *path, const struct sql_needs *needs, sqlite3 **db)
{
    static char first[REAL_PATH_SIZE];
    enum sql_intent intent = needs->intent;
    bool is_new = !is_member(path) && !names_directory(path) && directory_member_above(path, first);
    bool only_reads = intent == SQL_READS || (intent == SQL_VACUUMS && is_new), is_in_cluster = false;

    if (is_new && (!only_reads || access(path, F_OK) == 0) && pause_keep_open(first)) {
        r->stale = false;
        return open_plain(path, db);
    }
    if (only_reads) {
        connect_only_to_read();
    }
    if (is_new && only_reads) {
        int rv = find_in_cluster(r, first, path, &is_in_cluster);

        if (rv != EXIT_OK) {
            return rv;
        }
    }
    if (is_in_cluster) {
        dust_opener = OPENER_COMMAND; /* a file that blocks the database is refused, and not read in its place */
    }
    if (is_new && (!only_reads || is_in_cluster || access(path, F_OK) == 0)) {
        r->member = first;
    }
    return open_to_read(r, path, r->stale || needs->sets_consistency, db);
}

/* ---- running ---- */

/* On a member that is cut off, SQLite would say that a new table does not exist. The read in between fails there instead. */
static int prepare_on_current_schema(sqlite3 *db, const char *sql, sqlite3_stmt **stmt, const char **rest)
{
    int rc = sqlite3_prepare_v2(db, sql, -1, stmt, rest);

    if (rc == SQLITE_ERROR && sqlite3_exec(db, "PRAGMA schema_version", NULL, NULL, NULL) == SQLITE_BUSY) {
        return SQLITE_BUSY;
    }
    return rc == SQLITE_ERROR ? sqlite3_prepare_v2(db, sql, -1, stmt, rest) : rc;
}

/* Reports a failure, with its line if the SQL is from a stream. A NULL `why` stands for the connection's error. */
static void fail(void *script, const char *why)
{
    struct script *s = script;
    char room[SQL_INPUT_PLACE_SIZE];
    const char *place = s->input != NULL ? sql_input_place(s->input, room) : NULL;

    if (why == NULL) {
        bool has_odd_space =
            sqlite3_errcode(s->db) == SQLITE_ERROR && strstr(sqlite3_errmsg(s->db), NO_BREAK_SPACE) != NULL;

        s->status = complain_sql(s->db, place);
        if (has_odd_space) {
            log_notice("that has a no-break space (U+00A0), which SQLite takes for a letter. Replace it by a space");
        }
    } else {
        s->status = complain(EXIT_FAILED, "%s%s%s", place != NULL ? place : "", place != NULL ? ": " : "", why);
    }
}

/* Inside a transaction that writes, no statement waits for a leader, and a dump has millions of them. */
static void limit_wait(const struct script *s, sqlite3_stmt *stmt)
{
    if (sqlite3_txn_state(s->db, "main") != SQLITE_TXN_WRITE) {
        deadline_begin_statement(s->request, s->db, stmt);
    }
}

/* Runs the first statement, and moves *sql past it. */
static void run_first(struct script *s, const char **sql)
{
    sqlite3_stmt *stmt = NULL;
    int rc;

    if (*sql_skip_space(*sql) == '.') {
        fail(s, DOT_COMMAND);
        return;
    }
    limit_wait(s, NULL);
    rc = prepare_on_current_schema(s->db, *sql, &stmt, sql);
    deadline_end();
    if (rc == SQLITE_OK && stmt != NULL) {
        limit_wait(s, stmt);
        rc = sqlite3_column_count(stmt) != 0 ? print_rows(stmt, s->request->json) : sqlite3_step(stmt);
        deadline_end();
    }
    if (rc != SQLITE_OK && rc != SQLITE_DONE) {
        fail(s, NULL);
    }
    sqlite3_finalize(stmt);
}

static bool run_text(void *script, const char *sql)
{
    struct script *s = script;

    while (s->status == EXIT_OK && *sql != '\0') {
        run_first(s, &sql);
    }
    return s->status == EXIT_OK;
}

static void run_input(struct script *s)
{
    const struct dump_target target = {.db = s->db, .ctx = s, .run = run_text, .fail = fail};
    const char *sql = NULL;

    do {
        s->status = sql_input_next(s->input, &sql);
    } while (s->status == EXIT_OK && sql != NULL && sql_dump_run(&target, sql));
}

/* Opens the database, and runs the input, or else `sql`. */
static int run_script(
    struct request *r, const char *path, const char *sql, struct sql_input *input, const struct sql_needs *needs)
{
    struct script s = {.request = r, .input = input};
    char only[REAL_PATH_SIZE];
    int rv = only_database_choose(r, needs->intent == SQL_READS, &path, only);

    if (rv == EXIT_OK) {
        rv = open_for_sql(r, path, needs, &s.db);
    }
    if (rv != EXIT_OK) {
        return rv;
    }
    if (r->stale && !is_checkpoint_only(s.db)) {
        behind_log_warn(s.db, path); /* the rows are right for that level, so it is no failure */
    }
    unistr_provide(s.db, true);
    if (input != NULL) {
        run_input(&s);
    } else {
        run_text(&s, sql);
    }
    if (s.status == EXIT_OK && sqlite3_get_autocommit(s.db) == 0) {
        fail(&s, "the transaction was not committed and has been rolled back. End the SQL with COMMIT");
    }
    sqlite3_close(s.db);
    return s.status;
}

int run_sql(struct request *r)
{
    int at = database_argument(r), rv;
    const char *sql = r->args[1 - at], *path = r->args[at];
    struct sql_needs needs;
    struct sql_input input;

    if (!stream_is_named(sql)) {
        rv = sql_input_check_argument(sql, &needs);
        return rv == EXIT_OK ? run_script(r, path, sql, NULL, &needs) : rv;
    }
    rv = sql_input_open(sql, &input, &needs);
    if (rv == EXIT_OK) {
        rv = run_script(r, path, NULL, &input, &needs);
    }
    sql_input_close(&input);
    return rv;
}
