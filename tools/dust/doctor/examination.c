#include "tools/dust/doctor/examination.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "raft/identity/member.h"
#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/deadline.h"
#include "tools/dust/cli/greeting.h"
#include "tools/dust/cli/loose_copy.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/cli/ready.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/pause_record.h"
#include "tools/dust/common/put_back.h"
#include "tools/dust/common/shell_word.h"
#include "tools/dust/common/text.h"
#include "tools/dust/doctor/empty_directories.h"
#include "tools/dust/doctor/findings/findings.h"
#include "tools/dust/doctor/findings/local_findings.h"
#include "tools/dust/doctor/findings/protection.h"
#include "tools/dust/doctor/findings/retired_member.h"
#include "tools/dust/doctor/findings/silent_findings.h"
#include "tools/dust/doctor/findings/sync_findings.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/files/excluded_path.h"
#include "vfs/ipc/attachment.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/clock.h"

#define HELLO_MIN_MS 200
#define REST_FACTOR 20U /* the findings about files are kept for so many times as long as they took */

/* An empty database has at most one page. */
#define HAS_DATA "SELECT count(*) FROM temp.dust_databases WHERE bytes > 4096 OR state = 'importing'"
#define DATABASE_BYTES "SELECT sum(bytes) FROM temp.dust_databases WHERE path NOT GLOB '*" FILE_STORE_SUFFIX "'"
#define USABLE_STORES "SELECT path FROM temp.dust_databases WHERE error IS NULL AND path GLOB '*" FILE_STORE_SUFFIX "'"

/* From sqlite3_get_table. */
struct table {
    char **cells;
    int rows, columns;
};

/* Returns a cell of a fetched table by its row and the name of its column, or NULL. */
static const char *value(void *tables, enum fact_table which, size_t row, const char *column)
{
    const struct table *t = (const struct table *)tables + which;

    /* dust_status has a row for each name, so there the name chooses the row. */
    for (int i = 1; which == FACTS_STATUS && i <= t->rows; i++) {
        char **pair = t->cells + (size_t)i * 2;

        if (strcmp(pair[0], column) == 0) {
            return pair[1];
        }
    }

    /* The first row from sqlite3_get_table() has the names of the columns. */
    for (int i = 0; which != FACTS_STATUS && row < (size_t)t->rows && i < t->columns; i++) {
        if (strcmp(t->cells[i], column) == 0) {
            return t->cells[(row + 1) * (size_t)t->columns + (size_t)i];
        }
    }
    return NULL;
}

/* ---- files ---- */

static void examine_store(const char *path, const char *store, struct findings *found)
{
    sqlite3 *db = NULL;

    if (open_to_hold(store, false, &db) == SQLITE_OK && sqlite3_exec(db, STALE, NULL, NULL, NULL) == SQLITE_OK) {
        sync_findings_of_store(path, db, found);
        protection_findings(path, db, found);
    }
    sqlite3_close(db);
}

/* Adds the findings about the files on this machine and about each store. A store with an error is left out, because it
 * has a finding as a database. `db` is the member's first database. */
static void examine_files(const char *path, const char *first, sqlite3 *db, int64_t member, struct findings *found)
{
    struct local_member local = {first, one_int(db, HAS_DATA, 1) != 0, excluded_path_is};
    struct table stores = {.cells = NULL};

    findings_of_local_files(path, &local, found);
    sync_findings_of_machine(path, first, member, one_int(db, DATABASE_BYTES, 0), found);
    empty_directories_findings(first, found);
    sqlite3_get_table(db, USABLE_STORES, &stores.cells, &stores.rows, &stores.columns, NULL);
    for (int i = 1; i <= stores.rows; i++) {
        if (is_file_index(stores.cells[i])) {
            examine_store(path, stores.cells[i], found);
        }
    }
    sqlite3_free_table(stores.cells);
}

/* Gives the findings about files from a cache, which is renewed the less often the longer that takes. */
void examine_files_often(const char *path, const char *first, int64_t member, struct findings *out)
{
    static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
    static struct findings last;
    static uint64_t due_ms;

    pthread_mutex_lock(&mutex);
    if (clock_ms() >= due_ms) {
        uint64_t began_ms = clock_ms();
        sqlite3 *db = NULL;

        findings_free(&last);
        findings_of_old_commits(first, &last);
        open_to_hold(first, false, &db);
        sqlite3_exec(db, STALE, NULL, NULL, NULL);
        examine_files(path, first, db, member, &last);
        sqlite3_close(db);
        due_ms = clock_ms() + (clock_ms() - began_ms) * REST_FACTOR;
    }

    /* The caller frees its findings, so it gets copies of the texts. */
    for (size_t i = 0; i < last.n; i++) {
        struct finding copy = last.list[i];

        copy.problem = sqlite3_mprintf("%s", copy.problem);
        copy.advice = sqlite3_mprintf("%s", copy.advice);
        copy.command = sqlite3_mprintf("%s", copy.command);
        findings_add(out, copy);
    }
    pthread_mutex_unlock(&mutex);
}

/* ---- the member ---- */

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

/* Reads the running member's tables, and adds the findings about them and about its files. Returns an exit code. */
static int examine(const struct request *r, const char *path, bool prints_checks, struct findings *found)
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

        /* Only dust_status is needed: an offline member lists no members. */
        if (sqlite3_get_table(db, queries[i], &t->cells, &t->rows, &t->columns, NULL) != SQLITE_OK &&
            i == FACTS_STATUS) {
            rv = complain_sql(db, path);
        }
    }
    deadline_end();
    if (rv == EXIT_OK) {
        const char *id = value(tables, FACTS_STATUS, 0, "id");

        findings_examine(
            &(struct facts){
                .path = path, .first = first, .is_watched = r->alert != NULL, .value = value, .tables = tables},
            found);
        deadline_begin(r, path, "the member's host process does not answer");
        examine_files(path, first, db, id != NULL ? strtoll(id, NULL, 10) : 0, found);
        deadline_end();
    }
    if (rv == EXIT_OK && prints_checks && (found->n == 0 || found->list[0].level == FINDING_ADVICE)) {
        print_archive_checks(tables);
    }
    for (int i = 0; i < FACT_TABLES; i++) {
        sqlite3_free_table(tables[i].cells);
    }
    sqlite3_close(db);
    return rv;
}

static void add_replaced(const char *first, struct findings *found)
{
    char dir[PATH_SIZE];

    names_directory_of(first, dir);
    findings_add(found,
        (struct finding){FINDING_CRITICAL, CHECK_PROGRAM_PAUSED, 0,
            sqlite3_mprintf("The data in %s was replaced, so the application does not start on this machine", dir),
            sqlite3_mprintf("To set it aside and keep the cluster's, add `--use cluster`. To make it the cluster's "
                            "data, start the service and run:"),
            sqlite3_mprintf("dust resume %z", shell_word(dir))});
}

/* A copy whose log is corrupt shows only when it is started. Its `dust run` then waits, and answers at the member's address. */
static bool is_waiting_at_address(const char *first)
{
    struct member self;

    return put_back_has_copied_files(first) && member_load(DATA_DIR(first), &self, NULL) == DUST_OK &&
           greeting_listener_at(self.address) == LISTENER_WAITING;
}

static bool has_lost_state(const char *first)
{
    bool is_hidden = strcmp(patterns_file_name(first), DIRECTORY_MEMBER) == 0;

    if (ready_host_pid(first) != 0) {
        return false;
    }
    if (pause_state_is_suspect(first)) {
        return true;
    }
    return is_hidden && (pause_state_is_refused(first) || put_back_is_found(first) || is_waiting_at_address(first));
}

/* Adds a finding for a directory that waits for `dust resume`, outside a pause. Returns whether its member waits too. */
static bool examine_pause(const char *first, struct findings *found)
{
    bool is_lost = has_lost_state(first);
    struct pause_record record;

    if ((pause_record_load(first, &record, NULL) == DUST_OK && record.is_inherited) || is_lost) {
        add_replaced(first, found);
    }
    pause_record_clear(&record);
    return is_lost;
}

/* Adds that finding for a directory without a member, if `dust run` is waiting for it. */
static bool examine_directory_without_member(const char *path, struct findings *found)
{
    char first[REAL_PATH_SIZE + sizeof DIRECTORY_MEMBER + 1];
    struct outside_record record;

    snprintf(first, sizeof first, "%s/" DIRECTORY_MEMBER, real_path(path, (char[REAL_PATH_SIZE]){0}));
    if (put_back_judge(first, &record) != PUT_BACK_NO_STATE ||
        greeting_listener_at(record.peers.bind) != LISTENER_WAITING) {
        return false;
    }
    add_replaced(first, found);
    return true;
}

/* A running member answers only a user who may write to both its socket and its database. */
static bool lacks_permission(const char *first)
{
    bool may_connect = faccessat(AT_FDCWD, DATA_FILE(first, DATA_SOCKET), W_OK, AT_EACCESS) == 0;

    return (!may_connect || faccessat(AT_FDCWD, first, W_OK, AT_EACCESS) != 0) && errno == EACCES;
}

/* Gathers the findings of a member: from its tables if it answers, and otherwise from its data directory. */
int examine_member(const struct request *r, const char *path, bool prints_checks, struct findings *found)
{
    uint64_t until = clock_ms() + (uint64_t)(r->timeout_ms > HELLO_MIN_MS ? r->timeout_ms : HELLO_MIN_MS);
    char dir[REAL_PATH_SIZE + 8], first[REAL_PATH_SIZE];
    struct link link = {.fd = -1};
    struct welcome welcome;
    struct err e;
    int rv;

    if (!is_member(first_database_named(path, first))) {
        if (examine_directory_without_member(path, found)) {
            return EXIT_OK;
        }
        if (loose_copy_is(path)) {
            return loose_copy_complain(EXIT_NO_MEMBER, path);
        }
        return complain(
            EXIT_NO_MEMBER, "'%s' is not a member of a cluster. Give a member's database or directory", path);
    }
    if (lacks_permission(first)) {
        return complain(EXIT_FAILED, "cannot examine %s: run this as a user who may write to it", path);
    }
    findings_of_old_commits(first, found);
    if (findings_of_retired_member(path, first, found) || examine_pause(first, found)) {
        return EXIT_OK;
    }

    /* Try the host process's socket first, because opening a stopped member would start it. */
    rv = link_connect(&link.fd, data_dir(dir, sizeof dir, first), &e);
    if (rv == DUST_OK) {
        rv = attachment_hello(&link, 0, 0, false, &welcome, until, &e);
    }
    link_close(&link);
    if (rv == DUST_NOTFOUND || rv == DUST_AGAIN || rv == DUST_BUSY) {
        findings_of_silent_member(path, first, rv == DUST_NOTFOUND ? SILENCE_NO_SOCKET : SILENCE_STALLED, found);
        return EXIT_OK;
    }
    return rv == DUST_OK ? examine(r, path, prints_checks, found)
                         : complain(EXIT_FAILED, "cannot examine %s: %s", path, e.text);
}

/* ---- printing ---- */

/* A program's argument may have line breaks, and has to stay as it is. */
static void print_command(const char *command)
{
    fputs("    ", stdout);
    for (const char *end; (end = strchr(command, '\n')) != NULL; command = end + 1) {
        print_line("%.*s", (int)(end - command), command);
    }
    print_line("%s", command);
}

void finding_print(const struct finding *f)
{
    print_line("%s: %s.", finding_level_name(f->level), f->problem);
    print_line("  %s", f->advice);
    print_command(f->command);
    putchar('\n');
}
