/* A directory moves in up to three ways, which depend on its databases before and after:
 *
 *   they stay replicated   One entry in the log renames them on all members. Then the other files follow on this machine.
 *   they cease to be       Each is copied and dropped. Then the copies and the other files follow on this machine.
 *   files become ones      They are imported after the directory has moved.
 *
 * The first two together are refused with EXDEV, after which `mv` copies and deletes. The directory of the member itself stays where
 * it is, so its entries move one by one. A database that a writer creates under an old name meanwhile stays there. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "raft/identity/database_name.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/run/database_file/cluster.h"
#include "tools/dust/run/database_file/content.h"
#include "tools/dust/run/database_file/late_arrivals.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/database_file/operations.h"
#include "tools/dust/run/database_file/rename_intent.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/ownership.h"
#include "vfs/util/file_rights.h"
#include "vfs/util/text_match.h"
#include "vfs/util/tree.h"

#define ANY_DEPTH 512
#define NAMES_MAX 1000000U

/* ---- removing ---- */

struct dropped_copies_move {
    const char *patterns, *first;
};

/* Puts a dropped database's file beside the member's first database. It becomes private, because its directory may have been. */
static enum tree_step move_set_aside(void *ctx, const char *path, enum tree_kind kind)
{
    const struct dropped_copies_move *m = ctx;
    const char *suffix = kind == TREE_FILE ? names_dropped_suffix(m->patterns != NULL ? m->patterns : "*", path) : NULL;
    char name[REAL_PATH_SIZE + NAME_MAX + 16];

    if (kind == TREE_DIRECTORY) { /* a crash can leave an empty data directory, which the program does not see */
        rmdir(path);
    }
    for (unsigned i = 1; suffix != NULL && i < NAMES_MAX; i++) {
        snprintf(name, sizeof name, i == 1 ? "%s%s" : "%s%s.%u", m->first, suffix, i);
        if (access(name, F_OK) != 0) {
            (void)fchmodat(AT_FDCWD, path, S_IRUSR | S_IWUSR, AT_SYMLINK_NOFOLLOW);
            rename(path, name);
            break;
        }
    }
    return TREE_NEXT;
}

/* Carries out an rmdir of a directory that has only hidden files, by moving those out of the way for the kernel. */
int files_rmdir(const struct file_rules *rules, const char *dir)
{
    char first[REAL_PATH_SIZE];
    int fd;

    if (path_is_in_state(dir)) {
        return 0;
    }
    if (!names_looks_empty(rules->patterns, dir)) {
        return FILES_PASS;
    }
    if (rules->member != NULL && is_member(rules->member)) {
        first_database(rules->member, first);
    } else if (!member_responsible_for(dir, first)) {
        return FILES_PASS;
    }
    if (!path_is_below(first, dir)) {
        tree_walk(dir, 1, move_set_aside, &(struct dropped_copies_move){rules->patterns, first});
        return FILES_PASS;
    }

    /* The directory that has the member itself has to stay. It is hidden from the program until that creates it
     * again. */
    fd = ownership_open(DATA_FILE(first, DATA_FOLDER_DELETED), O_WRONLY | O_CREAT | O_CLOEXEC);
    return fd >= 0 && close(fd) == 0 ? 0 : errno;
}

/* ---- renaming ---- */

struct directory {
    struct directory *next;
    struct file_rights rights;
    bool has_database; /* in it or below it. Any other directory moves as a whole */
    char path[];       /* the new one */
};

/* A database that is to become a plain file. */
struct copied {
    struct copied *next;
    uint32_t counter;
    bool is_dropped;
    char path[];
};

struct move {
    const struct file_rules *rules;
    const char *from, *to;
    char first[REAL_PATH_SIZE];
    unsigned n_staying, n_leaving;
    struct directory *directories, **last;
    struct copied *copies;
    bool is_resumed; /* its databases were renamed before a crash */
    int error;
};

static const char *moved(const struct move *m, const char *path, char out[REAL_PATH_SIZE])
{
    snprintf(out, REAL_PATH_SIZE, "%s%s", m->to, path + strlen(m->from));
    return out;
}

static enum tree_step step(const struct move *m, const char *path, enum tree_kind kind)
{
    return m->error != 0 ? TREE_STOP : kind == TREE_DIRECTORY && !path_is_in_state(path) ? TREE_ENTER : TREE_NEXT;
}

/* Counts a database by whether it stays replicated under its new name. It refuses a directory that holds the member
 * itself. */
static enum tree_step count_database(void *ctx, const char *path, enum tree_kind kind)
{
    char name[REAL_PATH_SIZE];
    struct move *m = ctx;

    if (kind == TREE_DIRECTORY && path_is_in_state(path) && access(DATA_IN(path, DATA_LABEL), F_OK) != 0) {
        log_notice(
            "cannot rename %s, because it holds the member's own data, %s. Rename the databases in it one by one",
            m->from, path);
        m->error = EBUSY;
    } else if (kind == TREE_FILE && names_is_member(path)) {
        bool stays = m->rules->patterns != NULL ? names_keeps_database(m->rules->patterns, moved(m, path, name))
                                                : directory_member_above(m->to, name);

        first_database(path, m->first);
        ++*(stays ? &m->n_staying : &m->n_leaving);
    }
    return step(m, path, kind);
}

/* Returns whether the path belongs to a database that a writer has created under the old name meanwhile. The data
 * directory of a new database comes before its file, and is empty at first. */
static bool is_of_new_database(const struct move *m, const char *path)
{
    size_t n = strlen(path) - strlen(DATA_SUFFIX);
    char stem[PATH_SIZE];

    if (names_is_member(path) || names_is_journal(path) || path_is_in_state(path)) {
        return true;
    }
    snprintf(stem, sizeof stem, "%.*s", (int)n, path);
    return strlen(path) > strlen(DATA_SUFFIX) && strcmp(path + n, DATA_SUFFIX) == 0 &&
           names_keeps_database(m->rules->patterns, stem) && names_looks_empty(NULL, path);
}

/* Moves what the member has left in the old directory. A directory that it has made already is entered. */
static enum tree_step move_rest(void *ctx, const char *path, enum tree_kind kind)
{
    char name[REAL_PATH_SIZE];
    struct move *m = ctx;
    struct stat st;

    if (is_of_new_database(m, path)) {
        return TREE_NEXT;
    }
    if (kind == TREE_DIRECTORY && lstat(moved(m, path, name), &st) == 0) {
        if (!tree_walk(path, 1, move_rest, m)) {
            (void)!rmdir(path);
        }
    } else if (m->is_resumed && lstat(moved(m, path, name), &st) == 0) {
        log_warning("%s stays where it is, because %s exists", path, name);
    } else if (kind == TREE_UNREADABLE || (rename(path, moved(m, path, name)) != 0 && errno != ENOENT)) {
        m->error = errno;
    }
    return m->error != 0 ? TREE_STOP : TREE_NEXT;
}

/* Records a directory's new path and its rights before the move, so that it can be created again there. */
static enum tree_step note_directory(void *ctx, const char *path, enum tree_kind kind)
{
    char name[REAL_PATH_SIZE];
    struct move *m = ctx;
    struct directory *d;
    struct stat st;

    if (kind != TREE_DIRECTORY || path_is_in_state(path)) {
        return TREE_NEXT;
    }
    d = calloc(1, sizeof *d + strlen(moved(m, path, name)) + 1);
    if (d == NULL || lstat(path, &st) != 0) {
        m->error = errno;
        free(d);
        return TREE_STOP;
    }
    file_rights_read(path, &st, &d->rights);
    memcpy(d->path, name, strlen(name) + 1);
    d->has_database = names_rename_matters(NULL, path, d->path);
    *m->last = d;
    m->last = &d->next;
    return TREE_ENTER;
}

/* Gives a directory at its new path the old rights, and creates it if need be. The member has made some of the
 * new directories itself, and has removed the old ones that were empty. */
static void restore_directory(const struct directory *d)
{
    int fd;

    (void)mkdir(d->path, 0700);
    fd = open(d->path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (fd >= 0) {
        file_rights_set(fd, &d->rights);
        close(fd);
    }
}

static const char *copy_name(const char *path, char out[REAL_PATH_SIZE])
{
    snprintf(out, REAL_PATH_SIZE, "%s" FILES_SPARE_SUFFIX, path);
    return out;
}

static int write_copy(struct content *source)
{
    char copy[REAL_PATH_SIZE];

    unlink(copy_name(source->path, copy));
    return content_export(source, copy);
}

/* Writes a plain copy beside a database that is to become a file. All are copied before the first is dropped, so that a
 * full disk changes nothing. */
static enum tree_step copy_database(void *ctx, const char *path, enum tree_kind kind)
{
    struct content source;
    struct move *m = ctx;
    struct copied *c;

    if (kind != TREE_FILE || !names_is_member(path)) {
        return step(m, path, kind);
    }
    c = calloc(1, sizeof *c + strlen(path) + 1);
    if (c == NULL) {
        m->error = ENOMEM;
        return TREE_STOP;
    }
    memcpy(c->path, path, strlen(path) + 1);
    c->next = m->copies;
    m->copies = c;
    m->error = content_open(&source, m->rules, path);
    if (m->error == 0) {
        m->error = write_copy(&source);
    }
    c->counter = source.counter;
    content_close(&source);
    return step(m, path, kind);
}

/* Drops a database that has been copied. */
static int drop_database(const struct move *m, struct copied *c)
{
    char copy[REAL_PATH_SIZE];
    struct content source;
    int error = content_open(&source, m->rules, c->path);

    if (error == 0) {
        /* The first copy was made without the write lock. If a commit has come since, copy again under the lock. */
        content_lock(&source, CONTENT_LOCK_WAIT_MS);
        error = source.counter != c->counter ? write_copy(&source) : 0;
    }
    if (error == 0) {
        error = files_drop_copied(&source, copy_name(c->path, copy));
    }
    content_close(&source);
    c->is_dropped = error == 0;
    return error;
}

static enum tree_step clear_set_aside(void *ctx, const char *path, enum tree_kind kind)
{
    struct move *m = ctx;

    move_set_aside(&(struct dropped_copies_move){m->rules->patterns, m->first}, path, kind);
    return step(m, path, kind);
}

static void drop_databases(struct move *m)
{
    tree_walk(m->from, DATABASE_DEPTH_MAX, copy_database, m);
    for (struct copied *c = m->copies; c != NULL && m->error == 0; c = c->next) {
        m->error = drop_database(m, c);
    }
    if (m->error == 0) {
        tree_walk(m->from, DATABASE_DEPTH_MAX, clear_set_aside, m);
    }
}

/* Gives a database's copy its final name. After a failure, it takes the old name if the database is gone, and is
 * deleted if the database was never dropped. */
static void name_copy(struct move *m, const struct copied *c)
{
    char copy[REAL_PATH_SIZE], name[REAL_PATH_SIZE];

    copy_name(c->path, copy);
    if (m->error == 0 && rename(copy, moved(m, c->path, name)) == 0) {
        return;
    }
    if (m->error == 0) {
        m->error = errno;
    }
    if (!names_is_member(c->path)) {
        rename(copy, c->path);
    } else if (c->is_dropped) {
        log_notice("the earlier content of %s is left as %s", c->path, copy);
    } else {
        unlink(copy);
    }
}

/* Moves the copies and all other files to the new directory, and removes the old one. */
static void move_files(struct move *m)
{
    for (const struct directory *d = m->directories; d != NULL && m->error == 0; d = d->next) {
        if (d->has_database) {
            (void)mkdir(d->path, 0700);
        }
    }

    /* This runs after a failure too, so that a dropped database's content gets a name again. */
    for (const struct copied *c = m->copies; c != NULL; c = c->next) {
        name_copy(m, c);
    }
    if (m->error != 0 || tree_walk(m->from, 1, move_rest, m)) {
        return;
    }
    if (rmdir(m->from) != 0 && errno != ENOENT && errno != ENOTEMPTY) {
        m->error = errno;
    }
    for (const struct directory *d = m->directories; d != NULL; d = d->next) {
        restore_directory(d);
    }
}

/* Moves a directory that has databases: first those, in the cluster, and then the other files on this machine. */
static void move_with_databases(struct move *m)
{
    m->last = &m->directories;
    if (note_directory(m, m->from, TREE_DIRECTORY) != TREE_STOP) {
        tree_walk(m->from, DATABASE_DEPTH_MAX, note_directory, m);
    }
    if (m->error == 0 && m->n_staying != 0) {
        rename_intent_note(m->from, m->to);
        m->error = cluster_rename(m->rules, m->first, m->from, m->to);
    } else if (m->error == 0 && m->n_leaving != 0) {
        drop_databases(m);
    }
    move_files(m);
    if (m->error != CLUSTER_UNAVAILABLE) {
        rename_intent_remove(m->from);
    }
    for (struct directory *d = m->directories, *next; d != NULL; d = next) {
        next = d->next;
        free(d);
    }
    for (struct copied *c = m->copies, *next; c != NULL; c = next) {
        next = c->next;
        free(c);
    }
}

static enum tree_step import_file(void *ctx, const char *path, enum tree_kind kind)
{
    char why[CONTENT_FINDING_SIZE];
    struct move *m = ctx;

    if (kind == TREE_FILE && names_is_wanted(m->rules->patterns, path) && names_is_plain_database(path) &&
        content_is_sound(path, why)) {
        m->error = cluster_import(m->rules, path);
    } else if (kind == TREE_FILE) {
        late_arrivals_note_use(m->rules->member, m->rules->run, path);
    }
    return step(m, path, kind);
}

/* Checks that the directory can be moved, and removes an empty one at the target. Returns 0 or an errno value. */
static int make_room(const struct move *m)
{
    if (path_is_below(m->to, m->from)) {
        return EINVAL;
    }
    if (!names_share_device(m->from, m->to) || (m->n_staying != 0 && m->n_leaving != 0)) {
        return EXDEV;
    }
    if (access(m->to, F_OK) != 0) {
        return 0;
    }
    if (m->rules->member != NULL && path_is_below(m->rules->member, m->to)) {
        return EXDEV;
    }
    return files_rmdir(m->rules, m->to) != FILES_PASS || rmdir(m->to) == 0 ? 0 : errno;
}

static bool is_members_folder(const struct file_rules *rules, const char *dir)
{
    char folder[PATH_SIZE];

    return rules->member != NULL && strcmp(names_directory_of(rules->member, folder), dir) == 0;
}

static enum tree_step move_entry(void *ctx, const char *path, enum tree_kind kind)
{
    char name[REAL_PATH_SIZE];
    struct move *m = ctx;

    if (kind == TREE_UNREADABLE) {
        m->error = errno;
    } else if (!names_is_hidden(m->rules->patterns, path) && lstat(path, &(struct stat){0}) == 0) {
        m->error = files_rename(m->rules, path, moved(m, path, name), 0);
        if (m->error == FILES_PASS) {
            m->error = rename(path, name) == 0 ? 0 : errno;
        }
    }
    return m->error != 0 ? TREE_STOP : TREE_NEXT;
}

/* Renames from or to the member's own directory, which cannot move, by moving its entries one by one. */
static int move_entries(struct move *m)
{
    struct stat st;
    int error = path_is_below(m->to, m->from) ? EINVAL : cluster_confirm(m->rules, m->rules->member);

    if (error != 0 || !names_share_device(m->from, m->to)) {
        return error != 0 ? error : EXDEV;
    }
    if (lstat(m->from, &st) != 0 || (mkdir(m->to, st.st_mode & 07777) != 0 && errno != EEXIST)) {
        return errno;
    }
    if (!names_looks_empty(m->rules->patterns, m->to)) {
        return ENOTEMPTY;
    }
    ownership_give(m->from, m->to);

    /* If the program had removed the member's directory, that is the target, and is visible again now. */
    unlink(DATA_FILE(m->rules->member, DATA_FOLDER_DELETED));
    if (tree_walk(m->from, 1, move_entry, m)) {
        return m->error;
    }
    error = files_rmdir(m->rules, m->from);
    if (error != FILES_PASS) {
        return error;
    }
    return rmdir(m->from) == 0 ? 0 : errno;
}

/* Renames a directory in the way that its databases require. The top of this file lists the ways. */
int files_rename_directory(const struct file_rules *rules, const char *from, const char *to)
{
    struct move m = {.rules = rules, .from = from, .to = to};

    if (is_members_folder(rules, from) || is_members_folder(rules, to)) {
        return move_entries(&m);
    }

    /* Count the databases first, so that a move which cannot work is refused before anything has changed. */
    tree_walk(from, ANY_DEPTH, count_database, &m);
    if (m.error == 0) {
        m.error = cluster_confirm(rules, m.first[0] != '\0' ? m.first : to);
    }
    if (m.error == 0) {
        m.error = make_room(&m);
    }
    if (m.error == 0 && (m.n_staying != 0 || m.n_leaving != 0)) {
        move_with_databases(&m);
    } else if (m.error == 0 && rename(from, to) != 0) {
        m.error = errno;
    }

    /* Plain files that match the patterns under their new names become databases. */
    if (m.error == 0) {
        tree_walk(to, DATABASE_DEPTH_MAX, import_file, &m);
    }
    return m.error;
}

static enum tree_step stop_at_database(void *unused, const char *path, enum tree_kind kind)
{
    (void)unused;
    return kind == TREE_DIRECTORY && path_is_in_state(path) ? TREE_STOP : TREE_ENTER;
}

static bool has_database(const char *dir)
{
    return tree_walk(dir, DATABASE_DEPTH_MAX, stop_at_database, NULL);
}

static void finish_rename(const void *rules, const char *from, const char *to)
{
    struct move m = {.rules = rules, .from = from, .to = to, .is_resumed = true};

    /* This member's databases have the names that the log gives them, before any program starts. */
    if (path_is_below(to, from) || has_database(from) || !has_database(to)) {
        return;
    }
    log_notice("finishing the program's interrupted rename of %s to %s", from, to);
    move_with_databases(&m);
    if (m.error != 0) {
        log_warning("cannot move the rest of %s: %s. Move it with `dust exec`", from, strerror(m.error));
    }
}

void files_finish_renames(const struct file_rules *rules)
{
    rename_intent_finish_all(finish_rename, rules);
}
