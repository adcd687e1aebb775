#include "tools/dust/host/import.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "raft/identity/database_name.h"
#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/importable.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/host/host_log.h"
#include "tools/dust/run/database_file/names.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/patterns.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/file_tests.h"
#include "vfs/util/timespec.h"

__attribute__((format(printf, 2, 3))) static void say(const struct import *im, const char *format, ...)
{
    char line[2 * REAL_PATH_SIZE + ERR_TEXT_MAX];
    va_list args;

    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    im->log(line);
}

static bool has_ended(struct import *im)
{
    im->is_postponed = im->is_postponed || (im->is_stopped != NULL && im->is_stopped());
    return im->is_postponed;
}

static bool has_leader(const char *first)
{
    sqlite3 *db = NULL;
    bool is_known = open_to_hold(first, false, &db) == SQLITE_OK &&
                    sqlite3_exec(db, STALE, NULL, NULL, NULL) == SQLITE_OK &&
                    one_int(db, "SELECT dust_leader()", 0) != 0;

    sqlite3_close(db);
    return is_known;
}

/* Adds a plain SQLite file to the member by opening it, and counts and logs the result. */
static void import_file(struct import *im, const char *path)
{
    char why[2 * ERR_TEXT_MAX], ignored[HOST_LOG_ERROR_SIZE];
    sqlite3 *db = NULL;
    int rc;

    if (has_ended(im) || !is_importable(path)) {
        return;
    }
    host_log_divert(ignored);
    rc = open_in_member(im->first, path, &db);
    host_log_divert(NULL);
    snprintf(why, sizeof why, "%s", sqlite3_errmsg(db));
    strip_extension_prefix(why);
    sqlite3_close(db);
    if (rc == SQLITE_OK) {
        say(im, "imported %s", path);
    } else if (!has_leader(im->first)) {
        /* The failure says nothing about this file, and the others would fail too. */
        im->is_postponed = true;
    } else {
        im->n_refused++;
        say(im, "warning: %s was not imported: %s", path, why);
    }
}

static void report_foreign(struct import *im, const char *path, const char *first)
{
    im->n_refused++;
    say(im,
        "warning: %s was not imported, because it is a member of another cluster. To merge them, run `dust leave %s` "
        "on each machine, keep the file on only one, and serve the directory again",
        path, first);
}

static enum tree_step stop_at_database(void *unused, const char *path, enum tree_kind kind)
{
    (void)unused;
    return kind == TREE_FILE && names_is_plain_database(path) ? TREE_STOP : TREE_ENTER;
}

/* Decides whether the import enters a directory. It skips dust's own, and those of another cluster's member. */
static enum tree_step visit_directory(struct import *im, const char *path)
{
    char first[REAL_PATH_SIZE], inside[REAL_PATH_SIZE + 16];
    size_t len = strlen(path);

    if (len > strlen(DATA_SUFFIX) && strcmp(path + len - strlen(DATA_SUFFIX), DATA_SUFFIX) == 0 &&
        !is_data_directory(path) && !is_directory_of_copies(path) &&
        tree_walk(path, UINT_MAX, stop_at_database, NULL) && !is_data_directory(path)) { /* a join may be creating it */
        say(im,
            "warning: databases below %s are not replicated, because names that end in -dust are for state directories",
            path);
    }
    if (has_reserved_name(path)) {
        return TREE_NEXT;
    }
    snprintf(inside, sizeof inside, "%s/" DIRECTORY_MEMBER, path);
    if (is_member(inside) && strcmp(first_database(inside, first), im->first) != 0) {
        report_foreign(im, path, path);
        return TREE_NEXT;
    }
    return TREE_ENTER;
}

/* Imports one entry of the directory tree, or warns of why the databases there are not replicated. */
static enum tree_step visit(void *ctx, const char *path, enum tree_kind kind)
{
    char first[REAL_PATH_SIZE];
    struct import *im = ctx;

    if (kind == TREE_DIRECTORY) {
        return visit_directory(im, path);
    }
    if (kind == TREE_UNREADABLE && strcmp(patterns_file_name(path), "lost+found") != 0) {
        say(im, "warning: cannot look for databases in %s: %s", path, strerror(errno));
    } else if (kind == TREE_LINK && file_is_directory(path)) {
        say(im, "warning: databases below %s are not replicated, because it is a symbolic link", path);
    } else if (kind == TREE_FILE && !is_member(path)) {
        import_file(im, path);
    } else if (kind == TREE_FILE && !has_reserved_name(path) && strcmp(first_database(path, first), im->first) != 0) {
        report_foreign(im, path, first);
    }
    return has_ended(im) ? TREE_STOP : TREE_NEXT;
}

void import_directory(struct import *im, const char *dir)
{
    char real[PATH_MAX];

    /* Twice as deep as a database may lie, to report one that is too deep. */
    tree_walk(realpath(dir, real) != NULL ? real : dir, 2 * DATABASE_DEPTH_MAX, visit, im);
}

static bool import_match(void *im, const char *path)
{
    import_file(im, path);
    return has_ended(im);
}

void import_matches(struct import *im, const char *patterns, enum reach reach)
{
    matches_visit_files(patterns, reach, import_match, im);
}

/* Returns whether the file has changed since its checksums did, which a member writes after the file. This only saves
 * waking every database: the member judges the file. */
static bool may_be_replaced(const char *path)
{
    struct stat file, sums;

    if (stat(path, &file) != 0 || file.st_size == 0) {
        return false;
    }
    return stat(DATA_FILE(path, DATA_SUMS), &sums) != 0 || is_earlier_time(sums.st_ctim, file.st_ctim);
}

/* Opens each added database whose file seems to have been replaced, which makes a cluster of one take the new file. */
void import_replacements(struct import *im)
{
    static const char paths[] =
        "SELECT path FROM temp.dust_databases WHERE id != 0 AND (SELECT count(*) FROM temp.dust_members) = 1";
    sqlite3_stmt *stmt = NULL;
    sqlite3 *member = NULL;

    if (access(DATA_FILE(im->first, DATA_OTHERS), F_OK) != 0) {
        return; /* it has never had one */
    }
    if (open_to_hold(im->first, false, &member) == SQLITE_OK &&
        sqlite3_exec(member, STALE, NULL, NULL, NULL) == SQLITE_OK) {
        sqlite3_prepare_v2(member, paths, -1, &stmt, NULL);
    }
    while (stmt != NULL && !has_ended(im) && sqlite3_step(stmt) == SQLITE_ROW) {
        const char *path = (const char *)sqlite3_column_text(stmt, 0);
        sqlite3 *db = NULL;

        if (path != NULL && may_be_replaced(path)) {
            open_in_member(im->first, path, &db); /* the library logs the result */
            sqlite3_close(db);
        }
    }
    sqlite3_finalize(stmt);
    sqlite3_close(member);
}
