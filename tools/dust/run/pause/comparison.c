#include "tools/dust/run/pause/comparison.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>

#include "raft/databases/file_copy.h"
#include "raft/identity/database_name.h"
#include "tools/dust/common/any_schema.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/run/files/manifest.h"
#include "tools/dust/run/pause/reopen.h"
#include "tools/dust/run/pause/room.h"
#include "vfs/disk/checkpoint.h"
#include "vfs/format/mark.h"
#include "vfs/paths/data_scope.h"
#include "vfs/util/file_rights.h"
#include "vfs/util/tree.h"

#define OR_USE_CLUSTER "To go on with the data that dust has instead, add `--use cluster`"

/* ---- the directory as a whole ---- */

/* What was there before the pause is no mistake of the operator's. */
struct search {
    time_t since_s;
    char path[PAUSE_PATH_SIZE];
};

static bool find_copy(void *search, const char *path, bool is_state_directory)
{
    struct search *copy = search;
    const char *name = patterns_file_name(path);
    char parent[PAUSE_PATH_SIZE];
    struct stat st;

    if (!is_state_directory || strcmp(name, DIRECTORY_MEMBER DATA_SUFFIX) != 0) {
        return true;
    }
    snprintf(parent, sizeof parent, "%.*s", (int)(name - path - 1), path);
    if (stat(parent, &st) == 0 && st.st_ctime >= copy->since_s) {
        memcpy(copy->path, parent, sizeof parent);
    }
    return copy->path[0] == '\0';
}

/* `cp -r` by root leaves directories in which neither the program nor replication can write. */
static enum tree_step stop_at_foreign(void *search, const char *path, enum tree_kind kind)
{
    struct search *check = search;
    struct stat st;

    if (kind == TREE_LINK || kind == TREE_UNREADABLE || strcmp(patterns_file_name(path), "lost+found") == 0) {
        return TREE_NEXT;
    }
    if (lstat(path, &st) == 0 && st.st_uid != geteuid() && st.st_ctime >= check->since_s &&
        eaccess(path, kind == TREE_DIRECTORY ? R_OK | W_OK | X_OK : R_OK) != 0 && errno == EACCES) {
        snprintf(check->path, sizeof check->path, "%s", path);
        return TREE_STOP;
    }
    return kind == TREE_DIRECTORY ? TREE_ENTER : TREE_NEXT;
}

int comparison_check_layout(const char *directory, bool had_files, time_t since_s, struct err *e)
{
    struct search check = {.since_s = since_s};

    if (geteuid() != 0 && tree_walk(directory, UINT_MAX, stop_at_foreign, &check)) {
        return err_set(e, DUST_REFUSED,
            "%s belongs to another user than the application's, who lacks access to it. Run `chown -R %u:%u %s`, and "
            "`dust resume` again. If that is intended, add `--use directory`",
            check.path, (unsigned)geteuid(), (unsigned)getegid(), directory);
    }
    if (had_files && !paused_has_files(directory, false)) {
        return err_set(e, DUST_REFUSED,
            "%s is empty. Put the data back, and run `dust resume` again. " OR_USE_CLUSTER
            ". To delete it on all machines, add `--use directory`",
            directory);
    }
    paused_visit(directory, find_copy, &check);
    if (check.path[0] != '\0') {
        return err_set(e, DUST_REFUSED,
            "%s is a copy of a whole data directory, inside the data directory. If you meant to put it back, move its "
            "content up. Otherwise move it elsewhere, or replicate it as it is with `dust resume --use directory`",
            check.path);
    }
    return DUST_OK;
}

/* ---- one database ---- */

static int copy_part(struct paused_directory *p, const struct paused_database *d, const char *suffix)
{
    const char *path = OWN_PATH(p, d, suffix), *staged = STAGED_PATH(p, d, suffix);
    struct stat st;
    int rv;

    if (stat(path, &st) != 0) {
        return DUST_OK;
    }
    rv = file_copy(path, STAGED_PATH(p, d, ".new"), staged, &p->e);

    /* file_copy names another user's owner and group in a list, which the database must not get. */
    file_rights_copy(path, staged, S_IRUSR | S_IWUSR);
    return rv;
}

/* Stages a copy of the database with its journal or its WAL applied. */
static int stage_with_journal(struct paused_directory *p, const struct paused_database *d)
{
    const char *staged = STAGED_PATH(p, d, "");
    sqlite3 *db = NULL;
    int rv = copy_part(p, d, "");

    if (rv == DUST_OK) {
        rv = copy_part(p, d, "-journal");
    }
    if (rv != DUST_OK) {
        return rv;
    }

    /* The header marker would keep SQLite from writing. */
    if (has_marks(staged, false)) {
        return checkpoint_recover(sqlite3_vfs_find("unix"), staged, &p->e);
    }
    rv = copy_part(p, d, "-wal");
    if (rv != DUST_OK) {
        return rv;
    }
    if (sqlite3_open_v2(staged, &db, SQLITE_OPEN_READWRITE, "unix") != SQLITE_OK ||
        schema_ignore_errors(db) != SQLITE_OK ||
        sqlite3_exec(db, "PRAGMA schema_version; PRAGMA wal_checkpoint(TRUNCATE)", NULL, NULL, NULL) != SQLITE_OK) {
        rv = err_set(&p->e, DUST_REFUSED,
            "%s does not fit the -wal or -journal file beside it: %s. Put back a complete copy. " OR_USE_CLUSTER,
            OWN_PATH(p, d, ""), sqlite3_errmsg(db));
    }
    sqlite3_close(db);
    return rv;
}

/* A WAL may be what a failed migration has left, and applying it would undo the roll-back. That is certain beside a file that is not in
 * WAL mode. It is likely if SQLite has written the WAL here, and the database's file has changed afterwards. */
static int check_wal_belongs(struct paused_directory *p, const struct paused_database *d)
{
    const char *path = OWN_PATH(p, d, ""), *wal_path = OWN_PATH(p, d, "-wal");
    struct stat file, wal;

    if (stat(wal_path, &wal) != 0 || wal.st_size == 0 || stat(path, &file) != 0) {
        return DUST_OK;
    }
    if (!paused_is_in_wal_mode(path)) {
        return err_set(&p->e, DUST_REFUSED,
            "%s is left over from the database that was there before. Delete it, and run `dust resume` again",
            wal_path);
    }
    if (p->request.choice != USE_DIRECTORY && is_same_time(wal.st_mtim, wal.st_ctim) &&
        is_earlier_time(wal.st_ctim, file.st_ctim)) {
        return err_set(&p->e, DUST_REFUSED,
            "%s is older than its database. If that was put back, the WAL is left over: delete it, and run `dust "
            "resume` again. To apply it, add `--use directory`",
            wal_path);
    }
    return DUST_OK;
}

static int stage_changed(struct paused_directory *p, const struct paused_database *d)
{
    const char *path = OWN_PATH(p, d, ""), *staged = STAGED_PATH(p, d, "");
    char why[CONTENT_FINDING_SIZE];
    int rv = check_wal_belongs(p, d);

    if (rv != DUST_OK) {
        return rv;
    }
    if (paused_has_journal(p, d)) {
        rv = stage_with_journal(p, d);
    } else if (link(path, staged) != 0) {
        rv = copy_part(p, d, "");
    }
    if (rv == DUST_OK && !content_is_sound(staged, why)) {
        rv = err_set(&p->e, DUST_REFUSED,
            "%s is not a sound SQLite database: %s. Put back a complete copy, and run `dust resume` "
            "again. " OR_USE_CLUSTER,
            path, why);
    }
    return rv;
}

/* Refuses a change that would overwrite what another machine has committed during the pause. An inherited directory replaces
 * whatever the cluster has, whose program may still be running. */
static int check_conflict(struct paused_directory *p, const struct paused_database *d)
{
    uint64_t index = d->index;
    int rv = paused_look_up(p, d->id, (char[PAUSE_PATH_SIZE]){0}, &index);

    if (rv != DUST_OK && rv != DUST_NOTFOUND) {
        return rv;
    }
    if (index == d->index || p->record.is_inherited || p->request.choice == USE_DIRECTORY) {
        return DUST_OK;
    }
    return err_set(&p->e, DUST_REFUSED,
        "%s was changed both here and on another machine. Choose one with `dust resume --use directory` or `dust "
        "resume --use cluster`",
        OWN_PATH(p, d, ""));
}

/* The database has to move back into its directory, which a copy that root has made may not allow. */
static int check_path(struct paused_directory *p, const char *path)
{
    char other[PAUSE_PATH_SIZE];

    if (strcmp(real_path(path, other), path) != 0) {
        return err_set(&p->e, DUST_REFUSED,
            "%s now leads through a symbolic link, behind which nothing is replicated. Move the database back, and run "
            "`dust resume` again",
            path);
    }
    snprintf(other, sizeof other, "%.*s", (int)(patterns_file_name(path) - path), path);
    if (eaccess(other, W_OK) != 0 || (eaccess(DATA_DIR(path), W_OK) != 0 && errno == EACCES)) {
        return err_set(&p->e, DUST_REFUSED,
            "the application's user may not write beside %s. Run `chown -R %u:%u %s`, and `dust resume` again", path,
            (unsigned)geteuid(), (unsigned)getegid(), p->path);
    }
    return paused_check_unused(path, &p->e);
}

static int compare(struct paused_directory *p, struct paused_database *d)
{
    const char *path = OWN_PATH(p, d, "");
    struct stat st, after;
    uint64_t before = paused_fingerprint(p, d);
    bool is_gone = lstat(path, &st) != 0 ? errno == ENOENT || errno == ENOTDIR : S_ISDIR(st.st_mode);
    int rv;

    if (is_gone && d->fingerprint == NO_PLAIN_FILE) {
        d->finding = FOUND_UNCHANGED;
        d->compared = 0;
        return DUST_OK;
    }
    if (is_gone) {
        d->finding = FOUND_DELETED;
        return check_conflict(p, d);
    }
    d->finding = paused_is_untouched(p, d) ? FOUND_UNCHANGED : FOUND_CHANGED;
    rv = check_path(p, path);
    if (rv == DUST_OK && d->finding == FOUND_CHANGED) {
        rv = check_conflict(p, d);
    }
    if (rv == DUST_OK && d->finding == FOUND_CHANGED) {
        rv = stage_changed(p, d);
    }
    if (rv != DUST_OK) {
        return rv;
    }

    /* Staging by a link changes the fingerprint, but happens only to a file without a WAL. */
    d->compared = paused_fingerprint(p, d);
    if (lstat(path, &after) != 0 || content_has_changed(&st, &after) ||
        (paused_has_journal(p, d) && d->compared != before)) {
        return err_set(&p->e, DUST_REFUSED, STILL_WRITTEN, path);
    }
    return DUST_OK;
}

/* Checking a large database takes long, and the others may have been used meanwhile. */
static int check_again(struct paused_directory *p, const struct paused_database *d)
{
    if (d->finding == FOUND_DELETED || d->compared == 0) {
        return DUST_OK;
    }
    if (paused_fingerprint(p, d) != d->compared) {
        return err_set(&p->e, DUST_REFUSED, STILL_WRITTEN, OWN_PATH(p, d, ""));
    }
    return paused_check_unused(OWN_PATH(p, d, ""), &p->e);
}

/* ---- databases under new names ---- */

/* Does the file have the inode or the name of a database that has gone from its path, and no database's path? */
static bool may_have_moved_to(const struct paused_directory *p, const char *name, const struct stat *st)
{
    bool matches = false;

    for (size_t i = 0; i < p->record.n_databases; i++) {
        const struct paused_database *d = &p->record.databases[i];

        if (strcmp(d->name, name) == 0) {
            return false;
        }
        if (d->finding == FOUND_DELETED && !matches) {
            matches = d->inode == st->st_ino || strcmp(patterns_file_name(d->name), patterns_file_name(name)) == 0;
        }
    }
    return matches;
}

/* A moved database is imported before the old one is dropped. Any other new file is replicated as a file until SQLite
 * opens it, so nothing is lost if this overlooks one. */
static bool note_if_moved(void *directory, const char *path, bool is_state_directory)
{
    struct paused_directory *p = directory;
    const char *name = path + strlen(p->path) + 1;
    struct paused_database *d;
    struct stat st;

    if (is_state_directory || lstat(path, &st) != 0 || !may_have_moved_to(p, name, &st)) {
        return true;
    }
    d = data_scope_has(path) && paused_is_database(path) ? pause_record_add(&p->record, name) : NULL;
    if (d != NULL) {
        d->finding = FOUND_NEW;
    }
    return true;
}

/* An earlier comparison has added them, and the directory may have changed since. */
static void forget_moved(struct pause_record *record)
{
    size_t n_left = 0;

    for (size_t i = 0; i < record->n_databases; i++) {
        if (record->databases[i].id != 0) {
            record->databases[n_left++] = record->databases[i];
        } else {
            free(record->databases[i].name);
        }
    }
    record->n_databases = n_left;
}

static time_t time_of_hand_out(const struct paused_directory *p)
{
    struct stat mark;

    if (p->record.is_inherited || stat(DATA_FILE(p->first, HAND_OUT_MARK), &mark) != 0) {
        return 0;
    }
    return mark.st_mtime;
}

/* A directory that dust has only found may be what is left of a member, such as its excluded files. */
static int check_keeps_a_database(struct paused_directory *p)
{
    for (size_t i = 0; i < p->record.n_databases; i++) {
        if (p->record.databases[i].finding != FOUND_DELETED) {
            return DUST_OK;
        }
    }
    return err_set(&p->e, DUST_REFUSED,
        "%s has none of the application's databases. Put a backup there, and run `dust resume` again. " OR_USE_CLUSTER
        ". To delete them on all machines, add `--use directory`",
        p->path);
}

int comparison_run(struct paused_directory *p)
{
    bool has_deleted = false;
    int rv = DUST_OK;

    paused_clear_stage(p);
    forget_moved(&p->record);
    if (p->request.choice != USE_DIRECTORY) {
        rv = comparison_check_layout(p->path, p->record.had_files, time_of_hand_out(p), &p->e);
    }
    for (size_t i = 0; rv == DUST_OK && i < p->record.n_databases; i++) {
        rv = compare(p, &p->record.databases[i]);
        has_deleted = has_deleted || p->record.databases[i].finding == FOUND_DELETED;
    }
    for (size_t i = 0; rv == DUST_OK && i < p->record.n_databases; i++) {
        rv = check_again(p, &p->record.databases[i]);
    }
    if (rv == DUST_OK && has_deleted) {
        paused_visit(p->path, note_if_moved, p);
    }
    if (rv == DUST_OK && has_deleted && p->record.is_inherited && p->request.choice != USE_DIRECTORY) {
        rv = check_keeps_a_database(p);
    }

    /* The files' share is only an estimate, which the operator may overrule. */
    if (rv == DUST_OK) {
        rv = room_check(p, p->request.choice == USE_DIRECTORY ? 0 : time_of_hand_out(p));
    }
    if (rv != DUST_OK) {
        paused_clear_stage(p);
    }
    return rv;
}
