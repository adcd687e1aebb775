#include "tools/dust/run/files/paths.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <mntent.h>
#include <stdio.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "raft/databases/folder_claims.h"
#include "raft/identity/database_name.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/database_file/rules.h"
#include "tools/dust/run/files/skipped.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/data_scope.h"
#include "vfs/paths/exclusions.h"
#include "vfs/util/byte_lock.h"
#include "vfs/util/tree.h"

#define DIRECTORY_FLAGS (O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
#define DEPTH_MAX 100U
#define CLAIM_BYTE 0x66696c65

const char *paths_of_location(const struct location *at, char out[LOCATION_PATH_SIZE])
{
    snprintf(out, LOCATION_PATH_SIZE, "/proc/self/fd/%d/%s", at->parent, at->name);
    return out;
}

void paths_read_rights(const struct location *at, struct file_rights *out)
{
    char path[LOCATION_PATH_SIZE];

    if (S_ISLNK(at->st.st_mode)) {
        *out = (struct file_rights){.uid = at->st.st_uid, .gid = at->st.st_gid, .mode = at->st.st_mode};
        acl_from_mode(at->st.st_mode, &out->access);
        return;
    }
    file_rights_read(paths_of_location(at, path), &at->st, out);
}

/* ---- the directories ---- */

static void create_directories(char *path)
{
    for (char *slash = strchr(path + 1, '/'); slash != NULL; slash = strchr(slash + 1, '/')) {
        *slash = '\0';
        mkdir(path, ACCESSPERMS);
        *slash = '/';
    }
    mkdir(path, ACCESSPERMS);
}

/* Claims a directory with a lock, and returns whether another `dust run` has done so too. A directory can have only
 * read locks. The program's flock() does not meet this one. */
static bool is_claimed_by_another(int fd)
{
    return byte_lock(fd, F_RDLCK, CLAIM_BYTE, 1) && byte_lock_is_seen(fd, F_WRLCK, CLAIM_BYTE, 1);
}

/* Opens or creates a replicated directory, adds it to s->directories, and claims it against another `dust run`. */
struct sync_directory *paths_open_directory(struct sync *s, const char *name, const char *path)
{
    struct sync_directory *d = &s->directories[s->n_directories];

    if (s->n_directories == sizeof s->directories / sizeof *d) {
        err_set(sync_error(s), DUST_TOOBIG, "there are too many directories of files. Give fewer to --files");
        return NULL;
    }
    *d = (struct sync_directory){.is_given = false};
    snprintf(d->name, sizeof d->name, "%s", name);
    snprintf(d->path, sizeof d->path, "%s", path);
    sync_directory_key(name, d->key);
    create_directories(d->path);
    d->fd = open(path, DIRECTORY_FLAGS);
    if (d->fd < 0 || fstat(d->fd, &d->st) != 0) {
        err_sys(sync_error(s), errno, "cannot open or create the directory %s", path);
        return NULL;
    }
    s->n_directories++;
    if (is_claimed_by_another(d->fd)) {
        err_set(sync_error(s), DUST_MISUSE,
            "another `dust run` replicates the files in %s already. Leave out --files "
            "and DUST_FILES here, or give this member a directory of its own",
            path);
    }
    return d;
}

void paths_close_directories(struct sync *s)
{
    while (s->n_directories > 0) {
        close(s->directories[--s->n_directories].fd);
    }
}

bool paths_are_in_place(struct sync *s)
{
    for (const struct sync_directory *d = s->directories; d < s->directories + s->n_directories; d++) {
        struct stat st;

        if (stat(d->path, &st) != 0 || st.st_dev != d->st.st_dev || st.st_ino != d->st.st_ino) {
            err_set(sync_error(s), DUST_MOVED, "%s was moved, deleted or unmounted. Its files are written there again",
                d->path);
        }
    }
    return sync_ok(s);
}

/* ---- keys ---- */

/* Returns whether each component is a possible name: not empty, not too long, and neither `.` nor `..`. */
static bool is_well_formed(const char *below)
{
    while (*below == '/') {
        size_t n = strcspn(++below, "/");

        if (n > NAME_MAX || (n <= 2 && strspn(below, ".") == n)) {
            return false;
        }
        below += n;
    }
    return true;
}

struct sync_directory *paths_directory_of(struct sync *s, const char *key)
{
    for (struct sync_directory *d = s->directories; d < s->directories + s->n_directories; d++) {
        const char *below = path_below(d->key, key);

        if (below != NULL && strlen(key) < KEY_SIZE && is_well_formed(below)) {
            return d;
        }
    }
    return NULL;
}

const char *paths_full(struct sync *s, const char *key, char out[FULL_PATH_SIZE])
{
    const struct sync_directory *d = paths_directory_of(s, key);

    snprintf(out, FULL_PATH_SIZE, "%s%s", d != NULL ? d->path : "", key + strcspn(key, "/"));
    return out;
}

bool paths_key_of(const struct sync *s, const char *path, char out[KEY_SIZE])
{
    for (const struct sync_directory *d = s->directories; d < s->directories + s->n_directories; d++) {
        const char *below = path_below(d->path, path);

        if (below != NULL && is_well_formed(below)) {
            return snprintf(out, KEY_SIZE, "%s%s", d->key, below) < KEY_SIZE;
        }
    }
    return false;
}

bool paths_have_device(const struct sync *s, dev_t device)
{
    for (const struct sync_directory *d = s->directories; d < s->directories + s->n_directories; d++) {
        if (d->st.st_dev == device) {
            return true;
        }
    }
    return false;
}

/* Returns whether an error affects more than this one path, so that skipping the path would not help. */
static bool concerns_machine(struct sync *s, int error, const char *key)
{
    const struct sync_directory *d = paths_directory_of(s, key);
    struct statvfs fs;

    /* A key without a slash is a whole directory of --files. */
    if (d == NULL || strchr(key, '/') == NULL) {
        return true;
    }
    switch (error) {
    case ENOSPC:
    case EDQUOT:
    case EIO:
    case EUCLEAN:
    case EBADMSG:
    case ENOMEM:
    case EMFILE:
    case ENFILE:
        return true;
    case EROFS: /* a mount may be read-only by itself */
        return fstatvfs(d->fd, &fs) != 0 || (fs.f_flag & ST_RDONLY) != 0;
    default:
        return false;
    }
}

bool paths_fail(struct sync *s, const char *action, const char *key)
{
    struct err *e = sync_error(s);
    char path[FULL_PATH_SIZE];
    int error = errno;
    int code = err_sys(e, error, "cannot %s %s", action, paths_full(s, key, path));

    if (e != NULL && !concerns_machine(s, error, key)) {
        e->code = PATH_FAILURE;
    } else if (code == DUST_FULL) {
        err_add(e, ". Free some space");
    } else {
        err_add(e, ". Correct that, or leave it out with --files-exclude");
    }
    return false;
}

/* ---- what is left out ---- */

bool paths_match_any(const char *list, const char *key)
{
    char pattern[PATH_MAX];

    while (list_next(&list, pattern)) {
        if (exclusion_matches(pattern, key)) {
            return true;
        }
    }
    return false;
}

static bool has_part(const char *key, const char *part)
{
    for (const char *slash = strchr(key, '/'); slash != NULL; slash = strchr(slash + 1, '/')) {
        if (path_below(part, slash + 1) != NULL) {
            return true;
        }
    }
    return false;
}

static bool is_at_top(const char *key, const char *name)
{
    return strlen(key) > ROOT_KEY_LENGTH && path_below(name, key + ROOT_KEY_LENGTH + 1) != NULL;
}

/* Returns whether the key is among the files that were set aside. Those are at the top of a directory, or beside the
 * databases (set_aside.h). */
static bool is_set_aside(const struct sync *s, const char *key)
{
    char path[FULL_PATH_SIZE], own[KEY_SIZE];

    if (!has_part(key, SET_ASIDE_NAME)) {
        return false;
    }
    snprintf(path, sizeof path, "%s/" SET_ASIDE_NAME, s->settings->base);
    return is_at_top(key, SET_ASIDE_NAME) || (paths_key_of(s, path, own) && path_below(own, key) != NULL);
}

bool paths_is_excluded(const struct sync *s, const char *key)
{
    const char *own = s->settings->exclusions, *holders = s->stored.exclusions;

    if (is_set_aside(s, key) || has_part(key, FORMER_CONTENT_DIR) || has_part(key, FOLDER_CLAIM) ||
        is_at_top(key, LOST_AND_FOUND)) {
        return true;
    }
    return paths_match_any(own, key) || (strcmp(own, holders) != 0 && paths_match_any(holders, key));
}

static bool is_wanted(const char *patterns, const char *path)
{
    return patterns != NULL && patterns_match_name(patterns, patterns_file_name(path)) &&
           names_is_wanted(patterns, path);
}

const char *database_part_key(const char *database, size_t part, char out[KEY_SIZE])
{
    snprintf(out, KEY_SIZE, "%s%s", database, database_parts[part]);
    return out;
}

bool paths_is_recorded(struct sync *s, const char *key)
{
    return sql_run(&s->manifest, "SELECT NOT is_gone FROM record WHERE path = ?", "k", key);
}

/* A file that was stored before --db matched it stays a file until it is imported (databases.h). */
static bool is_stored_file(struct sync *s, const char *path)
{
    char key[KEY_SIZE];

    return paths_key_of(s, path, key) && paths_is_recorded(s, key);
}

/* Returns whether the path is a database that the member is about to create, or that --db is about to import. A file that matches --db need
 * not be a database, as Thumbs.db is not. If any name would match, even an empty one is not. */
static bool is_expected(void *sync, const char *path, bool may_be_missing)
{
    struct sync *s = sync;
    const struct sync_settings *settings = s->settings;
    bool has_own_name = is_directory_member(path) || is_file_store(path);
    char directory[PATH_SIZE];
    struct stat st;

    if (has_own_name && path_below(names_directory_of(path, directory), settings->base) != NULL) {
        return true;
    }
    if (!is_wanted(settings->patterns, path) || is_stored_file(s, path)) {
        return false;
    }

    /* An empty or missing file has no header to judge by. A pattern that also matches the data directory's name is
     * taken to match any name. */
    if (lstat(path, &st) == 0 ? S_ISREG(st.st_mode) && st.st_size == 0 : may_be_missing) {
        return !patterns_match_name(settings->patterns, patterns_file_name(DATA_DIR(path)));
    }
    return names_is_plain_database(path);
}

/* Decides whether a path is left out of file replication because it is a database, belongs to one, or is dust's own. */
bool paths_is_dusts(struct sync *s, const char *key)
{
    char path[FULL_PATH_SIZE];
    size_t top_length = strlen(paths_full(s, key, path)) - strlen(key + strcspn(key, "/"));
    const struct path_rules rules = {data_scope_member(), top_length, is_expected, s};

    for (unsigned i = 0; i < s->settings->n_local_paths; i++) {
        if (path_below(s->settings->local_paths[i], path) != NULL) {
            return true;
        }
    }

    /* A rename of a database moves the file at the new name aside, and that may be stored before the database is there.
     * It has to stay a file, or the waiting members would never delete their copies. */
    if (fnmatch("*" FILES_SPARE_SUFFIX, key, 0) == 0 && paths_is_recorded(s, key)) {
        return false;
    }
    return path_kind_of(path, &rules) != KIND_FILE;
}

bool paths_has_reserved_name(const struct location *at)
{
    const char *name = patterns_file_name(at->key);

    if (strcmp(name, PARTIAL_NAME) == 0 || strcmp(name, SET_ASIDE_NAME) == 0) {
        return true;
    }
    return !S_ISDIR(at->st.st_mode) && fnmatch("*" DATA_SUFFIX, name, 0) == 0;
}

static enum tree_step find_dusts(void *s, const char *path, enum tree_kind kind)
{
    char key[KEY_SIZE];

    (void)kind;
    return !paths_key_of(s, path, key) || paths_is_dusts(s, key) ? TREE_STOP : TREE_ENTER;
}

bool paths_holds_dusts(struct sync *s, const char *key)
{
    char path[FULL_PATH_SIZE];

    if (paths_is_dusts(s, key) || has_part(key, FOLDER_CLAIM)) {
        return true;
    }
    return tree_walk(paths_full(s, key, path), DEPTH_MAX, find_dusts, s);
}

/* ---- finding files ---- */

static bool means_missing(int error)
{
    return error == ENOENT || error == ENOTDIR || error == ELOOP;
}

bool paths_look(struct sync *s, struct location *at)
{
    if (fstatat(at->parent, at->name, &at->st, AT_SYMLINK_NOFOLLOW) != 0) {
        at->st = (struct stat){.st_mode = 0};
        return errno == ENOENT ? sync_ok(s) : paths_fail(s, "examine", at->key);
    }
    return sync_ok(s);
}

/* Opens the parent directory of a key without following any link, and reads the status of its file. */
bool paths_locate(struct sync *s, const char *key, struct location *out)
{
    const struct sync_directory *d = paths_directory_of(s, key);
    char part[NAME_MAX + 1];
    const char *name;
    int parent;

    if (d == NULL || !sync_ok(s)) {
        return false;
    }
    name = key[ROOT_KEY_LENGTH] != '\0' ? key + ROOT_KEY_LENGTH + 1 : ".";
    parent = openat(d->fd, ".", DIRECTORY_FLAGS);

    /* Open one component at a time, because O_NOFOLLOW applies only to the last one of a path. */
    for (; parent >= 0 && strchr(name, '/') != NULL; name = strchr(name, '/') + 1) {
        int above = parent;

        snprintf(part, sizeof part, "%.*s", (int)strcspn(name, "/"), name);
        parent = openat(above, part, DIRECTORY_FLAGS);
        close(above);
    }
    if (parent < 0) {
        return !means_missing(errno) && paths_fail(s, "reach", key);
    }
    *out = (struct location){.key = key, .name = name, .parent = parent};
    if (!paths_look(s, out)) {
        close(parent);
    }
    return sync_ok(s);
}

/* On another file system inode numbers repeat, and a missing mount would look like a deletion. */
bool paths_may_enter(struct sync *s, const char *key, const struct stat *st)
{
    char path[FULL_PATH_SIZE];
    unsigned depth = 0;

    for (const char *c = key; *c != '\0'; c++) {
        depth += *c == '/';
    }
    if (st->st_dev != paths_directory_of(s, key)->st.st_dev) {
        err_set(sync_error(s), PATH_FAILURE, "%s is on another file system than its directory of --files",
            paths_full(s, key, path));
    } else if (depth >= DEPTH_MAX || strlen(key) + NAME_MAX + 1 >= KEY_SIZE) {
        err_set(sync_error(s), PATH_FAILURE, "%s is too deep below its directory of --files", paths_full(s, key, path));
    }
    return sync_ok(s);
}

/* Opens a directory for listing. Returns NULL after a failure, and without one if the directory has gone. */
static DIR *open_to_list(struct sync *s, const struct location *at)
{
    DIR *stream;

    if (!paths_may_enter(s, at->key, &at->st)) {
        return NULL;
    }
    stream = tree_open_at(at->parent, at->name, O_NOFOLLOW);
    if (stream == NULL && !means_missing(errno)) {
        paths_fail(s, "list", at->key);
    }
    return stream;
}

static const char *next_name(struct sync *s, DIR *stream, const char *key)
{
    const struct dirent *d;

    do {
        errno = 0;
        d = readdir(stream);
    } while (d != NULL && (strcmp(d->d_name, ".") == 0 || strcmp(d->d_name, "..") == 0));
    if (d == NULL && errno != 0) {
        paths_fail(s, "list", key);
    }
    return d != NULL ? d->d_name : NULL;
}

static void walk_child(struct sync *s, struct location *at, location_fn visit, void *ctx)
{
    if (!paths_look(s, at) || !is_replicated_type(at->st.st_mode)) {
        return;
    }
    if (visit(s, at, ctx) && S_ISDIR(at->st.st_mode)) {
        paths_walk(s, at, visit, ctx);
    }
}

/* Lists a directory recursively, and calls `visit` for each file, link and directory that is not excluded. */
void paths_walk(struct sync *s, const struct location *directory, location_fn visit, void *ctx)
{
    DIR *stream = open_to_list(s, directory);
    char key[KEY_SIZE];
    struct location at = {.key = key};

    if (stream == NULL) {
        return;
    }
    at.parent = dirfd(stream);
    while (at.parent >= 0 && sync_keep_alive(s) && (at.name = next_name(s, stream, directory->key)) != NULL) {
        snprintf(key, sizeof key, "%s/%s", directory->key, at.name);
        if (!paths_is_excluded(s, key)) {
            /* One path that cannot be read is noted as skipped, so that it does not end the walk. */
            walk_child(s, &at, visit, ctx);
            skipped_catch(s, key, SKIP_UNREADABLE);
        }
    }
    closedir(stream);
}

void paths_walk_root(struct sync *s, const struct sync_directory *d, location_fn visit, void *ctx)
{
    struct location at = {.key = d->key, .name = ".", .parent = d->fd};

    if (paths_look(s, &at) && visit(s, &at, ctx)) {
        paths_walk(s, &at, visit, ctx);
    }
}

bool paths_visit_mounts(struct sync *s, void (*visit)(struct sync *s, const char *key, void *ctx), void *ctx)
{
    FILE *list = setmntent(MOUNTS, "re");
    char text[FULL_PATH_SIZE], key[KEY_SIZE];
    struct mntent mount;

    if (list == NULL) {
        return false;
    }
    while (getmntent_r(list, &mount, text, sizeof text) != NULL) {
        if (paths_key_of(s, mount.mnt_dir, key) && !paths_is_excluded(s, key)) {
            visit(s, key, ctx);
        }
    }
    endmntent(list);
    return true;
}
