/* A new cluster begins with one database, and the others can only be added afterwards. Until they all are, they are
 * listed in a directory beside the first one (RESTORED_SUFFIX), which also holds those that are not in place yet.
 *
 *   downloading ──all are complete──▶ waiting ──the first is in place, and a member──▶ importing ──▶ done
 *
 * Invariants
 *   - The directory is complete and on disk before the first database is in place.
 *   - While it exists, the member admits no other (raft/membership/admit.c) and creates no database
 *     (ext/member/added_registry.c), and the command starts neither the archiver nor the program. So nobody takes a missing database for a new one.
 *   - No file is replaced, and no link below the root is followed.
 *
 * Failure cases
 *   - The process ends before the first database is in place: the next start deletes the directory, and restores again.
 *   - It ends later: the next `dust serve` or `dust run` imports the rest.
 *   - A file is in the way: the start fails, and says which file to move.
 *
 * The list is the file `names`. Its first line says how many directories the root is above that of the first database,
 * and each other line has the name of a file in the directory, a space, and the name of its database. If the databases
 * were found in place (recovered.c), the directory has no files but the list and an empty one named `found`. */
#include "tools/dust/restore/restored.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ext/util/folder.h"
#include "raft/identity/label.h"
#include "raft/identity/root.h"
#include "tools/dust/cli/archive_library.h"
#include "tools/dust/cli/destination.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/file_uri.h"
#include "tools/dust/common/importable.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/text.h"
#include "tools/dust/restore/placed_files.h"
#include "tools/dust/restore/saved_owners.h"
#include "tools/dust/run/files/export.h"
#include "vfs/paths/pack_files.h"
#include "vfs/paths/partial.h"
#include "vfs/paths/placeholder.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/fd.h"

#define SIZE RESTORED_PATH_SIZE
#define IMPORT_BUSY_MS 30000

static pthread_mutex_t naming = PTHREAD_MUTEX_INITIALIZER;
static int waiting_fd = -1; /* locks the directory while this process uses it */

/* ---- files ---- */

static char *join(const char *dir, const char *name, char out[SIZE])
{
    snprintf(out, SIZE, "%.4095s/%s", dir, name);
    return out;
}

static char *file_of(const char *work, uint64_t id, char out[SIZE])
{
    snprintf(out, SIZE, "%.4200s/%" PRIu64, work, id);
    return out;
}

static char *waiting_of(const char *path, char out[SIZE])
{
    snprintf(out, SIZE, "%.4200s" RESTORED_SUFFIX, path);
    return out;
}

static char *work_of(const char *path, char out[SIZE])
{
    snprintf(out, SIZE, "%.4200s" RESTORED_SUFFIX ".partial", path);
    return out;
}

void restored_discard(const char *work)
{
    partial_delete_tree(work);
}

void restored_abandon(const char *work)
{
    /* The mutex stays locked, so that the main thread cannot give the rest its name. */
    pthread_mutex_lock(&naming);
    placed_files_take_back(work);
    restored_discard(work);
}

void restored_take_back(const char *path)
{
    char work[SIZE];

    placed_files_take_back(work_of(path, work));
}

void restored_choose_work(const char *path, char work[SIZE])
{
    restored_discard(work_of(path, work));
}

/* Goes through the directories between the root and the file, and creates the missing ones if it is asked to. */
static int check_parents(const char *root, const char *name, bool creates, struct err *e)
{
    char path[SIZE], *slash = join(root, name, path) + strlen(root);
    struct stat st;
    int rv = DUST_OK;

    while (rv == DUST_OK && (slash = strchr(slash + 1, '/')) != NULL) {
        *slash = '\0';
        if (lstat(path, &st) == 0) {
            rv = S_ISDIR(st.st_mode)
                     ? DUST_OK
                     : err_set(e, DUST_EXISTS, "cannot restore %s: %s is a link or a file. Move it away", name, path);
        } else if (creates) {
            rv = mkdir(path, 0777) == 0 ? folder_flush_parent(path, e) : err_sys(e, errno, "cannot create %s", path);
        }
        *slash = '/';
    }
    return rv;
}

static int check_is_free(const char *root, const char *name, struct err *e)
{
    char path[SIZE];
    struct stat st;
    int rv = check_parents(root, name, false, e);

    if (rv == DUST_OK && lstat(join(root, name, path), &st) == 0) {
        return err_set(e, DUST_EXISTS, "%s already exists and will not be overwritten. Move it away", path);
    }
    return rv == DUST_OK ? folder_check_new(path, e) : rv;
}

/* Some file systems have no rename that replaces nothing. */
int restored_move(const char *from, const char *to, struct err *e)
{
    if (renameat2(AT_FDCWD, from, AT_FDCWD, to, RENAME_NOREPLACE) != 0 &&
        (errno == EEXIST || link(from, to) != 0 || unlink(from) != 0)) {
        return err_sys(e, errno, "cannot create %s", to);
    }
    return folder_flush_parent(to, e);
}

/* Moves a file to its name below the root, and creates the directories between them. It replaces nothing. */
static int put_in_place(const char *from, const char *root, const char *name, struct err *e)
{
    char path[SIZE];
    int rv = check_is_free(root, name, e);

    /* A store has all of the program's files, whatever their modes, so it is private. */
    if (is_file_store(name)) {
        (void)chmod(from, S_IRUSR | S_IWUSR);
    }
    if (rv == DUST_OK) {
        rv = check_parents(root, name, true, e);
    }
    return rv == DUST_OK ? restored_move(from, join(root, name, path), e) : rv;
}

/* Writes into the database's header which cluster it comes from (vfs/format/lineage.h). */
static int record_origin(const char *path, const struct vid *cluster, const char *part_name, struct err *e)
{
    uint8_t origin[ORIGIN_SIZE];
    int fd = open(path, O_WRONLY | O_CLOEXEC), rv = DUST_OK;

    origin_encode(origin, cluster, part_name);
    if (fd < 0 || pwrite(fd, origin, sizeof origin, ORIGIN_OFFSET) != sizeof origin || fsync(fd) != 0) {
        rv = err_sys(e, errno, "cannot write %s", path);
    }
    fd_close(fd);
    return rv;
}

/* ---- the list ---- */

static unsigned levels_of(const char *name)
{
    unsigned levels = 0;

    for (; *name != '\0'; name++) {
        levels += *name == '/';
    }
    return levels;
}

/* The root of the member whose first database is at `path`. */
static char *root_above(const char *path, unsigned levels, char out[SIZE])
{
    char *slash;

    snprintf(out, SIZE, "%s", path);
    for (unsigned i = 0; i <= levels && (slash = strrchr(out, '/')) != NULL; i++) {
        *slash = '\0';
    }
    return out;
}

static bool is_added(const struct restored_file *file, const struct restored_file *first)
{
    return file != first && strcmp(file->name, DIRECTORY_MEMBER) != 0;
}

/* Writes the file `names` into `dir`, durably, with every database that has to be added after `first`. */
static int write_list(
    const struct restored *r, const struct restored_file *first, unsigned levels, const char *dir, struct err *e)
{
    char path[SIZE];
    FILE *list = fopen(join(dir, "names", path), "wxe");
    bool is_written;

    if (list == NULL) {
        return err_sys(e, errno, "cannot create %s", path);
    }
    fprintf(list, "%u\n", levels);
    for (const struct restored_file *f = r->files; f < r->files + r->n; f++) {
        if (is_added(f, first)) {
            fprintf(list, "%" PRIu64 " %s\n", f->id, f->name);
        }
    }
    is_written = fflush(list) == 0 && !ferror(list) && fsync(fileno(list)) == 0;
    return fclose(list) == 0 && is_written ? folder_flush_parent(path, e) : err_sys(e, errno, "cannot write %s", path);
}

/* Returns false if there is no such directory, or another process uses it and `flags` has LOCK_NB. */
static bool lock_directory(const char *dir, int flags)
{
    if (waiting_fd < 0) {
        waiting_fd = open(dir, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    }
    return waiting_fd >= 0 && (flock(waiting_fd, LOCK_EX | flags) == 0 || errno != EWOULDBLOCK);
}

static void unlock_directory(void)
{
    fd_release(&waiting_fd);
}

/* Deletes the directory of waiting databases. It loses its name at once, so that no part of it is ever taken for the
 * whole. */
static int remove_waiting(const char *path, struct err *e)
{
    char waiting[SIZE], work[SIZE];

    restored_choose_work(path, work);
    if (rename(waiting_of(path, waiting), work) != 0) {
        return err_sys(e, errno, "cannot delete %s", waiting);
    }
    restored_discard(work);
    return folder_flush_parent(path, e);
}

/* ---- dust restore ---- */

int restored_adapt_owners(const struct restored *r, const char *work, struct err *e)
{
    char store[SIZE], dir[SIZE];
    int rv = DUST_OK;

    for (const struct restored_file *f = r->files; rv == DUST_OK && f < r->files + r->n; f++) {
        if (is_file_index(f->name)) {
            rv = export_adapt_owners(file_of(work, f->id, store), root_above(work, 0, dir), e);
        }
    }
    return rv;
}

int restored_to_file(const struct restored *r, const char *work, const char *path, struct err *e)
{
    char from[SIZE];
    int rv = restored_move(file_of(work, r->files[0].id, from), path, e);

    if (rv == DUST_OK) {
        saved_owners_give_one(path);
    }
    return rv;
}

int restored_to_companion(const struct restored *r, const char *work, const char *dir, struct err *e)
{
    char from[SIZE];
    int rv = record_origin(file_of(work, r->files[0].id, from), &r->cluster, NULL, e);

    for (size_t i = 1; rv == DUST_OK && i < r->n; i++) {
        rv = put_in_place(file_of(work, r->files[i].id, from), dir, patterns_file_name(r->files[i].name), e);
    }
    saved_owners_give_one(dir);
    for (size_t i = 1; rv == DUST_OK && i < r->n; i++) {
        saved_owners_give_one(join(dir, patterns_file_name(r->files[i].name), from));
    }
    return rv;
}

/* Gives the restored databases, their directories and the list to their owner. The owner may be the one who starts the
 * member, and could not take them then. */
static void give_directory(const struct restored *r, const char *dir, bool is_new)
{
    char real[REAL_PATH_SIZE], first[SIZE], waiting[SIZE], names[SIZE];
    const char *root = destination_real_path(dir, real);
    struct saved_owners owners;

    saved_owners_init(&owners, join(root, r->files[0].name, first));
    if (is_new) {
        saved_owners_give(&owners, root);
    }
    for (size_t i = 0; i < r->n; i++) {
        saved_owners_give_below(&owners, root, r->files[i].name, is_new);
    }
    saved_owners_give(&owners, waiting_of(first, waiting));
    saved_owners_give(&owners, join(waiting, "names", names));
}

/* Moves all databases from the work directory to their names below `dir`. With `for_member`, it lists them for
 * restored_import(). */
static int fill_directory(
    const struct restored *r, const char *work, const char *dir, bool is_new, bool for_member, struct err *e)
{
    char from[SIZE], first[SIZE], waiting[SIZE];
    bool has_origin = !vid_none(&r->cluster);
    int rv = DUST_OK;

    /* Check all names before anything moves, so that a file in the way leaves no partial restore. */
    for (size_t i = 0; rv == DUST_OK && i < r->n; i++) {
        rv = check_is_free(dir, r->files[i].name, e);
    }
    for (const struct restored_file *f = r->files; rv == DUST_OK && has_origin && f < r->files + r->n; f++) {
        rv = record_origin(file_of(work, f->id, from), &r->cluster, r->n > 1 ? f->name : NULL, e);
    }
    if (rv == DUST_OK && !is_new) {
        rv = placed_files_note(r, work, e);
    }
    for (size_t i = r->n; rv == DUST_OK && i-- > 1;) {
        rv = put_in_place(file_of(work, r->files[i].id, from), dir, r->files[i].name, e);
    }
    if (rv == DUST_OK && for_member) {
        waiting_of(join(dir, r->files[0].name, first), waiting);
        rv = check_parents(dir, r->files[0].name, true, e);
        if (rv == DUST_OK) {
            rv = write_list(r, r->files, levels_of(r->files[0].name), work, e);
        }
        if (rv == DUST_OK && mkdir(waiting, 0700) != 0) {
            rv = err_sys(e, errno, "cannot create %s", waiting);
        }
        if (rv == DUST_OK) {
            rv = restored_move(join(work, "names", from), join(waiting, "names", first), e);
        }
    }

    /* The first database comes last, so that no member can begin before the others and the list are there. */
    return rv == DUST_OK ? put_in_place(file_of(work, r->files[0].id, from), dir, r->files[0].name, e) : rv;
}

/* Writes out the files of the restored stores. It goes by the list, because the directory may have had other stores
 * before. Returns an exit code. */
static int export_stores(const struct restored *r, const char *dir)
{
    char store[SIZE], real[REAL_PATH_SIZE];
    const char *top = destination_real_path(dir, real);
    int rv = EXIT_OK;

    for (size_t i = 0; rv == EXIT_OK && i < r->n; i++) {
        if (is_file_index(r->files[i].name)) {
            rv = export_files(join(top, r->files[i].name, store), top, restored_is_database);
        }
    }
    return rv;
}

/* It could only replace an empty directory. */
static int name_directory(const char *tree, const char *dir, struct err *e)
{
    int rv;

    pthread_mutex_lock(&naming);
    rv = rename(tree, dir) == 0 ? DUST_OK : err_sys(e, errno, "cannot create %s", dir);
    pthread_mutex_unlock(&naming);
    return rv;
}

/* An existing directory cannot appear at once, so what is put into it is taken back unless all is done. */
static int fill_existing(
    const struct restored *r, const char *work, const char *dir, bool for_member, int *files_status, struct err *e)
{
    int rv;

    pthread_mutex_lock(&naming);
    rv = fill_directory(r, work, dir, false, for_member, e);
    pthread_mutex_unlock(&naming);
    if (rv == DUST_OK) {
        give_directory(r, dir, false);
        *files_status = export_stores(r, dir);
    }
    pthread_mutex_lock(&naming);
    if (rv == DUST_OK) {
        rv = placed_files_keep(work, e);
    } else {
        placed_files_take_back(work);
    }
    pthread_mutex_unlock(&naming);
    return rv;
}

/* Moves the restored databases from the work directory to their names below `dir`. */
int restored_to_directory(
    const struct restored *r, const char *work, const char *dir, bool for_member, int *files_status, struct err *e)
{
    char tree[SIZE];
    int rv;

    if (access(dir, F_OK) == 0) {
        return fill_existing(r, work, dir, for_member, files_status, e);
    }

    /* A new directory is filled under another name, so that it appears whole or not at all. */
    rv = mkdir(join(work, "root", tree), 0700) == 0 ? DUST_OK : err_sys(e, errno, "cannot create %s", tree);
    if (rv == DUST_OK) {
        rv = fill_directory(r, work, tree, true, for_member, e);
    }
    if (rv == DUST_OK) {
        text_show_as(RESTORED_SUFFIX ".partial/root", "");
        *files_status = export_stores(r, tree);
        rv = name_directory(tree, dir, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    give_directory(r, dir, true);
    return folder_flush_parent(dir, e);
}

/* ---- --restore-if-empty ---- */

static bool has_name(const char *path, const char *name)
{
    size_t len = strlen(path), n = strlen(name);

    return len > n && path[len - n - 1] == '/' && strcmp(path + len - n, name) == 0;
}

/* The database that belongs at `path`, or NULL for an empty one. A program may begin with another file than it did in
 * the lost cluster, and members may call their first database differently. */
static const struct restored_file *choose_first(const struct restored *r, const char *path)
{
    const struct restored_file *found = NULL;

    if (has_name(path, r->files[0].name)) {
        return r->files;
    }

    /* Take the database with the longest name that the path ends with. */
    for (const struct restored_file *f = r->files; f < r->files + r->n; f++) {
        found = has_name(path, f->name) && (found == NULL || strlen(f->name) > strlen(found->name)) ? f : found;
    }
    if (found != NULL || has_name(path, DIRECTORY_MEMBER) || strcmp(r->files[0].name, DIRECTORY_MEMBER) == 0) {
        return found;
    }
    return r->files;
}

static int create_empty(const char *path, struct err *e)
{
    sqlite3 *db = NULL;
    int rv = DUST_OK;

    if (sqlite3_open_v2(path, &db, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE, "unix") != SQLITE_OK ||
        sqlite3_exec(db, "PRAGMA user_version = 0", NULL, NULL, NULL) != SQLITE_OK) {
        rv = err_set(e, DUST_IO, "cannot create %s: %s", path, sqlite3_errmsg(db));
    }
    sqlite3_close(db);
    return rv;
}

/* Hands the first restored database to a new member, and leaves the others in a directory beside it to be imported. */
int restored_to_member(const struct restored *r, const char *work, const char *path, const char *to, struct err *e)
{
    const struct restored_file *first = choose_first(r, path);
    unsigned levels = first != NULL ? levels_of(first->name) : 0;
    char root[SIZE], file[SIZE], waiting[SIZE];
    int rv = DUST_OK;

    if (levels != 0 && !has_name(path, first->name)) {
        return err_set(e, DUST_REFUSED,
            "the archive's first database is %s, so it is not clear where the others belong beside %s. Start the "
            "member with a path that ends with that name",
            first->name, path);
    }

    /* Check that the places of the other databases are free before anything is moved. */
    root_above(path, levels, root);
    for (const struct restored_file *f = r->files; rv == DUST_OK && f < r->files + r->n; f++) {
        rv = is_added(f, first) ? check_is_free(root, f->name, e) : DUST_OK;
    }

    if (rv == DUST_OK) {
        rv = restored_adapt_owners(r, work, e);
    }

    /* If none of the restored databases belongs at `path`, the member begins with an empty one. */
    file_of(work, first != NULL ? first->id : UINT64_MAX, file);
    if (rv == DUST_OK && first == NULL) {
        rv = create_empty(file, e);
    }
    if (rv == DUST_OK) {
        rv = record_origin(file, &r->cluster, NULL, e);
    }
    if (rv == DUST_OK) {
        rv = write_list(r, first, levels, work, e);
    }
    if (rv == DUST_OK) {
        rv = restored_move(file, to, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }

    /* Lock the directory before it gets its name, so that no other process deletes it as stale. */
    unlock_directory();
    lock_directory(work, 0);
    restored_discard(waiting_of(path, waiting));
    return rename(work, waiting) == 0 ? folder_flush_parent(path, e) : err_sys(e, errno, "cannot create %s", waiting);
}

bool restored_read_origin(const char *path, uint8_t bytes[ORIGIN_SIZE])
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    struct vid origin;

    memset(bytes, 0, ORIGIN_SIZE);
    if (fd >= 0) {
        (void)!pread(fd, bytes, ORIGIN_SIZE, ORIGIN_OFFSET);
        close(fd);
    }
    origin = origin_decode(bytes);
    return !vid_none(&origin);
}

bool restored_is_database(const char *path)
{
    uint8_t origin[ORIGIN_SIZE];

    return is_member(path) || (is_importable(path) && restored_read_origin(path, origin));
}

/* Deletes the databases of a restore that was interrupted before its first database was in place. */
void restored_drop_if_stale(const char *path)
{
    uint8_t origin[ORIGIN_SIZE];
    char waiting[SIZE];

    /* If the lock cannot be had, there is no such directory, or another process is still working on it. */
    if (!lock_directory(waiting_of(path, waiting), LOCK_NB)) {
        unlock_directory();
        return;
    }

    /* The first database was put in place if it has an origin, was found there, or has become a member. */
    if (!restored_read_origin(path, origin) && !(restored_were_found(path) && access(path, F_OK) == 0) &&
        !(is_member(path) && placeholder_stat(path, &(struct stat){0}) == 0)) {
        remove_waiting(path, NULL);
    }
    unlock_directory();
}

/* ---- databases that are in place already ---- */

bool restored_were_found(const char *path)
{
    char waiting[SIZE], sign[SIZE];

    return access(join(waiting_of(path, waiting), "found", sign), F_OK) == 0;
}

int restored_forget_found(const char *path, struct err *e)
{
    return restored_were_found(path) ? remove_waiting(path, e) : DUST_OK;
}

/* Creates an empty first database for a directory member, with the origin of the others. Under root it gets the owner
 * of its directory, as a file that `dust run` creates does. */
static int create_first(const struct restored *r, const char *work, const char *path, struct err *e)
{
    char file[SIZE], dir[SIZE];
    struct stat parent;
    int rv = create_empty(file_of(work, UINT64_MAX, file), e);

    if (rv != DUST_OK) {
        return rv;
    }
    if (geteuid() == 0 && stat(root_above(path, 0, dir), &parent) == 0) {
        (void)!lchown(file, parent.st_uid, parent.st_gid);
    }
    rv = record_origin(file, &r->cluster, DIRECTORY_MEMBER, e);
    return rv == DUST_OK ? restored_move(file, path, e) : rv;
}

int restored_begin_from(const char *path, const struct vid *cluster, struct err *e)
{
    int rv = create_empty(path, e);

    return rv == DUST_OK ? record_origin(path, cluster, NULL, e) : rv;
}

static int fill_found(const struct restored *r, const char *work, const char *path, unsigned levels, struct err *e)
{
    char sign[SIZE];
    int fd = open(join(work, "found", sign), O_WRONLY | O_CREAT | O_CLOEXEC, 0600), rv;

    if (fd < 0) {
        return err_sys(e, errno, "cannot create %s", sign);
    }
    close(fd);
    rv = write_list(r, NULL, levels, work, e);
    return rv == DUST_OK && access(path, F_OK) != 0 ? create_first(r, work, path, e) : rv;
}

int restored_list_found(const struct restored *r, const char *path, const char *name, struct err *e)
{
    char work[SIZE], waiting[SIZE];
    int rv;

    restored_choose_work(path, work);
    if (mkdir(work, 0700) != 0) {
        return err_sys(e, errno, "cannot create %s", work);
    }
    rv = fill_found(r, work, path, levels_of(name), e);
    if (rv == DUST_OK && rename(work, waiting_of(path, waiting)) != 0) {
        rv = err_sys(e, errno, "cannot create %s", waiting);
    }
    restored_discard(work);
    return rv == DUST_OK ? folder_flush_parent(path, e) : rv;
}

/* ---- importing ---- */

/* Adds the database at `path` to the member whose first database is `first`, by opening and reading it. */
static int import_file(const char *path, const char *first, struct err *e)
{
    char *uri = file_uri_in_member(path, first, "");
    sqlite3 *db = NULL;
    int rv = DUST_OK;

    if (uri == NULL) {
        return out_of_memory(e);
    }
    if (sqlite3_open_v2(uri, &db, SQLITE_OPEN_READWRITE | SQLITE_OPEN_URI, "dust") != SQLITE_OK ||
        sqlite3_busy_timeout(db, IMPORT_BUSY_MS) != SQLITE_OK ||
        sqlite3_exec(db, "PRAGMA user_version", NULL, NULL, NULL) != SQLITE_OK) {
        rv = err_set(e, DUST_IO, "cannot add %s to the member: %s", path, sqlite3_errmsg(db));
    } else if (!label_exists(path)) {
        /* The open has succeeded without making the file an added database. */
        rv = err_set(e, DUST_REFUSED, "%s belongs to another member. Move it away", path);
    }
    sqlite3_close(db);
    sqlite3_free(uri);
    return rv;
}

/* Reads a line of the list. The name points into it. */
static bool read_line(FILE *list, char line[SIZE], uint64_t *id, const char **name)
{
    char *end;

    if (fgets(line, SIZE, list) == NULL) {
        return false;
    }
    line[strcspn(line, "\n")] = '\0';
    *id = strtoull(line, &end, 10);
    *name = *end == ' ' ? end + 1 : end;
    return true;
}

enum pass { PASS_PLACE, PASS_GIVE, PASS_IMPORT };

/* Makes one pass over the list: it puts the files in place, gives them their owners, or imports them. All files are put
 * in place first, because that is quick, and a program that finds a file does not create one. */
static int run_pass(FILE *list, const char *first, enum pass pass, struct err *e)
{
    char line[SIZE], root[SIZE], waiting[SIZE], path[SIZE];
    struct saved_owners owners;
    const char *name;
    uint64_t number = 0;
    int rv;

    if (fseek(list, 0, SEEK_SET) != 0) {
        return err_sys(e, errno, "cannot read %s/names", waiting_of(first, waiting));
    }
    if (!read_line(list, line, &number, &name) || number >= DATABASE_DEPTH_MAX) {
        return err_set(e, DUST_CORRUPT, "%s/names is corrupt. Delete the member, and restore it again",
            waiting_of(first, waiting));
    }
    root_above(first, (unsigned)number, root);
    if (pass == PASS_GIVE) {
        saved_owners_init(&owners, first);
    }

    /* The names start at the root, which may be above the first database's directory. */
    rv = root_raise(first, root, e);
    while (rv == DUST_OK && read_line(list, line, &number, &name)) {
        rv = database_name_check(name, strlen(name), e);
        if (rv == DUST_OK && pass == PASS_IMPORT && is_file_index(name) && !is_member(join(root, name, path))) {
            rv = export_reset_store(path, e);
        }
        if (rv == DUST_OK && pass == PASS_IMPORT) {
            rv = import_file(join(root, name, path), first, e);
        } else if (rv == DUST_OK && pass == PASS_GIVE) {
            saved_owners_give_below(&owners, root, name, false);
        } else if (rv == DUST_OK && access(file_of(waiting_of(first, waiting), number, path), F_OK) == 0) {
            /* A file that is no longer in the waiting directory is in place already. */
            rv = put_in_place(path, root, name, e);
        }
    }
    return rv == DUST_OK && ferror(list) ? err_sys(e, errno, "cannot read %s/names", waiting_of(first, waiting)) : rv;
}

/* Finishes a restore: puts the waiting databases in place, imports them into the member, and removes their list. */
int restored_import(const char *path, say_fn say, struct err *e)
{
    char waiting[SIZE], names[SIZE];
    FILE *list;
    int rv;

    /* Look again once the lock is held, because its former holder may have finished the import. */
    if (!lock_directory(waiting_of(path, waiting), 0) || access(waiting, F_OK) != 0) {
        unlock_directory();
        return DUST_OK;
    }
    list = fopen(join(waiting, "names", names), "re");
    if (list == NULL) {
        rv = err_sys(e, errno, "cannot read %s", names);
        unlock_directory();
        return rv;
    }
    say("adding the restored databases to the member");
    rv = run_pass(list, path, PASS_PLACE, e);
    /* Those that were found may come from a backup or a recovery, and be root's by right. */
    if (rv == DUST_OK && (!restored_were_found(path) || saved_owners_are_missing(path))) {
        rv = run_pass(list, path, PASS_GIVE, e);
        saved_owners_give_one(path); /* last, so that an interrupted start does this again */
    }
    if (rv == DUST_OK) {
        rv = run_pass(list, path, PASS_IMPORT, e);
    }
    fclose(list);
    if (rv == DUST_OK) {
        rv = remove_waiting(path, e);
    }
    unlock_directory();
    return rv;
}

bool restored_complete(const char *path, say_fn say)
{
    char line[ERR_TEXT_MAX + 64];
    struct err e;

    if (restored_import(path, say, &e) == DUST_OK) {
        return true;
    }
    snprintf(line, sizeof line, "error: stopping, because the restore is not complete: %s", e.text);
    say(line);
    return false;
}

int restore_add_databases(const char *first)
{
    struct err e;

    return restored_import(first, archive_say, &e) == DUST_OK
               ? EXIT_OK
               : complain(EXIT_FAILED, "%s. `dust serve %s` adds the rest of the databases", e.text, first);
}
