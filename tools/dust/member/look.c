/* What only looks: status, members, databases, log. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/pause_record.h"
#include "tools/dust/common/sync_status.h"
#include "tools/dust/doctor/findings/findings.h"
#include "tools/dust/doctor/findings/silent_findings.h"
#include "tools/dust/cli/behind_log.h"
#include "tools/dust/cli/checkpoint_status.h"
#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/output.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/cli/stop.h"
#include "tools/dust/member/subcommands.h"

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
