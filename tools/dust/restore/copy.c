/* restore, recover. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ext/dust.h"
#include "ext/member/opener.h"
#include "tools/dust/restore/archive_readers.h"
#include "tools/dust/restore/one_file.h"
#include "tools/dust/restore/subcommands.h"
#include "tools/dust/common/any_schema.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/text.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/destination.h"
#include "tools/dust/cli/flags.h"
#include "tools/dust/cli/loose_copy.h"
#include "tools/dust/restore/pipes.h"
#include "tools/dust/cli/progress.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/restore/recovered.h"
#include "tools/dust/restore/saved_files.h"
#include "tools/dust/restore/saved_owners.h"
#include "tools/dust/cli/unfinished.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/fd.h"
#include "vfs/util/file_rights.h"
#include "vfs/paths/ownership.h"
#include "vfs/paths/pack_files.h"
#include "vfs/paths/sync_names.h"

int copy_to(sqlite3 *db, const char *what, const char *dest, bool say)
{
    int64_t whole = one_int(db, "SELECT page_count * page_size FROM temp.pragma_page_count, temp.pragma_page_size", 0);
    bool is_logged = strcmp(what, "restoring") == 0; /* cron would mail the lines of a backup */
    struct progress *p = is_logged ? progress_begin_logged(what, dest, whole) : progress_begin(what, dest, whole);
    char *text = one_text(db, "SELECT dust_backup(?)", dest);
    int rv = EXIT_OK;

    progress_end(p);
    if (text == NULL) {
        rv = complain_sql(db, NULL);
    } else if (say) {
        print_line("%s: %s", dest, text);
    }
    sqlite3_free(text);
    return rv;
}

/* ---- restore ---- */

/* Whatever SQLite can read. */
static int copied(const struct request *r, const char *from, const char *to)
{
    sqlite3 *db = NULL;
    int rv;

    dust_opener = OPENER_READER; /* the source may lie in a member's directory */
    if (sqlite3_open_v2(from, &db, SQLITE_OPEN_READWRITE, NULL) != SQLITE_OK) {
        rv = complain_sql(db, from);
    } else {
        sqlite3_busy_timeout(db, r->timeout_ms);
        schema_ignore_errors(db);
        rv = copy_to(db, "restoring", to, false);
    }
    dust_opener = OPENER_COMMAND;
    sqlite3_close(db);
    return rv;
}

static int recovered(const char *from, const char *to, bool force, bool say)
{
    sqlite3 *db = NULL;
    sqlite3_stmt *stmt = NULL;
    int rc = sqlite3_open(":memory:", &db), rv = EXIT_OK;

    if (rc == SQLITE_OK) {
        rc = sqlite3_prepare_v2(
            db, force ? "SELECT dust_recover(?, ?, 'force')" : "SELECT dust_recover(?, ?)", -1, &stmt, NULL);
    }
    if (rc == SQLITE_OK) {
        sqlite3_bind_text(stmt, 1, from, -1, SQLITE_STATIC);
        sqlite3_bind_text(stmt, 2, to, -1, SQLITE_STATIC);
        rc = sqlite3_step(stmt);
    }
    if (rc != SQLITE_ROW) {
        rv = complain_sql(db, NULL);
    } else if (say) {
        print_line("%s", sqlite3_column_text(stmt, 0));
    }
    sqlite3_finalize(stmt);
    sqlite3_close(db);
    return rv;
}

struct store_copies {
    const struct request *request;
    char companion[RESTORED_PATH_SIZE]; /* empty until it is created */
    bool recovers;
};

/* `store` is the index or a pack. */
static int copy_part(const char *store, void *ctx)
{
    char to[2 * RESTORED_PATH_SIZE], first[REAL_PATH_SIZE], source[REAL_PATH_SIZE];
    struct store_copies *c = ctx;
    const struct request *r = c->request;

    if (c->recovers && strcmp(first_database(store, first), first_database(r->args[0], source)) != 0) {
        return EXIT_OK; /* it is another member's */
    }
    if (c->companion[0] == '\0' && companion_create(r->args[1], c->companion) != EXIT_OK) {
        return EXIT_FAILED;
    }
    snprintf(to, sizeof to, "%s/%s", c->companion, patterns_file_name(store));
    return c->recovers ? recovered(store, to, r->force, false) : copied(r, store, to);
}

static int copy_store(const char *index, void *ctx)
{
    int rv = copy_part(index, ctx);

    return rv == EXIT_OK ? pack_files_visit(index, copy_part, ctx) : rv;
}

/* Gives the new database the files of the stores in `dir`. */
static int copy_files(const struct request *r, const char *dir, bool recovers)
{
    struct store_copies c = {.request = r, .recovers = recovers};
    int rv = saved_files_visit_stores(dir, 1, copy_store, &c);

    return rv == EXIT_OK && c.companion[0] != '\0' ? saved_files_export(c.companion) : rv;
}

static int check_file_to_restore(const struct request *r, const char *from)
{
    const char *flag = r->force ? "--force" : flags_any_given(r, GROUP_ARCHIVE);
    char real[REAL_PATH_SIZE];
    struct stat st;

    if (stat(from, &st) == 0 && S_ISDIR(st.st_mode)) {
        return complain(EXIT_FAILED,
            "%s is a directory, not a database. If it is from `dust backup`, move it into place and start your usual "
            "command. If it is an archive, write file://%s",
            from, real_path(from, real));
    }
    if (flag != NULL) {
        return complain(
            EXIT_USAGE, "%s is for restoring from an archive, whose URL is file:///PATH or s3://BUCKET/PREFIX", flag);
    }
    if (r->bind == NULL && !pipes_have_input() && !pipes_have_output()) {
        return complain(EXIT_USAGE, "`dust restore` needs the address for the new member to listen on, for example "
                                    "--bind 127.0.0.1:4001");
    }
    if (!pipes_have_input() && stat(from, &st) != 0) {
        return complain(EXIT_NO_MEMBER, "cannot restore from %s: %s", from, strerror(errno));
    }
    return EXIT_OK;
}

/* Restores a file with the files of its companion. Both get their names only when they are whole. `real` is the
 * destination's real path. */
static int restore_from_file(const struct request *r, const char *real, int *files_status)
{
    char *args[] = {r->args[0], r->args[1]}, companion[RESTORED_PATH_SIZE];
    struct request staged = *r;
    int rv = unfinished_begin(&args[1]);

    staged.args = args;
    if (rv == EXIT_OK) {
        rv = has_marks(args[0], false) && !is_member(args[0]) ? recovered(args[0], args[1], false, false) : copied(r, args[0], args[1]);
    }
    if (rv == EXIT_OK) {
        *files_status = copy_files(&staged, companion_of(args[0], companion), false);
    }

    /* A database without its files would pass for restored, and block the next try. */
    if (rv == EXIT_OK && *files_status != EXIT_OK && *files_status != EXIT_INCOMPLETE) {
        rv = *files_status;
    }
    if (rv != EXIT_OK) {
        unfinished_discard();
        return rv;
    }
    rv = unfinished_publish(rv);
    if (rv == EXIT_OK) {
        saved_owners_give_one(real);
        ownership_give(real, companion_of(real, companion));
    }
    return rv;
}

/* `first` is the database that begins the cluster, and `path` what the user has named. */
static int begin_cluster(struct request *r, const char *path, const char *first, bool has_others)
{
    char real[REAL_PATH_SIZE];
    char companion[RESTORED_PATH_SIZE];
    bool has_files = access(companion_of(first, companion), F_OK) == 0;
    sqlite3 *db;
    int rv;

    if (has_files && recovered_prepare(r, first, NULL, say_nothing) != EXIT_OK) {
        return EXIT_FAILED;
    }
    rv = open_new(r, first, &db);
    if (rv != EXIT_OK) {
        if (!is_member(first) && !has_others && !has_files) {
            unlink(real_path(first, real));
        }
        return rv;
    }
    rv = has_others || has_files ? restore_add_databases(real_path(first, real)) : EXIT_OK;
    if (rv == EXIT_OK) {
        print_line("%s is the first member of a new cluster, with the contents of %s.", path, r->args[0]);
        print_stays(has_others && strcmp(strrchr(first, '/') + 1, DIRECTORY_MEMBER) == 0 ? path : first);
    }
    sqlite3_close(db);
    return rv;
}

int run_restore(struct request *r)
{
    const char *from = r->args[0], *path = r->args[1];
    struct restore_outcome outcome = {.is_directory = false};
    struct file_rights rights = {.mode = 0};
    char real[REAL_PATH_SIZE], beside[RESTORED_PATH_SIZE];
    struct stat st;
    bool is_into_directory = is_archive_url(from) && stat(path, &st) == 0 && S_ISDIR(st.st_mode);
    int rv = is_archive_url(from) ? EXIT_OK : check_file_to_restore(r, from);

    if (rv == EXIT_OK && flags_given(r, "--file") != NULL) {
        bool is_database = false;

        rv = one_file_restore(r, &is_database, &rights);
        if (!is_database) {
            return rv;
        }
    }
    if (rv != EXIT_OK) {
        return rv;
    }
    snprintf(beside, sizeof beside, "%s%s", destination_real_path(path, real), is_into_directory ? "/" DIRECTORY_MEMBER : "");
    if (is_into_directory ? is_member(beside) : access(path, F_OK) == 0 || is_member(path)) {
        return complain(EXIT_FAILED, "%s%s already exists and will not be overwritten. Restore to another name", path,
            access(path, F_OK) == 0 ? "" : DATA_SUFFIX);
    }
    if (pipes_have_input() && (rv = pipes_receive()) != EXIT_OK) {
        return rv;
    }
    if (dust_register() != SQLITE_OK) {
        return complain(EXIT_FAILED, CANNOT_REGISTER);
    }
    if ((rv = restore_keep_programs_away(beside, true)) != EXIT_OK) {
        return rv;
    }
    rv = is_archive_url(from) ? restore_from_archive(r, destination_real_path(path, real), beside, &outcome)
                              : restore_from_file(r, beside, &outcome.files_status);
    if (rv != EXIT_OK) {
        return rv; /* nothing is left of it */
    }
    if (rights.mode != 0 && !is_into_directory) {
        saved_owners_give_rights(beside, &rights);
    }
    restore_keep_programs_away(beside, false);
    rv = outcome.files_status;
    if (rv != EXIT_OK && rv != EXIT_INCOMPLETE) {
        return rv;
    }
    if (r->bind != NULL) {
        return begin_cluster(r, path, outcome.is_directory ? outcome.first : path, outcome.is_directory);
    }
    if (outcome.is_directory && !pipes_have_output()) {
        print_line("%s is a directory with the %zu database%s of that point, as plain SQLite files.", path,
            outcome.databases, outcome.databases == 1 ? "" : "s");
    } else if (!pipes_have_output()) {
        print_line("%s is a plain SQLite database with the contents %s.", path, is_archive_url(from) ? "at that point" : "of the input");
    }
    return rv;
}

/* A directory with a store stays private until its subdirectories have their own rights. */
static void copy_rights(const char *from, const char *to)
{
    char link[OWNERS_LINK_SIZE];
    struct file_rights rights;
    struct stat original, st;
    int fd = saved_owners_open(to, link, &st);

    if (fd >= 0 && stat(from, &original) == 0) {
        file_rights_read(from, &original, &rights);
        file_rights_set(fd, &rights);
    }
    fd_close(fd);
}

int run_recover(struct request *r)
{
    char real[REAL_PATH_SIZE], dir[PATH_SIZE];
    int rv;

    if (dust_register() != SQLITE_OK) {
        return complain(EXIT_FAILED, CANNOT_REGISTER);
    }
    if (r->in_place == (r->n == 2)) {
        return complain(EXIT_USAGE, "`dust recover` needs either a destination or --in-place");
    }
    if (loose_copy_is(r->args[0])) {
        return r->in_place ? loose_copy_recover(r->args[0], r->force) : loose_copy_complain(EXIT_FAILED, r->args[0]);
    }
    if (r->in_place) {
        return recover_in_place(r);
    }
    rv = recovered(r->args[0], r->args[1], r->force, true);
    if (rv != EXIT_OK || is_file_store(r->args[0])) {
        return rv;
    }
    if (names_directory(r->args[0])) {
        rv = saved_files_export(r->args[1]);
        copy_rights(r->args[0], destination_real_path(r->args[1], real));
        return rv;
    }
    return copy_files(r, names_directory_of(first_database(r->args[0], real), dir), true);
}
