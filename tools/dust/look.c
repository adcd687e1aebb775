/* What only looks: status, members, databases, log, sql. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "ext/member/opener.h"
#include "tools/common/complain.h"
#include "tools/common/first_database.h"
#include "tools/common/member_path.h"
#include "tools/common/pause_record.h"
#include "tools/common/sync_status.h"
#include "tools/doctor/findings.h"
#include "tools/doctor/silent_findings.h"
#include "tools/dust/behind_log.h"
#include "tools/dust/checkpoint_status.h"
#include "tools/dust/connect.h"
#include "tools/dust/deadline.h"
#include "tools/dust/only_database.h"
#include "tools/dust/output.h"
#include "tools/dust/query.h"
#include "tools/dust/sql_intent.h"
#include "tools/dust/stop.h"
#include "tools/dust/subcommands.h"

#define FOLLOW_WAIT_MS 200
#define FOLLOW_EACH_MS 100 /* each look reads all of the log */

static int print_sql(sqlite3 *db, const char *sql, bool json)
{
    sqlite3_stmt *stmt = NULL;
    int rc = sqlite3_prepare_v2(db, sql, -1, &stmt, NULL);

    if (rc == SQLITE_OK) {
        rc = print_rows(stmt, json);
    }
    if (rc != SQLITE_OK) {
        rc = complain_sql(db, NULL);
    }
    sqlite3_finalize(stmt);
    return rc;
}

static int name_troubled(void *unused, int n, char **values, char **columns)
{
    (void)unused;
    (void)n;
    (void)columns;
    log_warning("the database %s is %s%s%s", values[0], values[1], values[2] != NULL ? ": " : "",
        values[2] != NULL ? values[2] : "");
    return EXIT_OK;
}

static int print_table(const struct request *r, const char *path, const char *sql)
{
    char first[REAL_PATH_SIZE], why[ERR_TEXT_MAX];
    sqlite3 *db;
    int rv;

    if (silent_member_waits(first_database_named(path, first), why)) {
        log_notice("%s: this member is %s", path, why);
    }
    rv = open_to_look(r, path, &db);
    if (rv == EXIT_OK) {
        rv = is_checkpoint_only(db) ? print_checkpoint_status(db, r->json) : print_sql(db, sql, r->json);
        if (rv == EXIT_OK && r->command->id == COMMAND_STATUS) {
            fflush(stdout);
            sqlite3_exec(db, TROUBLED_DATABASES, name_troubled, NULL, NULL);
        }
        sqlite3_close(db);
    }
    return rv;
}

int run_status(struct request *r)
{
    char first[REAL_PATH_SIZE], sql[256] = "SELECT * FROM temp.dust_status";
    struct sync_summary files = sync_status_sum(first_database_named(r->args[0], first));

    if (files.n_locks != 0) {
        snprintf(sql + strlen(sql), sizeof sql - strlen(sql),
            " UNION ALL VALUES('files', %lld), ('files_bytes', %lld), ('files_lag_ms', %lld)", files.n_files,
            files.bytes, files.lag_ms);
    }
    r->only_reads = true;
    return print_table(r, r->args[0], sql);
}

int run_members(struct request *r)
{
    char first[REAL_PATH_SIZE];

    return print_table(r, member_argument(r->args[0], first), "SELECT * FROM temp.dust_members");
}

int run_databases(struct request *r)
{
    char first[REAL_PATH_SIZE];

    return print_table(r, member_argument(r->args[0], first), "SELECT * FROM temp.dust_databases ORDER BY name");
}

/* ---- log ---- */

static int print_new(sqlite3 *db, bool json, int64_t *last)
{
    sqlite3_stmt *stmt = NULL;
    int rc = sqlite3_prepare_v2(db, "SELECT * FROM temp.dust_log WHERE idx > ? ORDER BY idx", -1, &stmt, NULL);

    if (rc == SQLITE_OK) {
        sqlite3_bind_int64(stmt, 1, *last);
        while ((rc = sqlite3_step(stmt)) == SQLITE_ROW) {
            *last = sqlite3_column_int64(stmt, 0);
            print_row_line(stmt, json);
        }
    }
    sqlite3_finalize(stmt);
    return rc == SQLITE_DONE ? SQLITE_OK : rc;
}

/* Wait until there may be more: an entry behind the last one has been applied, or a while has passed. */
static void wait_for_more(sqlite3 *db, int64_t last)
{
    char sql[80];

    snprintf(sql, sizeof sql, "SELECT dust_wait(%lld, %d)", (long long)last + 1, FOLLOW_WAIT_MS);
    sqlite3_exec(db, sql, NULL, NULL, NULL);
    stop_wait(FOLLOW_EACH_MS);
}

static int follow(sqlite3 *db, bool json)
{
    int64_t last = 0;
    int rc = SQLITE_OK;

    while (rc == SQLITE_OK && stop_requested() == 0 && !ferror(stdout)) {
        rc = print_new(db, json, &last);
        if (rc == SQLITE_OK && stop_requested() == 0) {
            wait_for_more(db, last);
        }
    }
    return rc != SQLITE_OK && stop_requested() == 0 ? complain_sql(db, NULL) : EXIT_OK;
}

int run_log(struct request *r)
{
    static char first[REAL_PATH_SIZE];
    sqlite3 *db;
    int rv = open_to_look(r, member_argument(r->args[0], first), &db);

    if (rv != EXIT_OK) {
        return rv;
    }
    if (r->follow) {
        stop_orderly(r->args[0]);
    }
    rv = r->follow ? follow(db, r->json) : print_sql(db, "SELECT * FROM temp.dust_log", r->json);
    sqlite3_close(db);
    stop_finishing();
    return rv;
}

/* ---- sql ---- */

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
static int open_for_sql(struct request *r, const char *path, const char *sql, sqlite3 **db)
{
    static char first[REAL_PATH_SIZE];
    enum sql_intent intent = sql_intent_of(sql);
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
    return open_to_read(r, path, r->stale || strcasestr(sql, "dust_consistency") != NULL, db);
}

/* On a member that is cut off, SQLite would say that a new table does not exist. The read in between fails there instead. */
static int prepare_on_current_schema(sqlite3 *db, const char *sql, sqlite3_stmt **stmt, const char **rest)
{
    int rc = sqlite3_prepare_v2(db, sql, -1, stmt, rest);

    if (rc == SQLITE_ERROR && sqlite3_exec(db, "PRAGMA schema_version", NULL, NULL, NULL) == SQLITE_BUSY) {
        return SQLITE_BUSY;
    }
    return rc == SQLITE_ERROR ? sqlite3_prepare_v2(db, sql, -1, stmt, rest) : rc;
}

int run_sql(struct request *r)
{
    int at = database_argument(r);
    const char *sql = r->args[1 - at];
    const char *path = r->args[at];
    char only[REAL_PATH_SIZE];
    sqlite3 *db;
    int rv = only_database_choose(r, sql_intent_of(sql) == SQL_READS, &path, only);

    if (rv == EXIT_OK) {
        rv = open_for_sql(r, path, sql, &db);
    }
    if (rv != EXIT_OK) {
        return rv;
    }
    if (r->stale && !is_checkpoint_only(db)) {
        behind_log_warn(db, path); /* the rows are right for that level, so it is no failure */
    }
    while (rv == EXIT_OK && *sql != '\0') {
        sqlite3_stmt *stmt = NULL;
        int rc;

        deadline_begin_statement(r, db, NULL);
        rc = prepare_on_current_schema(db, sql, &stmt, &sql);
        deadline_end();
        if (rc == SQLITE_OK && stmt != NULL) {
            deadline_begin_statement(r, db, stmt);
            rc = sqlite3_column_count(stmt) != 0 ? print_rows(stmt, r->json) : sqlite3_step(stmt);
            deadline_end();
            rc = rc == SQLITE_DONE ? SQLITE_OK : rc;
        }
        if (rc != SQLITE_OK) {
            rv = complain_sql(db, NULL);
        }
        sqlite3_finalize(stmt);
    }
    if (rv == EXIT_OK && sqlite3_get_autocommit(db) == 0) {
        rv = complain(
            EXIT_FAILED, "the transaction was not committed and has been rolled back. End the SQL with COMMIT");
    }
    sqlite3_close(db);
    return rv;
}
