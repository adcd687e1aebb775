/* dust adopt: makes the file that blocks an added database the content of that database on all members.
 *
 *   blocked ──the file is set aside──▶ the cluster's is in place ──one transaction──▶ adopted
 *                                  └──no member has a copy: drop, move the file back, import──▶ adopted
 *
 * Invariants
 *   - Nothing is moved without a majority, and the cluster changes only for a file that passes the integrity check.
 *   - The file is deleted only after a majority has its content. The former content is kept as FILE-replaced.
 *
 * Failure cases
 *   - A step fails: the file moves back if its path is still free. Otherwise the message says where it is.
 *   - The command is killed: the file stays beside the database, under a name that ends in -replaced. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/common/any_schema.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/text.h"
#include "tools/dust/member/subcommands.h"
#include "tools/dust/run/database_file/cluster.h"
#include "tools/dust/run/database_file/content.h"
#include "vfs/paths/database_parts.h"
#include "vfs/paths/path_kind.h"
#include "vfs/util/fd.h"

#define ASIDE_SIZE (REAL_PATH_SIZE + 32)

struct adoption {
    sqlite3 *member;
    struct file_rules rules;
    char first[REAL_PATH_SIZE], name[REAL_PATH_SIZE], path[REAL_PATH_SIZE];
    char aside[ASIDE_SIZE];
};

/* Finds an unused name beside `path` that ends in -replaced. dust leaves files with such names plain. */
static void choose_free_name(const char *first, const char *path, const char *infix, char out[ASIDE_SIZE])
{
    snprintf(out, ASIDE_SIZE, "%s%s-replaced", path, infix);
    for (unsigned i = 1; access(out, F_OK) == 0; i++) {
        snprintf(out, ASIDE_SIZE, "%s%s.%u-replaced", path, infix, i);
    }
    path_record_copy(first, out);
}

/* Renames a database with its companions. It overwrites nothing. */
static bool move(const char *from, const char *to)
{
    char source[ASIDE_SIZE + 16], target[ASIDE_SIZE + 16];

    snprintf(source, sizeof source, "%s", from);
    snprintf(target, sizeof target, "%s", to);
    return database_parts_move(source, target, sizeof source, PARTS_TO_FREE_NAMES);
}

static bool has_companion(const char *file, const char *suffix)
{
    char name[ASIDE_SIZE + 16];

    snprintf(name, sizeof name, "%s%s", file, suffix);
    return access(name, F_OK) == 0;
}

/* Makes the file that was set aside a single sound database, or refuses it. Returns an exit code. */
static int make_whole(const struct adoption *a)
{
    char why[CONTENT_FINDING_SIZE];
    sqlite3 *db = NULL;
    int rv = EXIT_OK;

    /* Changing the journal mode makes SQLite merge a WAL, or play a journal back. */
    if (has_companion(a->aside, "-wal") || has_companion(a->aside, "-journal")) {
        content_unmark_copy(a->aside);
        if (sqlite3_open_v2(a->aside, &db, SQLITE_OPEN_READWRITE, "unix") != SQLITE_OK ||
            schema_ignore_errors(db) != SQLITE_OK ||
            sqlite3_exec(db, "PRAGMA journal_mode=DELETE", NULL, NULL, NULL) != SQLITE_OK) {
            rv = complain_sql(db, a->path);
        }
        sqlite3_close(db);
    }
    if (rv == EXIT_OK && !content_is_sound(a->aside, why)) {
        return complain(EXIT_FAILED, "%s is not a sound SQLite database: %s. Put back a complete backup", a->path, why);
    }
    return rv;
}

static bool is_listed(const struct adoption *a, const char *condition)
{
    char sql[160], *id;
    bool is_so;

    snprintf(sql, sizeof sql, "SELECT id FROM temp.dust_databases WHERE name = ? AND %s", condition);
    id = one_text(a->member, sql, a->name);
    is_so = id != NULL;
    sqlite3_free(id);
    return is_so;
}

/* Saves the cluster's content as `former`, and replaces it in one transaction with the file that was set aside. */
static bool save_and_replace(const struct adoption *a, const char *former)
{
    int fd = open(a->aside, O_RDONLY | O_CLOEXEC), error;
    struct content database;
    struct stat st;

    if (fd < 0 || fstat(fd, &st) != 0) {
        complain(EXIT_FAILED, "cannot read %s: %s", a->aside, strerror(errno));
        fd_close(fd);
        return false;
    }
    error = content_open(&database, &a->rules, a->path);
    if (error == 0) {
        /* Take the write lock before the copy, so that `former` gets every commit that is replaced. */
        content_lock(&database, CONTENT_LOCK_WAIT_MS);
        error = content_export(&database, former);
    }
    if (error == 0) {
        error = content_commit(&database, fd, &st, &(uint32_t){database.counter});
    }
    content_close(&database);
    close(fd);
    return error == 0;
}

static int replace_content(const struct adoption *a)
{
    char former[ASIDE_SIZE];

    choose_free_name(a->first, a->path, "", former);
    if (!save_and_replace(a, former)) {
        return EXIT_FAILED;
    }
    unlink(a->aside);
    print_line("The former content is kept as %s.", former);
    return EXIT_OK;
}

/* Drops the database, and imports the file under its name. This is for when no member has sent the former content,
 * which a transaction would need. If a member has it after all, the drop sets it aside there. */
static int drop_and_import(const struct adoption *a)
{
    sqlite3 *db = NULL;
    int rv;

    print_line("No member has sent the former content, so the database is dropped and imported again.");
    if (cluster_drop(&a->rules, a->path, NULL) != 0) {
        return EXIT_FAILED;
    }
    if (!move(a->aside, a->path)) {
        return complain(EXIT_FAILED, "cannot move the file back to %s: %s", a->path, strerror(errno));
    }
    rv = open_in_member(a->first, a->path, &db) == SQLITE_OK ? EXIT_OK : complain_sql(db, NULL);

    sqlite3_close(db);
    return rv;
}

/* Makes the file that was set aside the content of the database. Returns an exit code. */
static int take_from_aside(const struct adoption *a)
{
    sqlite3 *db = NULL;
    int rv = make_whole(a);

    if (rv != EXIT_OK) {
        return rv;
    }

    /* With the path free, the open fetches the cluster's copy, unless no member has one. */
    if (open_in_member(a->first, a->path, &db) == SQLITE_OK) {
        rv = replace_content(a);
    } else if (is_listed(a, "state = 'catching up' AND error IS NOT NULL")) {
        rv = drop_and_import(a);
    } else {
        rv = complain_sql(db, NULL);
    }
    sqlite3_close(db);
    return rv;
}

/* Sets the blocking file aside and adopts it. After a failure it moves the file back, if its path is still free. */
static int adopt_blocking_file(struct adoption *a)
{
    int rv;

    choose_free_name(a->first, a->path, ".new", a->aside);
    if (move(a->path, a->aside)) {
        rv = take_from_aside(a);
    } else {
        rv = complain(EXIT_FAILED, "cannot rename %s to %s: %s", a->path, a->aside, strerror(errno));
    }
    if (rv == EXIT_OK) {
        print_line(
            "The cluster has the content of %s. If it is blocked on another member too, run `dust refetch` there.",
            a->path);
    } else if (access(a->aside, F_OK) == 0 && !move(a->aside, a->path)) {
        complain(rv, "the file is kept as %s. To try again, move it over %s", a->aside, a->path);
    }
    return rv;
}

/* Adopts the file at a->path if it blocks a database of the cluster. Returns an exit code. */
static int adopt(struct adoption *a)
{
    sqlite3 *db = NULL;
    int rv = EXIT_OK;

    if (cluster_confirm(&a->rules, a->first) != 0) {
        return EXIT_FAILED;
    }
    if (!is_listed(a, "1")) {
        return complain(EXIT_NO_MEMBER, "the cluster has no database at %s. `dust databases` lists them", a->path);
    }

    /* The member looks at the file only when it wakes the database. A cluster of one then takes it by itself. */
    if (open_in_member(a->first, a->path, &db) == SQLITE_OK) {
        print_line("%s is the cluster's database.", a->path);
    } else if (is_listed(a, "state = 'blocked'")) {
        rv = adopt_blocking_file(a);
    } else {
        rv = complain_sql(db, NULL);
    }
    sqlite3_close(db);
    return rv;
}

/* Runs `dust adopt`: checks that the path is a file in the place of an added database, and adopts it through the
 * member. */
int run_adopt(struct request *r)
{
    static struct adoption a;
    char real[REAL_PATH_SIZE];
    struct stat st;
    int rv;

    snprintf(a.path, sizeof a.path, "%s", real_path(r->args[0], real));
    if (stat(a.path, &st) != 0 || !S_ISREG(st.st_mode) || st.st_size == 0) {
        return complain(EXIT_NO_MEMBER, "'%s' is missing, empty or no file. Put the backup there first", r->args[0]);
    }
    if (!member_responsible_for(a.path, a.first) || !name_in_member(a.first, a.path, a.name)) {
        return complain(EXIT_NO_MEMBER, "'%s' is not a database of a member. Check the path", r->args[0]);
    }
    if (strcmp(a.first, a.path) == 0) {
        return complain(EXIT_FAILED,
            "%s is its member's first database. Run `dust refetch` on it, and then `dust run -- cp BACKUP %s`", a.path,
            a.path);
    }
    a.rules.member = a.first;
    rv = connect_member(r, a.first, &a.member);
    if (rv == EXIT_OK) {
        rv = adopt(&a);
    }
    sqlite3_close(a.member);
    return rv;
}
