#include "vfs/paths/placeholder.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

#include "vfs/paths/ownership.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"

#define SUFFIX DATA_SUFFIX "/" DATA_PLACEHOLDER
#define WAIT_MS 10000u
#define POLL_MS 2

/* What is at app.db while the placeholder exists. */
enum occupant { OCCUPANT_NONE, OCCUPANT_ITSELF, OCCUPANT_EMPTY, OCCUPANT_OTHER };

static const char *with_suffix(const char *path, const char *suffix, char out[DATA_PATH_SIZE])
{
    return snprintf(out, DATA_PATH_SIZE, "%s%s", path, suffix) < DATA_PATH_SIZE ? out : "";
}

static const char *parent_of(const char *path, char out[DATA_PATH_SIZE])
{
    const char *slash = strrchr(path, '/');

    snprintf(out, DATA_PATH_SIZE, "%.*s.", slash != NULL ? (int)(slash + 1 - path) : 0, path);
    return out;
}

/* ---- the name ---- */

/* Whoever may not enter the data directory can use only app.db. */
static bool means_none(int error)
{
    return error == ENOENT || error == ENOTDIR || error == EACCES || error == ENAMETOOLONG || error == ELOOP;
}

bool placeholder_exists(const char *path)
{
    char name[DATA_PATH_SIZE];
    struct stat st;

    return lstat(with_suffix(path, SUFFIX, name), &st) == 0;
}

const char *placeholder_name(const char *path, char out[DATA_PATH_SIZE])
{
    memset(out, 0, DATA_PATH_SIZE); /* SQLite's VFS looks for URI parameters behind a name */
    return with_suffix(path, placeholder_exists(path) ? SUFFIX : "", out);
}

bool placeholder_follow(char *name)
{
    size_t n = strlen(name), m = strlen(SUFFIX);
    struct stat st;

    if (n <= m || strcmp(name + n - m, SUFFIX) != 0 || lstat(name, &st) == 0) {
        return false;
    }
    memset(name + n - m, 0, m);
    return true;
}

int placeholder_stat(const char *path, struct stat *st)
{
    char name[DATA_PATH_SIZE];

    if (lstat(with_suffix(path, SUFFIX, name), st) == 0) {
        return 0;
    }
    return means_none(errno) ? stat(path, st) : -1;
}

/* Decides whether the file at app.db was made by an unrelated user. In a directory such as /tmp anybody can make the
 * file, and must not get the member by that. */
static bool belongs_to_stranger(const char *path, const struct stat *file, const struct stat *own)
{
    char name[DATA_PATH_SIZE];
    struct stat parent;

    return file->st_uid != own->st_uid && (stat(parent_of(path, name), &parent) != 0 ||
                                              ((parent.st_mode & S_ISVTX) != 0 && file->st_uid != parent.st_uid));
}

static enum occupant occupant_of(const char *path, const char *placeholder)
{
    struct stat file, own;

    if (lstat(path, &file) != 0) {
        return errno == ENOENT ? OCCUPANT_NONE : OCCUPANT_OTHER;
    }
    if (lstat(placeholder, &own) != 0 || (file.st_dev == own.st_dev && file.st_ino == own.st_ino)) {
        return OCCUPANT_ITSELF;
    }
    return S_ISREG(file.st_mode) && file.st_size == 0 && !belongs_to_stranger(path, &file, &own) ? OCCUPANT_EMPTY
                                                                                                 : OCCUPANT_OTHER;
}

const char *placeholder_model(const char *path, char out[DATA_PATH_SIZE])
{
    return placeholder_exists(path) && occupant_of(path, with_suffix(path, SUFFIX, out)) != OCCUPANT_EMPTY ? out : path;
}

/* ---- holds ---- */

/* As placeholder_name, but it does not guess. DUST_NOTFOUND: the file has its real name. */
static int find(const char *path, char name[DATA_PATH_SIZE], struct err *e)
{
    struct stat st;

    memset(name, 0, DATA_PATH_SIZE);
    if (lstat(with_suffix(path, SUFFIX, name), &st) == 0) {
        return DUST_OK;
    }
    if (!means_none(errno)) {
        return err_sys(e, errno, "cannot look into %s" DATA_SUFFIX, path);
    }
    memset(name, 0, DATA_PATH_SIZE);
    with_suffix(path, "", name);
    return DUST_NOTFOUND;
}

/* Opens a directory and takes an exclusive flock on it, for which it waits up to WAIT_MS. */
static int lock_directory(const char *dir, int *out, struct err *e)
{
    uint64_t until_ms = clock_ms() + WAIT_MS;
    int fd = fd_high(open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC));

    if (fd < 0) {
        return err_sys(e, errno, "cannot open %s", dir);
    }
    while (flock(fd, LOCK_EX | LOCK_NB) != 0) {
        int errnum = errno;

        if (errnum != EWOULDBLOCK || clock_ms() >= until_ms) {
            close(fd);
            return errnum == EWOULDBLOCK ? err_set(e, DUST_BUSY, "another process has locked %s; try again", dir)
                                         : err_sys(e, errnum, "cannot lock %s", dir);
        }
        poll(NULL, 0, POLL_MS);
    }
    *out = fd;
    return DUST_OK;
}

/* Finds the present name of the member's file, and keeps that from changing. Only a placeholder can be renamed, so only
 * that needs the lock. */
int placeholder_hold(const char *path, struct placeholder_hold *out, struct err *e)
{
    int rv = find(path, out->name, e);

    out->dir_fd = -1;
    if (rv != DUST_OK) {
        return rv == DUST_NOTFOUND ? DUST_OK : rv;
    }
    rv = lock_directory(with_suffix(path, DATA_SUFFIX, out->name), &out->dir_fd, e);
    if (rv != DUST_OK) {
        return rv;
    }

    /* The placeholder may have got its real name while this waited for the lock. */
    rv = find(path, out->name, e);
    if (rv != DUST_OK) {
        placeholder_release(out);
    }
    return rv == DUST_NOTFOUND ? DUST_OK : rv;
}

void placeholder_release(struct placeholder_hold *hold)
{
    if (hold->dir_fd >= 0) {
        flock(hold->dir_fd, LOCK_UN); /* a child that was forked meanwhile has the descriptor too */
        close(hold->dir_fd);
        hold->dir_fd = -1;
    }
}

/* ---- changing the name ---- */

/* A directory that may be searched but not read cannot be flushed. */
static int flush_directory(const char *dir, struct err *e)
{
    int fd = fd_high(open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    bool is_done = fd >= 0 ? fsync(fd) == 0 || errno == EINVAL : errno == EACCES;
    int rv = is_done ? DUST_OK : err_sys(e, errno, "cannot flush %s", dir);

    fd_close(fd);
    return rv;
}

static int flush_names(const char *path, struct err *e)
{
    char dir[DATA_PATH_SIZE];
    int rv = flush_directory(parent_of(path, dir), e);

    return rv == DUST_OK ? flush_directory(with_suffix(path, DATA_SUFFIX, dir), e) : rv;
}

int placeholder_create(const char *path, struct err *e)
{
    char name[DATA_PATH_SIZE];
    int fd = fd_high(open(with_suffix(path, SUFFIX, name), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0644));
    struct stat parent;

    if (fd < 0) {
        return err_sys(e, errno, "cannot create %s", name);
    }
    if (geteuid() == 0 && stat(parent_of(path, name), &parent) == 0 && parent.st_uid != 0) {
        (void)!fchown(fd, parent.st_uid, parent.st_gid);
    }
    close(fd);
    return flush_directory(with_suffix(path, DATA_SUFFIX, name), e);
}

int placeholder_take_back(const char *path, struct err *e)
{
    char name[DATA_PATH_SIZE];

    if (rename(path, with_suffix(path, SUFFIX, name)) != 0) {
        return err_sys(e, errno, "cannot rename %s to %s", path, name);
    }
    return flush_names(path, e);
}

/* Deletes a journal or a WAL that another database has left beside app.db. SQLite also deletes these beside a missing
 * or empty file. Beside the member's file, they would be played into it. */
static int remove_stale_journals(const char *path, struct err *e)
{
    static const char *const suffixes[] = {"-journal", "-wal"};
    char name[DATA_PATH_SIZE];
    bool has_removed = false;

    for (size_t i = 0; i < sizeof suffixes / sizeof suffixes[0]; i++) {
        if (unlink(with_suffix(path, suffixes[i], name)) == 0) {
            has_removed = true;
        } else if (errno != ENOENT && errno != ENAMETOOLONG) {
            return err_sys(e, errno, "cannot remove %s, which is left from another database", name);
        }
    }
    return has_removed ? flush_directory(parent_of(path, name), e) : DUST_OK;
}

/* These return as rename() does. */
static int move_over_empty_file(const char *placeholder, const char *path)
{
    int fd = open(placeholder, O_PATH | O_NOFOLLOW | O_CLOEXEC);

    if (fd >= 0) {
        ownership_copy(path, fd);
        close(fd);
    }
    return rename(placeholder, path);
}

static int move(const char *placeholder, const char *path, enum occupant occupant)
{
    if (occupant == OCCUPANT_ITSELF) {
        return unlink(placeholder);
    }
    return occupant == OCCUPANT_EMPTY ? move_over_empty_file(placeholder, path)
                                      : path_move_to_free_name(placeholder, path);
}

/* Renames the placeholder to app.db, and flushes both directories. Under a hold. DUST_AGAIN: it may work in a
 * moment. */
static int give_real_name(const char *placeholder, const char *path, struct err *e)
{
    enum occupant occupant = occupant_of(path, placeholder);
    char journal[DATA_PATH_SIZE];
    struct stat st;
    int rv;

    if (occupant == OCCUPANT_OTHER) {
        return err_set(e, DUST_REFUSED,
            "%s was put there after its member had begun, so it is not the cluster's database. Move it "
            "away. To begin with a prepared database, put that there before the first `dust run`, or use `dust "
            "restore`",
            path);
    }

    /* The journal is found by the file's name, so a rename would keep it from being played back. */
    if (lstat(with_suffix(placeholder, "-journal", journal), &st) == 0 || errno != ENOENT) {
        return err_set(
            e, DUST_AGAIN, "a checkpoint of %s was interrupted, and has not been undone yet; try again", path);
    }
    rv = remove_stale_journals(path, e);
    if (rv != DUST_OK) {
        return rv;
    }
    if (move(placeholder, path, occupant) != 0) {
        return errno == EEXIST ? err_set(e, DUST_AGAIN, "another process is creating %s; try again", path)
                               : err_sys(e, errno, "cannot create %s", path);
    }
    return flush_names(path, e);
}

/* Gives the file its real name, and tries again for up to `wait_ms` while that may work in a moment. */
static int use_within(const char *path, uint64_t wait_ms, struct err *e)
{
    uint64_t until_ms = clock_ms() + wait_ms;
    struct placeholder_hold hold;

    for (;;) {
        int rv = placeholder_hold(path, &hold, e);

        if (rv != DUST_OK || hold.dir_fd < 0) {
            return rv;
        }
        rv = give_real_name(hold.name, path, e);

        /* Release the hold between attempts, since the host process needs it to play a journal back. */
        placeholder_release(&hold);
        if (rv != DUST_AGAIN) {
            return rv;
        }
        if (clock_ms() >= until_ms) {
            break;
        }
        poll(NULL, 0, POLL_MS);
    }
    if (e != NULL) {
        e->code = DUST_BUSY;
    }
    return DUST_BUSY;
}

int placeholder_use(const char *path, struct err *e)
{
    return use_within(path, WAIT_MS, e);
}

int placeholder_try_use(const char *path, struct err *e)
{
    return use_within(path, 0, e);
}
