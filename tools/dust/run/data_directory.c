#include "tools/dust/run/data_directory.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "ext/sql/lock_claim.h"
#include "raft/identity/database_name.h"
#include "raft/identity/owning_member.h"
#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/destination.h"
#include "tools/dust/cli/flags.h"
#include "tools/dust/cli/loose_copy.h"
#include "tools/dust/cli/only_database.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/sync_status.h"
#include "tools/dust/host/member_state.h"
#include "tools/dust/restore/saved_files.h"
#include "tools/dust/run/data_record.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/files/overlap.h"
#include "vfs/paths/patterns.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/clock.h"
#include "vfs/util/typed.h"

#define DEFAULT_LOCK "app"
#define PATTERN_CHARACTERS "*?[\\:,;\n"
#define LEADER_LOOK_MS 100
#define QUIET_MS 3000U /* a shorter wait is not logged */
#define NAMED_DATABASES_MAX "5"

static char directory[PATH_MAX];
static char lock[LOCK_NAME_SIZE] = DEFAULT_LOCK; /* the request points here, unless it has --lock */

/* ---- the flags ---- */

/* Replaces the value of --data with its full path, and refuses one that cannot serve. Returns an exit code. */
static int resolve_directory(struct request *r)
{
    struct stat st;

    if (!sync_resolve_path(r->data, directory) || directory[0] == '\0') {
        return complain(EXIT_USAGE, "--data cannot take '%s'. Name the directory with the program's data", r->data);
    }

    /* The path becomes a part of patterns, in which these characters have a meaning. */
    if (strpbrk(directory, PATTERN_CHARACTERS) != NULL) {
        return complain(EXIT_USAGE,
            "--data takes one directory, whose path has none of * ? [ \\ : , ; but it is %s. Name the directory that "
            "holds all of the program's data",
            directory);
    }
    if (stat(directory, &st) == 0 && !S_ISDIR(st.st_mode)) {
        return complain(
            EXIT_USAGE, "--data takes a directory, and %s is a file. Name the directory that holds it", directory);
    }
    r->data = directory;
    return EXIT_OK;
}

/* Gives the request the defaults that --data implies, and checks its directory. */
int data_directory_apply(struct request *r)
{
    unsetenv("DUST_DATA"); /* the program may start a `dust run` of its own */

    /* A script that was written for an earlier release may have a variable of this name for its own use. */
    if (r->data != NULL && flags_given(r, "--data") == NULL && !typed_is_blank(r->db)) {
        log_notice("DUST_DATA has no effect beside --db (DUST_DB). Leave that out, or give --data");
        r->data = NULL;
    }
    if (r->restart && r->no_restart) {
        return complain(EXIT_USAGE, "--restart and --no-restart contradict each other. Leave one out");
    }
    if (r->data == NULL) {
        return EXIT_OK;
    }

    if (destination_check_new_member(r->data) != EXIT_OK) {
        return EXIT_FAILED;
    }

    /* --data implies a lock and --restart. data_directory_choose_lock may rename the lock. */
    if (r->lock == NULL) {
        r->lock = lock;
    }
    if (!r->no_restart && !r->no_wait) {
        r->restart = true;
    }
    return resolve_directory(r);
}

/* ---- the member ---- */

/* Refuses an existing member whose root does not contain the whole directory of --data. A root cannot move up, because
 * the names of the member's databases start there. */
static int check_root(const struct request *r, const char *member)
{
    char inside[REAL_PATH_SIZE + 2], name[REAL_PATH_SIZE];

    snprintf(inside, sizeof inside, "%s/x", r->data);
    if (!is_member(member) || name_in_member(member, inside, name)) {
        return EXIT_OK;
    }
    return complain(EXIT_USAGE,
        "%s cannot be the directory of --data, because the member %s holds only a part of it. Give --data the "
        "member's own directory, and --files any other. Or begin again: stop the program everywhere, run `dust leave "
        "%s` on each machine, keep the data on one of them, and start with --data",
        r->data, member, member);
}

static bool is_database_of(void *member, const char *path)
{
    char first[REAL_PATH_SIZE];

    return strcmp(first_database(path, first), member) == 0;
}

/* May this member, which was found in or above the directory of --data, hold that directory? It has to have databases
 * or files there already, or be named by --db. `everything` matches all in the directory. */
static bool has_claim(const struct request *r, const char *patterns, const char *everything, const char *member)
{
    char home[PATH_SIZE];

    if (path_below(r->data, names_directory_of(member, home)) != NULL) {
        return true;
    }
    if (data_record_has_directory(member, r->data) || overlap_has_files(member, r->data)) {
        return true;
    }
    if (patterns != NULL && matches_visit_members(patterns, REACH_NEAR, is_database_of, (void *)member)) {
        return true;
    }
    return matches_visit_members(everything, REACH_NEAR, is_database_of, (void *)member);
}

/* Chooses the member for the directory of --data: the one that is named, one that is there already, or else a new
 * one. */
int data_directory_choose_member(const struct request *r, const char *patterns, char member[REAL_PATH_SIZE])
{
    char everything[PATH_MAX + 2], found[REAL_PATH_SIZE];
    const struct owning_member_settings settings = {.patterns = everything, .bind = r->bind, .joins = r->join != NULL};
    unsigned n_members;

    if (r->named_member != NULL) {
        first_database_named(r->named_member, member);
        return check_root(r, member);
    }

    /* No cluster can begin with a copy of a larger cluster's first database. */
    snprintf(member, REAL_PATH_SIZE, "%s/" DIRECTORY_MEMBER, r->data);
    if (!is_member(member) && has_marks(member, false) && !has_marks(member, true)) {
        return loose_copy_complain(EXIT_FAILED, r->data);
    }

    /* Look for a member that a database in the directory has already, and then for one further up. */
    snprintf(everything, sizeof everything, "%s/*", r->data);
    n_members = owning_member_of_patterns(r->data, &settings, found);
    if (found[0] == '\0' && n_members > 1) {
        return complain(EXIT_USAGE,
            "%s has members of several clusters. Run `dust leave` on all but one, or name that with --member", r->data);
    }
    if (found[0] == '\0' && !member_responsible_for(member, found)) {
        return EXIT_OK;
    }
    if (has_claim(r, patterns, everything, found)) {
        snprintf(member, REAL_PATH_SIZE, "%s", found);
        return check_root(r, member);
    }

    /* A directory member further up would import the databases of a new one, so the user has to choose. */
    if (directory_member_above(member, found)) {
        return complain(EXIT_USAGE,
            "%s is below the member %s, which has no data there. To use that member, add --member %s. Otherwise run "
            "`dust leave` on it, or move the data",
            r->data, found, found);
    }
    return EXIT_OK;
}

/* Complains if the member could not take what this pattern names. Another member may have the file. */
static bool is_outside_root(void *member, const char *pattern)
{
    char real[REAL_PATH_SIZE], name[REAL_PATH_SIZE];

    if (pattern[0] != '/' || strpbrk(pattern, "*?[") != NULL) {
        return false;
    }
    pattern = real_path(pattern, real);
    if (is_member(pattern) || name_in_member(member, pattern, name)) {
        return false;
    }
    complain(EXIT_USAGE,
        "--db cannot add %s, because it is outside the member's directory. Leave that flag out. Then run `dust pause`, "
        "move the "
        "file and any -wal file below %s, put a symbolic link at its old path on every machine, and run `dust resume`",
        pattern, directory);
    return true;
}

int data_directory_check_patterns(const char *patterns, const char *member)
{
    return patterns != NULL && is_member(member) && patterns_visit(patterns, is_outside_root, (void *)member)
               ? EXIT_USAGE
               : EXIT_OK;
}

/* ---- the lock ---- */

/* Counts the stores beside the member, and takes the lock's name from the last. A restore leaves one there too. */
static int note_store(const char *path, void *count)
{
    const char *name = patterns_file_name(path) + strlen(FILE_STORE_PREFIX);

    snprintf(lock, sizeof lock, "%.*s", (int)(strlen(name) - strlen(FILE_STORE_SUFFIX)), name);
    ++*(unsigned *)count;
    return 0;
}

/* Returns once the member has every entry that the cluster had committed. */
static void await_leader(sqlite3 *db, const char *first)
{
    char voters[ABSENT_VOTERS_SIZE];
    uint64_t began_ms = clock_ms();
    bool has_logged = false;

    /* A linearizable read is refused as busy until a leader has confirmed it. */
    sqlite3_exec(db, "PRAGMA dust_consistency = linearizable", NULL, NULL, NULL);
    while ((sqlite3_exec(db, "PRAGMA schema_version", NULL, NULL, NULL) & 0xff) == SQLITE_BUSY) {
        if (!has_logged && clock_ms() - began_ms >= QUIET_MS) {
            has_logged = true;
            log_notice("waiting for a majority of the cluster, to learn the name of the program's lock%s. Start the "
                       "members that are down, or see `dust doctor`",
                member_state_absent_voters(first, voters));
        }
        poll(NULL, 0, LEADER_LOOK_MS);
    }
}

/* Returns the names with commas between them, by sqlite3_malloc, or NULL after a failure. A store outranks the locks of jobs. */
static char *names_of_locks(sqlite3 *db)
{
    static const char sql[] =
        "WITH stored(name) AS (SELECT substr(name, at, length(name) - at - length('" FILE_STORE_SUFFIX "') + 1) FROM "
        "(SELECT name, instr(name, '" FILE_STORE_PREFIX "') + length('" FILE_STORE_PREFIX "') AS at "
        "FROM temp.dust_databases WHERE " IS_STORE ")), "
        "used(name) AS (SELECT name FROM temp.dust_locks WHERE name != '" WEBHOOK_LOCK "' AND state != 'connection' "
        "UNION SELECT name FROM temp.dust_starts WHERE kind = 'lock') "
        "SELECT coalesce((SELECT group_concat(name, ', ') FROM stored), (SELECT group_concat(name, ', ') FROM used), "
        "'" DEFAULT_LOCK "')";

    return one_text(db, sql, NULL);
}

/* Gives the lock the name that the cluster uses, and refuses to choose among several. Returns an exit code. */
static int ask_cluster_for_lock(const char *first)
{
    sqlite3 *db = NULL;
    char *names = NULL;
    int rv = EXIT_OK;

    if (open_to_hold(first, false, &db) == SQLITE_OK) {
        await_leader(db, first);
        names = names_of_locks(db);
    }
    if (names == NULL) {
        rv = complain(EXIT_FAILED, "cannot tell which lock the cluster uses: %s. Add --lock NAME", sqlite3_errmsg(db));
    } else if (strchr(names, ',') != NULL) {
        rv = complain(EXIT_USAGE, "the cluster uses the locks %s. Name the program's with --lock", names);
    } else {
        snprintf(lock, sizeof lock, "%s", names);
    }
    sqlite3_free(names);
    sqlite3_close(db);
    return rv;
}

int data_directory_choose_lock(const struct request *r, const char *member)
{
    char first[REAL_PATH_SIZE], home[PATH_SIZE];
    unsigned n_stores = 0;

    /* The request points elsewhere if the user has named the lock. */
    if (r->lock != lock) {
        return EXIT_OK;
    }

    /* A store is named after its lock, so a single one answers the question without a wait for a leader. */
    names_directory_of(first_database(member, first), home);
    saved_files_visit_stores(home, 1, note_store, &n_stores);
    return n_stores == 1 ? EXIT_OK : ask_cluster_for_lock(first);
}

/* ---- what was found ---- */

/* Returns the text by sqlite3_malloc, or NULL. */
static char *ask_store(const struct sync_settings *files, const char *sql)
{
    char path[PATH_MAX], *text = NULL;
    sqlite3 *db = NULL;

    if (open_to_hold(sync_store_path(files, path), false, &db) == SQLITE_OK &&
        sqlite3_exec(db, STALE, NULL, NULL, NULL) == SQLITE_OK) {
        text = one_text(db, sql, NULL);
    }
    sqlite3_close(db);
    return text;
}

void data_directory_describe(const struct request *r, const struct sync_settings *files)
{
    static const char sql[] =
        "SELECT (SELECT CASE count(*) WHEN 0 THEN 'no database yet' WHEN 1 THEN 'the database ' || name "
        "ELSE count(*) || ' databases (' || (SELECT group_concat(name, ', ') FROM (SELECT name " PROGRAMS_DATABASES
        " LIMIT " NAMED_DATABASES_MAX ")) || CASE WHEN count(*) > " NAMED_DATABASES_MAX
        " THEN ', ...)' ELSE ')' END END " PROGRAMS_DATABASES ") || "
        "printf(', and %d other file%s (%.1f MB)', files, CASE files WHEN 1 THEN '' ELSE 's' END, bytes / 1e6) || "
        "(SELECT CASE count(*) WHEN 0 THEN '' ELSE ', besides ' || count(*) || ' still to be imported or stored' END "
        "FROM unstored WHERE member IN " DEFERRING_MEMBERS ") FROM state";
    char *found = ask_store(files, sql);

    if (found != NULL) {
        log_notice("replicating %s, which has %s", r->data, found);
    }
    sqlite3_free(found);
}
