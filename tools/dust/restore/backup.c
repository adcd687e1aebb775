/* dust backup, of one database or of all that a member has.
 *
 * Those are copied one at a time into DEST.partial, which gets its name only when every copy is complete. A database that
 * cannot be copied does not keep the others from being saved there.
 *
 * DEST is a path in a private directory here, which main() has put in the argument's place (unfinished.h, pipes.h). */
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ext/util/folder.h"
#include "tools/dust/cli/behind_log.h"
#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/deadline.h"
#include "tools/dust/cli/destination.h"
#include "tools/dust/cli/directory.h"
#include "tools/dust/cli/only_database.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/cli/unfinished.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/text.h"
#include "tools/dust/restore/backup_packs.h"
#include "tools/dust/restore/backup_point.h"
#include "tools/dust/restore/pipes.h"
#include "tools/dust/restore/saved_files.h"
#include "tools/dust/restore/saved_owners.h"
#include "tools/dust/restore/subcommands.h"
#include "tools/dust/run/database_file/deferred_files.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/files/overlap.h"
#include "vfs/paths/pack_files.h"
#include "vfs/paths/sync_names.h"

#define LISTED "FROM temp.dust_databases WHERE state != 'importing'"

static const char list[] = "SELECT name, path, state " LISTED " ORDER BY " IS_STORE ", 1";
enum { NAME, PATH, STATE, COLUMNS };

/* Returns a row of that list. They count from 1, because sqlite3_get_table() puts the names of the columns first. */
static char **row_at(char **cells, int i)
{
    return cells + (size_t)i * COLUMNS;
}

/* Opens it, and waits until it is up to date. */
static int open_current(const struct request *r, const char *path, sqlite3 **db)
{
    int rv = open_to_read(r, path, r->stale, db);

    if (rv != EXIT_OK) {
        return rv;
    }
    deadline_begin(r, path, "no leader is known. To copy the data that this member has, add --stale");
    rv = sqlite3_exec(*db, "PRAGMA user_version", NULL, NULL, NULL);
    deadline_end();
    return rv == SQLITE_OK ? EXIT_OK : complain_sql(*db, path);
}

/* As open_current, for a backup that takes the files along. A first start may not have stored them all yet. */
static int open_with_files(const struct request *r, const char *path, sqlite3 **db)
{
    char first[REAL_PATH_SIZE];
    int rv = open_current(r, path, db);

    if (rv == EXIT_OK && !r->stale) {
        deferred_files_await(first_database_named(path, first));
    }
    return rv;
}

static void copy_owner(const char *path, const char *dest)
{
    char real[REAL_PATH_SIZE];

    saved_owners_copy(path, destination_real_path(dest, real), SAVED_FOR_WRITERS);
}

/* Copies one database to `dest`. `say` is set if that is the whole backup. Returns EXIT_INCOMPLETE if the copy may lack
 * commits. */
static int back_up_one(const struct request *r, const char *path, const char *dest, bool say)
{
    sqlite3 *db;
    int rv = open_current(r, path, &db);
    int completeness = rv == EXIT_OK ? behind_log_warn(db, path) : EXIT_OK;

    if (rv == EXIT_OK) {
        rv = copy_to(db, "backing up", dest, say);
    }
    if (rv == EXIT_OK && say) { /* otherwise it is one of several */
        copy_owner(sqlite3_db_filename(db, "main"), dest);
    }
    if (rv == EXIT_BUSY && db != NULL && !r->stale) {
        log_notice("to copy the data that this member has, which may be out of date, add --stale");
    }
    sqlite3_close(db);
    return rv == EXIT_OK ? completeness : rv;
}

static bool is_copied(int rv)
{
    return rv == EXIT_OK || rv == EXIT_INCOMPLETE;
}

/* Counts the rows of the list that are not stores of --files. */
static int count_user_databases(char **cells, int n)
{
    while (n != 0 && is_file_store(row_at(cells, n)[NAME])) {
        n--;
    }
    return n;
}

/* Returns whether row `n` of the list is a store of --files. The stores come last, so the last row tells whether there
 * is any. */
static bool has_store(char **cells, int n)
{
    return n != 0 && is_file_store(row_at(cells, n)[NAME]);
}

/* Opens the databases in the rows from `first` to `n`, and holds them at one point (backup_point.h). After a failure it
 * holds none. */
static int hold_rows(const struct request *r, char **cells, int first, int n, struct backup_point *point)
{
    int rv = EXIT_OK;

    assert(point->n == 0 && n - first < BACKUP_POINT_MAX);
    for (int i = first; i <= n && rv == EXIT_OK; i++) {
        char **row = row_at(cells, i);

        if (strcmp(row[STATE], "blocked") == 0) {
            rv = complain(EXIT_FAILED, "%s is blocked here. Make the backup on another member", row[NAME]);
        } else {
            rv = open_current(r, row[PATH], &point->dbs[point->n++]);
        }
        if (rv == EXIT_OK && is_file_index(row[PATH])) {
            rv = backup_point_keep_packs(point, row[PATH]);
        }
    }
    if (rv == EXIT_OK) {
        rv = backup_point_hold(point);
    }
    if (rv != EXIT_OK) {
        backup_point_close(point);
    }
    return rv;
}

static int back_up_held(sqlite3 *db, const char *path, const char *dest)
{
    int rv = backup_point_copy(db, dest);

    return rv == EXIT_OK ? behind_log_warn(db, path) : rv;
}

/* Copies one listed database into the directory `partial`. `row` has the name, the path and the state. `held` may be
 * NULL. */
static int back_up_row(const struct request *r, char **row, sqlite3 *held, const char *partial)
{
    char dest[REAL_PATH_SIZE];
    struct err e;
    int rv;

    if (strcmp(row[STATE], "blocked") == 0) {
        return complain(
            EXIT_FAILED, "%s is blocked: another file has its path here. Back it up on another member", row[NAME]);
    }
    if (snprintf(dest, sizeof dest, "%s/%s", partial, row[NAME]) >= (int)sizeof dest) {
        return complain(
            EXIT_FAILED, "the path for the copy of %s is too long. Choose a shorter destination", row[NAME]);
    }
    directory_make_parents(dest);
    rv = held != NULL ? back_up_held(held, row[PATH], dest) : back_up_one(r, row[PATH], dest, false);

    /* Make the new directories between `partial` and the copy durable too. */
    for (char *slash; is_copied(rv) && (slash = strrchr(dest + strlen(partial) + 1, '/')) != NULL;) {
        *slash = '\0';
        rv = folder_flush_parent(dest, &e) == DUST_OK ? rv : complain(EXIT_FAILED, "%s", e.text);
    }
    return rv;
}

/* Copies the packs of each store beside the copy of its index. The packs come last, because copying them is long, and
 * needs no transaction to stay open. */
static int copy_packs(const struct request *r, char **cells, int n, const char *dir, bool keeps_folders)
{
    char copy[2 * RESTORED_PATH_SIZE];
    int rv = EXIT_OK;

    for (int i = n; i >= 1 && has_store(cells, i) && rv == EXIT_OK; i--) {
        char **row = row_at(cells, i);

        snprintf(copy, sizeof copy, "%s/%s", dir, keeps_folders ? row[NAME] : patterns_file_name(row[NAME]));
        rv = backup_packs(r, row[PATH], copy);
    }
    return rv;
}

/* Copies all listed databases and packs into `partial`, and counts the complete copies. Returns an exit code. The
 * databases that a point has no room for are copied before it. */
static int copy_rows(const struct request *r, char **cells, int n, const char *partial, int *copied)
{
    int first_held = n > BACKUP_POINT_MAX ? n - BACKUP_POINT_MAX + 1 : 1;
    struct backup_point point = {.n = 0};
    int rv = EXIT_OK;

    if (first_held > 1 && has_store(cells, n)) {
        log_warning(
            "%d of the databases are copied before the files, so the backup lacks any file that is deleted in between. "
            "Use an archive to restore both to the same moment",
            first_held - 1);
    }
    for (int i = 1; i <= n && rv != EXIT_BUSY; i++) {
        int one;

        /* Only a member with stores needs a common point, so that its files match its databases. */
        if (i == first_held && has_store(cells, n) && (one = hold_rows(r, cells, i, n, &point)) != EXIT_OK) {
            rv = one;
        }
        one = back_up_row(r, row_at(cells, i), point.n != 0 ? point.dbs[i - first_held] : NULL, partial);
        *copied += is_copied(one);

        /* A failure outranks an incomplete copy, and that outranks success. */
        rv = !is_copied(one) || rv == EXIT_OK ? one : rv;
    }
    backup_point_close_databases(&point);
    if (is_copied(rv) && copy_packs(r, cells, n, partial, true) != EXIT_OK) {
        --*copied;
        rv = EXIT_FAILED;
    }
    backup_point_close(&point);
    return rv;
}

/* Gives the copies and their directories the owners of the originals. It comes last, so that no other user can change a
 * directory while root writes in it. */
static void copy_owners(char **cells, int n, const char *dest)
{
    char real[REAL_PATH_SIZE], original[REAL_PATH_SIZE], copy[2 * REAL_PATH_SIZE];
    const char *top = destination_real_path(dest, real);
    enum saved_readers readers = has_store(cells, n) ? SAVED_AS_ORIGINAL : SAVED_FOR_WRITERS;

    for (int i = 1; i <= n; i++) {
        char *end, *original_end;

        snprintf(copy, sizeof copy, "%s/%s", top, row_at(cells, i)[NAME]);
        snprintf(original, sizeof original, "%s", row_at(cells, i)[PATH]);
        saved_owners_copy(original, copy, readers);
        while ((end = strrchr(copy + strlen(top), '/')) != NULL && (original_end = strrchr(original, '/')) != NULL) {
            *end = *original_end = '\0';
            saved_owners_copy(original, copy, readers);
        }
    }
}

/* Makes the backup in DEST.partial, renames that when it is complete, and writes out the files of --files. Returns an
 * exit code. */
static int copy_listed(const struct request *r, char **cells, int n, const char *dest)
{
    char partial[REAL_PATH_SIZE + 16];
    int rv, exported, n_users, copied = 0;
    struct err e;

    snprintf(partial, sizeof partial, "%s.partial", dest);

    /* A store has all of the program's files, whatever their modes, so a backup with one is private. */
    if (mkdir(partial, has_store(cells, n) ? 0700 : 0777) != 0) {
        return complain(EXIT_FAILED, "cannot create %s: %s. Choose another destination", partial, strerror(errno));
    }
    rv = copy_rows(r, cells, n, partial, &copied);

    /* rmdir() succeeds only if nothing was copied. Otherwise the copies are kept. */
    if (!is_copied(rv) && rmdir(partial) == 0) {
        return rv;
    }
    if (!is_copied(rv)) {
        return complain(rv, "the backup is incomplete: %s has %d of %d databases", partial, copied, n);
    }
    if (rename(partial, dest) != 0) {
        return complain(EXIT_FAILED, "cannot rename %s, which is complete, to %s: %s", partial, dest, strerror(errno));
    }
    if (folder_flush_parent(dest, &e) != DUST_OK) {
        return complain(EXIT_FAILED, "%s", e.text);
    }
    n_users = count_user_databases(cells, n);
    print_line("%s: %d database%s", dest, n_users, n_users == 1 ? "" : "s");
    exported = saved_files_export(dest);
    copy_owners(cells, n, dest);
    return exported != EXIT_OK ? exported : rv;
}

/* Backs up all databases of the member in `dir` to the new directory `given`. Returns an exit code. */
static int back_up_all(const struct request *r, const char *dir, const char *given)
{
    char dest[REAL_PATH_SIZE], first[REAL_PATH_SIZE];
    char **cells = NULL;
    sqlite3 *db = NULL;
    int rv, completeness, n = 0;
    struct err e;

    snprintf(dest, sizeof dest, "%s", given);

    /* Remove trailing slashes, because ".partial" is appended to the name. */
    for (size_t end = strlen(dest); end > 1 && dest[end - 1] == '/'; end--) {
        dest[end - 1] = '\0';
    }
    if (access(dest, F_OK) == 0) {
        return complain(EXIT_FAILED, "%s already exists and will not be overwritten. Choose another name", dest);
    }
    if (overlap_check_backup(first_database_named(dir, first), unfinished_destination(dest), &e) != DUST_OK) {
        return complain(EXIT_FAILED, "%s", e.text);
    }
    rv = open_with_files(r, dir, &db);
    completeness = rv == EXIT_OK ? behind_log_warn(db, dir) : EXIT_OK; /* the list may lack a database */
    if (rv == EXIT_OK && sqlite3_get_table(db, list, &cells, &n, NULL, NULL) != SQLITE_OK) {
        rv = complain_sql(db, dir);
    }
    if (rv == EXIT_OK) {
        rv = copy_listed(r, cells, n, dest);
    }
    sqlite3_free_table(cells);
    sqlite3_close(db);
    return rv == EXIT_OK ? completeness : rv;
}

/* Backs up a member's only database to `dest`, and its stores and their files to the companion (saved_files.h). The
 * first row is the database, and the others are stores. */
static int copy_with_files(const struct request *r, char **cells, int n, const char *dest)
{
    char companion[RESTORED_PATH_SIZE], copy[2 * RESTORED_PATH_SIZE];
    struct backup_point point = {.n = 0};
    struct err e;
    int rv;

    if (folder_check_new(dest, &e) != DUST_OK) {
        return complain(EXIT_FAILED, "%s", e.text);
    }
    rv = hold_rows(r, cells, 1, n, &point);
    if (rv == EXIT_OK) {
        rv = companion_create(dest, companion);
    }

    /* Go backwards, so that `copy` is the database's afterwards. It gets its name last, when all else is complete. */
    for (int i = n; i >= 1 && rv == EXIT_OK; i--) {
        snprintf(copy, sizeof copy, "%s/%s", companion, patterns_file_name(row_at(cells, i)[NAME]));
        rv = backup_point_copy(point.dbs[i - 1], copy);
    }
    backup_point_close_databases(&point);
    if (rv == EXIT_OK) {
        rv = copy_packs(r, cells, n, companion, false);
    }
    backup_point_close(&point);
    if (rv != EXIT_OK) {
        return rv;
    }
    if (restored_move(copy, dest, &e) != DUST_OK) {
        return complain(EXIT_FAILED, "%s", e.text);
    }
    print_line("%s: 1 database", dest);
    rv = saved_files_export(companion);
    for (int i = 2; i <= n; i++) {
        snprintf(copy, sizeof copy, "%s/%s", companion, patterns_file_name(row_at(cells, i)[NAME]));
        copy_owner(row_at(cells, i)[PATH], copy);
    }
    copy_owner(row_at(cells, 1)[PATH], companion);
    copy_owner(row_at(cells, 1)[PATH], dest);
    return rv;
}

static int is_live_store(const char *store, void *unused)
{
    (void)unused;
    return is_member(store);
}

/* Backs up one database of a member that has --files. A member's only database takes the files along; any other is
 * copied alone, with a warning. */
static int back_up_beside_store(const struct request *r, const char *path, const char *dest)
{
    char **cells = NULL;
    sqlite3 *db = NULL;
    int rv = open_with_files(r, path, &db), n = 0;
    bool is_listed = rv == EXIT_OK && sqlite3_get_table(db, list, &cells, &n, NULL, NULL) == SQLITE_OK;
    bool is_alone = is_listed && n >= 2 && n <= BACKUP_POINT_MAX && has_store(cells, 2);
    bool has_files = is_alone && !pipes_have_output() && access(row_at(cells, n)[PATH], W_OK) == 0;
    struct err e;

    if (has_files && overlap_check_backup(row_at(cells, 1)[PATH], unfinished_destination(dest), &e) != DUST_OK) {
        rv = complain(EXIT_FAILED, "%s", e.text);
    } else if (has_files) {
        rv = copy_with_files(r, cells, n, dest);
        if (rv == EXIT_OK) {
            rv = behind_log_warn(db, path);
        }
    } else if (rv == EXIT_OK) {
        log_warning(
            "this copy lacks the files of --files. Back up the member's directory as its owner, to a directory");
        rv = back_up_one(r, path, dest, true);
    }
    sqlite3_free_table(cells);
    sqlite3_close(db);
    return rv;
}

/* Runs `dust backup`: chooses between copying a whole directory, a database with the files of --files, and one
 * database. */
int run_backup(struct request *r)
{
    int at = database_argument(r);
    const char *path = r->args[at], *dest = r->args[1 - at];
    char first[REAL_PATH_SIZE], dir[PATH_SIZE];

    if (names_directory(path)) {
        return back_up_all(r, path, dest);
    }
    if (is_file_index(path) && pack_files_visit(path, is_live_store, NULL)) {
        log_warning("this copy lacks the store's packs, which have most of the files. Back up the member's directory");
    }
    names_directory_of(first_database(path, first), dir);
    if (!is_file_store(path) && saved_files_visit_stores(dir, 1, is_live_store, NULL)) {
        return back_up_beside_store(r, path, dest);
    }
    return back_up_one(r, path, dest, true);
}
