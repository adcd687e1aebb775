/* dust doctor: prints the findings (tools/common/findings.h) of a running member. It never starts the member. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tools/common/complain.h"
#include "tools/common/findings.h"
#include "tools/common/first_database.h"
#include "tools/common/local_findings.h"
#include "tools/common/member_path.h"
#include "tools/common/retired_member.h"
#include "tools/common/silent_findings.h"
#include "tools/common/sync_findings.h"
#include "tools/common/text.h"
#include "tools/dust/connect.h"
#include "tools/dust/deadline.h"
#include "tools/dust/output.h"
#include "tools/dust/query.h"
#include "tools/dust/subcommands.h"
#include "tools/sync/excluded_path.h"
#include "vfs/ipc/attachment.h"
#include "vfs/util/clock.h"
#include "vfs/util/data_dir.h"
#include "vfs/util/sync_names.h"

#define DOCTOR_TIMEOUT_MS 5000
#define HELLO_MIN_MS 200

/* An empty database has at most one page. */
#define HAS_DATA "SELECT count(*) FROM temp.dust_databases WHERE bytes > 4096 OR state = 'importing'"

/* The exit codes are those of a Nagios plugin: the level of the worst finding, or this one. */
#define COULD_NOT_LOOK 3
_Static_assert(FINDING_ADVICE == 0 && FINDING_WARNING == 1 && FINDING_CRITICAL == 2, "they are exit codes");
_Static_assert(COULD_NOT_LOOK == EXIT_BUSY, "with which a deadline ends the process");

/* ---- looking ---- */

/* From sqlite3_get_table. */
struct table {
    char **cells;
    int rows, columns;
};

static const char *value(void *tables, enum fact_table which, size_t row, const char *column)
{
    const struct table *t = (const struct table *)tables + which;

    for (int i = 1; which == FACTS_STATUS && i <= t->rows; i++) {
        char **pair = t->cells + (size_t)i * 2;

        if (strcmp(pair[0], column) == 0) {
            return pair[1];
        }
    }
    for (int i = 0; which != FACTS_STATUS && row < (size_t)t->rows && i < t->columns; i++) {
        if (strcmp(t->cells[i], column) == 0) {
            return t->cells[(row + 1) * (size_t)t->columns + (size_t)i];
        }
    }
    return NULL;
}

/* A store with an error has a finding as a database. */
static void examine_files(const struct request *r, const char *path, struct table *tables, struct findings *found)
{
    const char *id = value(tables, FACTS_STATUS, 0, "id");
    char first[REAL_PATH_SIZE];

    sync_findings_of_machine(path, first_database_named(path, first), id != NULL ? strtoll(id, NULL, 10) : 0, found);
    for (size_t i = 0; i < (size_t)tables[FACTS_DATABASES].rows; i++) {
        const char *store = value(tables, FACTS_DATABASES, i, "path");
        bool is_usable = store != NULL && is_file_index(store) && value(tables, FACTS_DATABASES, i, "error") == NULL;
        sqlite3 *db;

        if (is_usable && open_running(r, store, &db) == EXIT_OK) {
            deadline_begin(r, path, "the member's host process does not answer");
            sync_findings_of_store(path, db, found);
            deadline_end();
            sqlite3_close(db);
        }
    }
}

/* A check that has found nothing is no finding, but its age says how much that is worth. */
static void print_archive_checks(struct table *tables)
{
    for (size_t i = 0; i < (size_t)tables[FACTS_ARCHIVES].rows; i++) {
        const char *target = value(tables, FACTS_ARCHIVES, i, "target");
        const char *time = value(tables, FACTS_ARCHIVES, i, "check_time");

        if (time != NULL && value(tables, FACTS_ARCHIVES, i, "restore_problem") == NULL) {
            print_line("The archive %s had all that a restore needs when it was last checked, at %s.", target, time);
        }
    }
}

/* Only dust_status is needed: an offline member lists no members, and an older host process lacks tables. */
static int examine(const struct request *r, const char *path, struct findings *found)
{
    static const char *const queries[FACT_TABLES] = {[FACTS_STATUS] = "SELECT name, value FROM temp.dust_status",
        [FACTS_MEMBERS] = "SELECT * FROM temp.dust_members ORDER BY id",
        [FACTS_HEALTH] = "SELECT * FROM temp.dust_health",
        [FACTS_ARCHIVES] = "SELECT * FROM temp.dust_archives",
        [FACTS_DATABASES] = (ALL_DATABASES " ORDER BY name"),
        [FACTS_PROGRAMS] = "SELECT * FROM temp.dust_programs",
        [FACTS_FEEDS] = "SELECT * FROM temp.dust_feeds",
        [FACTS_LOCKS] = "SELECT * FROM temp.dust_locks",
        [FACTS_REPORTS] = "SELECT * FROM temp.dust_reports",
        [FACTS_STARTS] = "SELECT * FROM temp.dust_starts"};
    struct table tables[FACT_TABLES] = {{.cells = NULL}};
    char first[REAL_PATH_SIZE];
    bool has_data;
    sqlite3 *db;
    int rv = open_running(r, member_argument(path, first), &db);

    first_database_named(path, first);
    if (rv != EXIT_OK) {
        findings_of_silent_member(path, first, SILENCE_CANNOT_OPEN, found);
        return EXIT_OK;
    }
    deadline_begin(r, path, "the member's host process does not answer");
    for (int i = 0; rv == EXIT_OK && i < FACT_TABLES; i++) {
        struct table *t = &tables[i];

        if (sqlite3_get_table(db, queries[i], &t->cells, &t->rows, &t->columns, NULL) != SQLITE_OK &&
            i == FACTS_STATUS) {
            rv = complain_sql(db, path);
        }
    }
    has_data = one_int(db, HAS_DATA, 1) != 0;
    deadline_end();
    if (rv == EXIT_OK) {
        findings_examine(&(struct facts){.path = path, .first = first, .value = value, .tables = tables}, found);
        findings_of_local_files(path, &(struct local_member){first, has_data, excluded_path_is}, found);
        examine_files(r, path, tables, found);
    }
    if (rv == EXIT_OK && !r->json && (found->n == 0 || found->list[0].level == FINDING_ADVICE)) {
        print_archive_checks(tables);
    }
    for (int i = 0; i < FACT_TABLES; i++) {
        sqlite3_free_table(tables[i].cells);
    }
    sqlite3_close(db);
    return rv;
}

static int look(const struct request *r, const char *path, struct findings *found)
{
    uint64_t until = clock_ms() + (uint64_t)(r->timeout_ms > HELLO_MIN_MS ? r->timeout_ms : HELLO_MIN_MS);
    char dir[REAL_PATH_SIZE + 8], first[REAL_PATH_SIZE];
    struct link link = {.fd = -1};
    struct welcome welcome;
    struct err e;
    int rv;

    if (!is_member(first_database_named(path, first))) {
        return complain(
            EXIT_NO_MEMBER, "'%s' is not a member of a cluster. Give a member's database or directory", path);
    }
    if (faccessat(AT_FDCWD, DATA_FILE(first, DATA_SOCKET), W_OK, AT_EACCESS) != 0 && errno == EACCES) {
        return complain(EXIT_FAILED, "cannot examine %s: run this as a user who may write to it", path);
    }
    findings_of_old_commits(first, found);
    if (findings_of_retired_member(path, first, found)) {
        return EXIT_OK;
    }
    rv = link_connect(&link.fd, data_dir(dir, sizeof dir, first), &e);
    rv = rv == DUST_OK ? attachment_hello(&link, 0, 0, false, &welcome, until, &e) : rv;
    link_close(&link);
    if (rv == DUST_NOTFOUND || rv == DUST_AGAIN || rv == DUST_BUSY) {
        findings_of_silent_member(path, first, rv == DUST_NOTFOUND ? SILENCE_NO_SOCKET : SILENCE_STALLED, found);
        return EXIT_OK;
    }
    return rv == DUST_OK ? examine(r, path, found) : complain(EXIT_FAILED, "cannot examine %s: %s", path, e.text);
}

/* ---- saying ---- */

/* A program's argument may have line breaks, and has to stay as it is. */
static void print_command(const char *command)
{
    fputs("    ", stdout);
    for (const char *end; (end = strchr(command, '\n')) != NULL; command = end + 1) {
        print_line("%.*s", (int)(end - command), command);
    }
    print_line("%s", command);
}

static void print_text(const struct findings *found)
{
    for (const struct finding *f = found->list; f < found->list + found->n; f++) {
        print_line("%s: %s.", finding_level_name(f->level), f->problem);
        print_line("  %s", f->advice);
        print_command(f->command);
        putchar('\n');
    }
    if (found->n == 0 || found->list[0].level == FINDING_ADVICE) {
        puts("The cluster is healthy.");
    }
}

/* As rows, which output.h puts into the command's one array. */
static bool print_json(const struct findings *found)
{
    static const char sql[] =
        "SELECT ? AS level, ? AS \"check\", nullif(?, 0) AS member, ? AS problem, ? AS advice, ? AS command";
    sqlite3_stmt *stmt = NULL;
    sqlite3 *db = NULL;
    bool ok = sqlite3_open(":memory:", &db) == SQLITE_OK && sqlite3_prepare_v2(db, sql, -1, &stmt, NULL) == SQLITE_OK;

    for (size_t i = 0; ok && i < found->n; i++) {
        const struct finding *f = &found->list[i];

        sqlite3_reset(stmt);
        sqlite3_bind_text(stmt, 1, finding_level_name(f->level), -1, SQLITE_STATIC);
        sqlite3_bind_text(stmt, 2, finding_check_name(f->check), -1, SQLITE_STATIC);
        sqlite3_bind_int64(stmt, 3, f->member);
        sqlite3_bind_text(stmt, 4, f->problem, -1, SQLITE_STATIC);
        sqlite3_bind_text(stmt, 5, f->advice, -1, SQLITE_STATIC);
        sqlite3_bind_text(stmt, 6, f->command, -1, SQLITE_STATIC);
        ok = print_rows(stmt, true) == SQLITE_OK;
    }
    sqlite3_finalize(stmt);
    sqlite3_close(db);
    return ok;
}

int run_doctor(struct request *r)
{
    struct findings found = {.n = 0};
    int rv;

    r->timeout_ms = r->timeout_given ? r->timeout_ms : DOCTOR_TIMEOUT_MS;
    r->timeout_given = true;
    if (look(r, r->args[0], &found) != EXIT_OK) {
        return COULD_NOT_LOOK;
    }
    rv = found.n != 0 ? (int)found.list[0].level : EXIT_OK;
    if (found.is_incomplete || (r->json && !print_json(&found))) {
        rv = complain(COULD_NOT_LOOK, "out of memory");
    } else if (!r->json) {
        print_text(&found);
    }
    findings_free(&found);
    return rv;
}
