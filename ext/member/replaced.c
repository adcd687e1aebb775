/* Programs delete, rename and overwrite closed database files, and know nothing of the data directory. A single-member
 * cluster then starts over on the file that is there, with its old directory set aside. A larger cluster is never
 * changed this way, because the other members did not see it happen: its member waits for `dust refetch`.
 *
 * Invariants
 *   - Nothing is set aside while any process has a connection to the member (vfs/db/users.h).
 *   - The data directory that was last set aside is kept, as PATH-dust.old.
 *
 * Failure cases
 *   - Two processes open the replaced file at once. flock() on the data directory orders them, and the second finds
 *     that it has moved.
 *   - Another process still runs the old member, without connections. It notices within a second that its directory has
 *     moved, and goes offline (raft/health/moved_files.c). Its own next open releases that member.
 *   - The new cluster cannot be started: the directory is put back.
 *   - The process dies between the two steps: the file is a plain database, and the log says what was set aside. */
#include "ext/member/replaced.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <sqlite3ext.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ext/util/folder.h"
#include "ext/util/sqlite_api.h"
#include "raft/identity/root.h"
#include "vfs/disk/unmark.h"
#include "vfs/ipc/attachment.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/database_parts.h"
#include "vfs/paths/ownership.h"
#include "vfs/paths/placeholder.h"
#include "vfs/util/fd.h"

#define NAME_SIZE (PATH_SIZE + 32)
#define WALK_FDS_MAX 4 /* that nftw may keep open */

/* ---- noticing ---- */

/* In the host process: is the file at the member's path no longer its database? */
static bool replaced_under_host(struct database *db)
{
    bool is_replaced;

    if (database_in_place(db, NULL) != DUST_OK) {
        return true;
    }
    /* A checkpoint or a snapshot transfer that is running, or has failed, makes the header meaningless. So a file that
     * looks replaced is judged under the mutex. No other open waits for a checkpoint or for the scrub. */
    if (pthread_mutex_trylock(&db->fold_mutex) != 0) {
        if (users_of_member(db->path) || !replaced_file_is_found(db)) {
            return false;
        }
        pthread_mutex_lock(&db->fold_mutex);
    }
    is_replaced = !db->held && !db->half_folded && replaced_file_is_found(db);
    pthread_mutex_unlock(&db->fold_mutex);
    return is_replaced;
}

/* In a client process: is the file at the member's path no longer its database? The versions can be compared only if no
 * pages are being fetched, which is so in a single-member cluster. */
static bool replaced_under_client(struct database *db)
{
    struct file_facts file;
    struct member self;

    return replaced_file_has_other_version(db, &file) &&
           (file.kind != FILE_MARKED || (member_load(db->dir, &self, NULL) == DUST_OK && member_is_alone(&self)));
}

/* Decides whether the member's file was deleted or replaced while no process has a connection to it. */
bool replaced_since_close(struct hosted *h)
{
    struct database *db = h->db;

    if (atomic_load(&db->left)) {
        return false; /* a dust_leave() that failed half way has to be run again */
    }
    if (placeholder_exists(db->path)) { /* what is at the path does not count */
        return attachment_is_host(db) && database_in_place(db, NULL) != DUST_OK && !users_of_member(db->path);
    }
    if (attachment_is_host(db)) {
        return replaced_under_host(db) && !users_of_member(db->path);
    }

    /* Connections are looked for twice, because one may open while the header is being read. */
    return !users_of_member(db->path) && replaced_under_client(db) && !users_of_member(db->path);
}

static bool is_single_member(const char *path)
{
    struct member self;

    return member_load(DATA_DIR(path), &self, NULL) == DUST_OK && member_is_alone(&self);
}

/* Words the error for a member whose file is not its database, with the remedy that fits the case. */
int replaced_error(const char *path, const char *reason, struct err *e)
{
    if (root_is_fixed(path) && is_single_member(path)) {
        return err_set(e, DUST_REPLACED,
            "%s is not this member's first database (%s), and the member has others, so it does not start over. Put "
            "the file back. Or save the others with `dust recover`, and delete the directories that end in -dust",
            path, reason);
    }
    if (access(path, F_OK) != 0 && errno == ENOENT) {
        return err_set(e, DUST_REPLACED,
            "the database %s is missing. Run `dust refetch %s` to get the cluster's data back", path, path);
    }
    return err_set(e, DUST_REPLACED,
        "%s is not this member's database (%s). Run `dust refetch %s` to get the cluster's data back. Or, to keep this "
        "file as a plain database (it was restored, or dust_leave() was interrupted), delete %s-dust or move it aside",
        path, reason, path, path);
}

/* ---- a single-member cluster starts over ---- */

static int remove_entry(const char *name, const struct stat *st, int type, struct FTW *at)
{
    (void)st;
    (void)type;
    (void)at;
    return remove(name);
}

/* Renames the data directory to PATH-dust.old, in place of an earlier one, if it is that of an unused single-member
 * cluster. The caller has locked the directory. */
static int move_directory(const char *dir, int dir_fd, struct predecessor *old, struct err *e)
{
    struct file_place locked;

    /* Another process may have renamed the directory while this one waited for the lock. */
    place_note_fd(&locked, dir_fd);
    if (place_lost(&locked, dir)) {
        return err_set(e, DUST_AGAIN, "another process has just set %s aside; try again", dir);
    }
    if (member_load(dir, &old->self, NULL) != DUST_OK || !member_is_alone(&old->self)) {
        return DUST_REPLACED;
    }
    if (users_of_directory(dir_fd)) {
        return err_set(e, DUST_MOVED,
            "the database of the member in %s was removed, renamed or replaced while it is open. Put it back, or close "
            "all connections to it first",
            dir);
    }
    if ((nftw(old->dir, remove_entry, WALK_FDS_MAX, FTW_DEPTH | FTW_PHYS | FTW_MOUNT) != 0 && errno != ENOENT) ||
        rename(dir, old->dir) != 0) {
        return err_sys(e, errno,
            "the database was deleted or replaced, but its state directory cannot be renamed to %s", old->dir);
    }
    return folder_flush_parent(dir, e);
}

/* Moves a single-member cluster's data directory out of the way, so that a new cluster can start on the file that is
 * there. */
int replaced_set_aside(struct sqlite_lib *lib, const char *path, struct predecessor *old, struct err *e)
{
    const char *dir = DATA_DIR(path);
    int fd, rv;

    snprintf(old->dir, sizeof old->dir, "%s.old", dir);
    fd = fd_high(open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    if (fd < 0) {
        return errno == ENOENT ? DUST_AGAIN : DUST_REPLACED;
    }

    /* Two processes may open the replaced file at once. The lock lets only one of them move the directory. */
    while (flock(fd, LOCK_EX) != 0 && errno == EINTR) {
    }
    rv = move_directory(dir, fd, old, e);
    flock(fd, LOCK_UN); /* a child that was forked meanwhile has the descriptor too */
    close(fd);
    if (rv != DUST_OK) {
        return rv;
    }
    assert(member_is_alone(&old->self));
    sqlite_api_logf(
        lib, SQLITE_NOTICE, "%s was deleted or replaced; its old state directory is now %s", path, old->dir);

    /* The new cluster inherits the old one's key, if it had one. */
    if (!keys_find(old->dir, old->keyfile)) {
        old->keyfile[0] = '\0';
    }

    /* The file may be a copy of a member's database, and only a plain one can start a cluster. */
    rv = unmark_inspect(lib->base, path).kind == FILE_MARKED ? unmark_copy(lib->base, path, e) : DUST_OK;
    if (rv != DUST_OK) {
        replaced_put_back(path, old);
    }
    return rv;
}

bool replaced_has_predecessor(const char *path)
{
    char old[NAME_SIZE];

    snprintf(old, sizeof old, "%s" DATA_SUFFIX ".old", path);
    return access(old, F_OK) == 0;
}

void replaced_put_back(const char *path, const struct predecessor *old)
{
    (void)path_move_to_free_name(old->dir, DATA_DIR(path));
}

/* ---- a member of a larger cluster fetches its pages again ---- */

/* Renames PATH-replaced and its companions to `path` followed by `ending`. */
static int move_replaced(const char *path, const char *ending, struct err *e)
{
    char from[NAME_SIZE], to[NAME_SIZE];

    snprintf(from, sizeof from, "%s-replaced", path);
    snprintf(to, sizeof to, "%s%s", path, ending);
    if (!database_parts_move(from, to, sizeof from, PARTS_REPLACING)) {
        return err_sys(e, errno, "cannot rename %s to %s", from, to);
    }
    return folder_flush_parent(path, e);
}

/* Renames an existing PATH-replaced to PATH.N-replaced, with the first number that is free. */
static int keep_earlier(const char *path, struct err *e)
{
    char ending[24], name[NAME_SIZE];
    unsigned number = 0;

    do {
        snprintf(ending, sizeof ending, ".%u-replaced", ++number);
        snprintf(name, sizeof name, "%s%s", path, ending);
    } while (access(name, F_OK) == 0);
    return move_replaced(path, ending, e);
}

void replaced_undo_room(const char *path)
{
    char journal[NAME_SIZE];
    struct stat st;

    snprintf(journal, sizeof journal, "%s-journal", path);
    if (stat(path, &st) == 0 ? st.st_size == 0 : errno == ENOENT) {
        unlink(journal); /* it would empty the file that comes back */
        (void)move_replaced(path, "", NULL);
    }
}

/* Renames the file at the member's path to PATH-replaced, and creates an empty one to fetch the cluster's pages
 * into. */
int replaced_make_room(const char *path, struct err *e)
{
    char from[NAME_SIZE], to[NAME_SIZE];
    struct stat st;
    bool exists = stat(path, &st) == 0;
    int fd;

    if (exists && st.st_size == 0) {
        return DUST_OK; /* keep the file that an earlier attempt has set aside */
    }
    if (exists && keep_earlier(path, e) != DUST_OK) {
        return DUST_IO;
    }
    snprintf(from, sizeof from, "%s", path);
    snprintf(to, sizeof to, "%s-replaced", path);
    if (exists && !database_parts_move(from, to, sizeof from, PARTS_REPLACING)) {
        return err_sys(e, errno, "cannot move %s aside", from);
    }

    /* A journal or a WAL without its database is deleted, or SQLite would apply it to the new file. */
    for (size_t i = 1; !exists && i <= DATABASE_PARTS; i++) {
        snprintf(from, sizeof from, "%s%s", path, database_parts[i % DATABASE_PARTS]);
        if (unlink(from) != 0 && errno != ENOENT) {
            return err_sys(e, errno, "cannot move %s aside", from);
        }
    }
    fd = fd_high(open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
    if (fd < 0) {
        return err_sys(e, errno, "cannot create %s", path);
    }
    /* The `member` file has the permissions of the member's own database, whatever has taken its place. */
    ownership_copy(data_file(from, sizeof from, path, DATA_MEMBER), fd);
    close(fd);
    return folder_flush_parent(path, e);
}
