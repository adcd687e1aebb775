/* dust recover --in-place: replaces all databases of a member with their recovered copies, and leaves other files alone.
 *
 * It works in ROOT/.set-aside-dust/recovering, which no member looks into.
 *
 *   member ──recover into new/──▶ staged ──the first database moves to old/──▶ switching ──its data directory moves──▶ plain
 *
 * While switching, the other databases move to old/, and those of new/ take their places. At the end, old/ gets a number.
 *
 * A member that a recovered cluster has retired is to join that one. So nothing takes the place of its databases, and they
 * are recovered only if they have commits that the other lacks, into a numbered directory beside old/.
 *
 * Invariants
 *   - No file is deleted or overwritten.
 *   - The first data directory moves last, so no new cluster can begin with only some of the databases.
 *
 * Failure cases
 *   - The member is running, or a database cannot be recovered or lies on another file system: the member is unchanged.
 *   - The command fails or is killed while switching: the same command goes on from there.
 *   - That happens earlier: the next run begins again, because the member may have run meanwhile. */
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "raft/identity/member.h"
#include "raft/identity/root.h"
#include "tools/dust/cli/directory.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/outside_record.h"
#include "tools/dust/common/text.h"
#include "tools/dust/doctor/findings/retired_member.h"
#include "tools/dust/restore/saved_files.h"
#include "tools/dust/restore/subcommands.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/files/export.h"
#include "vfs/disk/hostlock.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/database_parts.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/fd.h"
#include "vfs/util/file_tests.h"
#include "vfs/util/tree.h"

#define WORK "/" SET_ASIDE_NAME "/recovering"
#define WORK_SIZE (PATH_SIZE + 64)
#define NAME_SIZE (2 * REAL_PATH_SIZE)

struct in_place {
    char first[REAL_PATH_SIZE];
    struct root root;
    char work[WORK_SIZE], old[WORK_SIZE], staged[WORK_SIZE];
    struct member self; /* zeros if it cannot be read */
    struct err error;
};

/* ---- moving ---- */

static bool move(struct in_place *p, const char *from, const char *to)
{
    directory_make_parents(to);
    if (file_exists(to)) {
        err_set(&p->error, DUST_EXISTS, "%s is in the way of %s", to, from);
    } else if (rename(from, to) != 0) {
        err_sys(&p->error, errno, "cannot move %s to %s", from, to);
    }
    return p->error.code == DUST_OK;
}

static bool move_to_numbered(struct in_place *p, const char *from, const char *name, char out[NAME_SIZE])
{
    unsigned n = 0;

    do {
        snprintf(out, NAME_SIZE, "%s/" SET_ASIDE_NAME "/%s-%u", p->root.dir, name, ++n);
    } while (file_exists(out));
    return move(p, from, out);
}

static bool set_aside(struct in_place *p, const char *path, const char *suffix)
{
    char from[NAME_SIZE], to[NAME_SIZE];

    snprintf(from, sizeof from, "%s%s", path, suffix);
    snprintf(to, sizeof to, "%s%s%s", p->old, path + strlen(p->root.dir), suffix);
    return !file_exists(from) || move(p, from, to);
}

static bool set_database_aside(struct in_place *p, const char *path)
{
    for (size_t i = 0; i < DATABASE_PARTS; i++) {
        if (!set_aside(p, path, database_parts[i])) {
            return false;
        }
    }
    return true;
}

static bool flush(struct in_place *p)
{
    int fd = open(p->work, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    if (fd < 0 || syncfs(fd) != 0) {
        err_sys(&p->error, errno, "cannot flush %s", p->work);
    }
    fd_close(fd);
    return p->error.code == DUST_OK;
}

/* ---- staging ---- */

static const char *place_of(const struct in_place *p, const char *staged, char out[REAL_PATH_SIZE])
{
    snprintf(out, REAL_PATH_SIZE, "%s%s", p->root.dir, staged + strlen(p->staged));
    return out;
}

/* Checks that a recovered entry can be renamed to its place, and resets a store for the new cluster. */
static enum tree_step prepare_staged(void *ctx, const char *path, enum tree_kind kind)
{
    struct in_place *p = ctx;
    char place[REAL_PATH_SIZE];
    struct stat here, there;

    if (stat(path, &here) == 0 && stat(place_of(p, path, place), &there) == 0 && S_ISDIR(there.st_mode) &&
        here.st_dev != there.st_dev) {
        err_set(
            &p->error, DUST_MISUSE, "%s is on another file system. Name a destination instead of --in-place", place);
    } else if (kind == TREE_FILE && is_file_index(path)) {
        export_reset_store(path, &p->error);
    }
    return p->error.code == DUST_OK ? TREE_ENTER : TREE_STOP;
}

/* Runs dust_recover to write the recovered databases into the staging directory. *report gets the answer of
 * dust_recover, which the caller frees. */
static int recover_to_staging(const struct in_place *p, bool force, char **report)
{
    char dir[PATH_SIZE];
    char *sql = sqlite3_mprintf("SELECT dust_recover(?, %Q%s)", p->staged, force ? ", 'force'" : "");
    sqlite3 *db = NULL;
    int rv = EXIT_OK;

    if (sql != NULL && sqlite3_open(":memory:", &db) == SQLITE_OK) {
        *report = one_text(db, sql, names_directory_of(p->first, dir));
    }
    if (*report == NULL) {
        rv = complain_sql(db, NULL);
    }
    sqlite3_close(db);
    sqlite3_free(sql);
    return rv;
}

/* Keeps the commits of a retired member, as plain databases with their files. */
static int keep_staged(struct in_place *p)
{
    char kept[NAME_SIZE];
    int rv;

    if (!move_to_numbered(p, p->staged, OLD_COMMITS_NAME, kept)) {
        return complain(EXIT_FAILED, "%s", p->error.text);
    }
    print_line("This member has commits that the recovered cluster lacks. They are saved in %s.", kept);
    rv = saved_files_export(kept);
    return rv == EXIT_INCOMPLETE ? EXIT_OK : rv; /* the export has named the files that were never stored */
}

/* Recovers the databases into new/, without changing the member. *report is as for recover_to_staging(). Returns an
 * exit code. */
static int stage(struct in_place *p, bool force, char **report)
{
    char name[NAME_SIZE];
    int rv;

    /* What an earlier run has staged may be out of date. It is moved away, because nothing is ever deleted. */
    if (file_exists(p->work) && !move_to_numbered(p, p->work, "unfinished", name)) {
        return complain(EXIT_FAILED, "%s", p->error.text);
    }
    directory_make_parents(p->staged);
    rv = recover_to_staging(p, force, report);
    if (rv != EXIT_OK) {
        rmdir(p->work);
        rmdir(names_directory_of(p->work, name));
        return rv;
    }
    if (p->self.retired) {
        return keep_staged(p);
    }

    /* The copies must be on disk before the switch begins to move the originals. */
    if (tree_walk(p->staged, DATABASE_DEPTH_MAX, prepare_staged, p) || !flush(p)) {
        return complain(EXIT_FAILED, "%s", p->error.text);
    }
    return EXIT_OK;
}

/* ---- switching ---- */

/* Moves one of the member's added databases to old/. It goes by the data directories, so it also finds the files of a
 * database that the log has dropped or renamed. */
static enum tree_step set_added_aside(void *ctx, const char *path, enum tree_kind kind)
{
    char database[REAL_PATH_SIZE], first[REAL_PATH_SIZE];
    struct in_place *p = ctx;

    if (kind != TREE_DIRECTORY || strcmp(patterns_file_name(path), SET_ASIDE_NAME) == 0) {
        return TREE_NEXT;
    }
    if (!is_data_directory(path)) {
        return TREE_ENTER;
    }
    snprintf(database, sizeof database, "%.*s", (int)(strlen(path) - strlen(DATA_SUFFIX)), path);
    if (strcmp(database, p->first) == 0 || strcmp(first_database(database, first), p->first) != 0) {
        return TREE_NEXT;
    }
    return set_database_aside(p, database) && set_aside(p, database, DATA_SUFFIX) ? TREE_NEXT : TREE_STOP;
}

/* Moves one recovered file to its place, and whatever is there to old/. */
static enum tree_step put_in_place(void *ctx, const char *path, enum tree_kind kind)
{
    struct in_place *p = ctx;
    char place[REAL_PATH_SIZE];

    if (kind == TREE_UNREADABLE) {
        err_sys(&p->error, errno, "cannot read %s", path);
        return TREE_STOP;
    }
    if (kind == TREE_DIRECTORY) {
        return TREE_ENTER;
    }
    place_of(p, path, place);
    return set_database_aside(p, place) && move(p, path, place) ? TREE_NEXT : TREE_STOP;
}

/* Creates old/, and moves the first database into it. The directory is private, because some of the databases may have
 * been in private ones. */
static bool begin_switch(struct in_place *p)
{
    char inside[NAME_SIZE];

    snprintf(inside, sizeof inside, "%s/", p->old);
    directory_make_parents(inside);
    chmod(p->old, S_IRWXU);
    return set_database_aside(p, p->first) && flush(p);
}

/* Moves the added databases to old/, and the recovered ones to their places. It can be repeated. */
static bool finish_switch(struct in_place *p)
{
    char path[REAL_PATH_SIZE];
    struct stat st;

    snprintf(path, sizeof path, "%s/", p->root.dir);
    if (tree_walk(path, DATABASE_DEPTH_MAX, set_added_aside, p) ||
        (!p->self.retired && tree_walk(p->staged, DATABASE_DEPTH_MAX, put_in_place, p))) {
        return false;
    }
    snprintf(path, sizeof path, "%s/" DIRECTORY_MEMBER, p->root.dir);
    if (lstat(path, &st) == 0 && S_ISLNK(st.st_mode) && !set_aside(p, path, "")) {
        return false;
    }

    /* The first data directory moves last, so that no new cluster can begin with only some of the databases. */
    return flush(p) && set_aside(p, p->first, DATA_SUFFIX) && flush(p);
}

static int remove_if_empty(const char *path, const struct stat *st, int kind, struct FTW *where)
{
    (void)st, (void)kind, (void)where;
    rmdir(path);
    return 0;
}

/* Replaces the member's files with the staged ones, under the lock that keeps it from starting. `kept` gets the
 * directory with the old files. Returns an exit code. */
static int switch_files(struct in_place *p, bool has_begun, char kept[NAME_SIZE])
{
    struct hostlock lock;
    bool is_done = hostlock_take_to_read(&lock, DATA_DIR(p->first), &p->error) == DUST_OK &&
                   (has_begun || begin_switch(p)) && finish_switch(p);

    hostlock_close(&lock);
    if (!is_done) {
        return complain(EXIT_FAILED, "%s. Correct that, and run this command again", p->error.text);
    }
    if (!move_to_numbered(p, p->old, "member", kept)) {
        snprintf(kept, NAME_SIZE, "%s", p->old);
    }
    nftw(p->work, remove_if_empty, 4, FTW_DEPTH | FTW_PHYS);
    return EXIT_OK;
}

static int is_found(const char *store, void *unused)
{
    (void)store, (void)unused;
    return 1;
}

static void print_result(const struct in_place *p, const char *member, const char *report, const char *kept)
{
    const char *log_end = report != NULL ? strstr(report, "; the log ended") : NULL;

    print_line("Recovered %s in place%s.", member, log_end != NULL ? log_end : "");
    print_line("The old member's files are in %s. Delete that once the new cluster works.", kept);
    if (saved_files_visit_stores(p->root.dir, 1, is_found, NULL) != 0) {
        print_line("If the application last ran on another machine, its other files here can be behind the databases "
                   "until `dust run` has started it. Do that before you copy them, or use them without dust.");
    }
}

static void print_retired(const char *member, const char *kept)
{
    print_line("A recovered cluster has replaced that of %s. The old member's files are in %s.", member, kept);
    print_line("Start your usual `dust run` or `dust serve` here, with --join. It joins the recovered cluster.");
}

/* Recovers a member's databases into a staging directory, and then swaps them with its files. */
int recover_in_place(const struct request *r)
{
    static struct in_place p;
    char kept[NAME_SIZE], real[REAL_PATH_SIZE], *report = NULL;
    bool has_begun;
    struct err e;
    int rv = EXIT_OK;

    if (!is_member(first_database_named(r->args[0], p.first))) {
        return complain(EXIT_NO_MEMBER,
            "'%s' is not the database or directory of one member. Check the path, and whether it is recovered already",
            r->args[0]);
    }
    if (root_load(p.first, &p.root, &e) != DUST_OK) {
        return complain(EXIT_FAILED, "%s", e.text);
    }
    snprintf(p.work, sizeof p.work, "%s" WORK, p.root.dir);
    snprintf(p.old, sizeof p.old, "%s" WORK "/old", p.root.dir);
    snprintf(p.staged, sizeof p.staged, "%s" WORK "/new", p.root.dir);
    if (strcmp(real_path(p.staged, real), p.staged) != 0 || strcmp(real_path(p.old, real), p.old) != 0) {
        return complain(EXIT_FAILED, "%s leads through a symbolic link. Remove that", p.work);
    }

    /* An earlier run was interrupted while switching if old/ exists, and the member's first database has gone. */
    has_begun = file_exists(p.old) && !has_marks(p.first, false);
    (void)member_load(DATA_DIR(p.first), &p.self, NULL); /* the recovery explains a failure */
    if (!has_begun && (!p.self.retired || p.self.has_later_commits)) {
        rv = stage(&p, r->force, &report);
    }
    if (rv == EXIT_OK) {
        outside_record_forget(p.first);
        rv = switch_files(&p, has_begun, kept);
    }
    if (rv == EXIT_OK && p.self.retired) {
        print_retired(r->args[0], kept);
    } else if (rv == EXIT_OK) {
        print_result(&p, r->args[0], report, kept);
    }
    sqlite3_free(report);
    return rv;
}
