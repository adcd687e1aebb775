#include "vfs/db/users.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "vfs/paths/data_dir.h"
#include "vfs/paths/place.h"
#include "vfs/paths/placeholder.h"
#include "vfs/util/byte_lock.h"
#include "vfs/util/fd.h"

#define PROGRAMS_FROM 1 /* the bytes of the directory that bystanders do not lock */

static void lock_directory(int fd, short type, off_t from)
{
    if (fd >= 0) {
        byte_lock(fd, type, from, 0);
    }
}

static bool is_locked(int dir_fd, off_t from)
{
    return dir_fd < 0 || byte_lock_conflicts(dir_fd, F_WRLCK, from, 0);
}

bool users_of_directory(int dir_fd)
{
    return is_locked(dir_fd, 0);
}

bool users_of_member(const char *path)
{
    int fd = fd_high(open(DATA_DIR(path), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    bool used = fd >= 0 ? users_of_directory(fd) : errno != ENOENT;

    fd_close(fd);
    return used;
}

void users_init(struct users *u)
{
    *u = (struct users){.dir_fd = -1, .file.fd = -1};
    pthread_mutex_init(&u->mutex, NULL);
}

static void open_directory(struct users *u, const char *dir)
{
    if (u->dir_fd < 0) {
        u->dir_fd = fd_high(open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    }
}

void users_open(struct users *u, const char *dir)
{
    pthread_mutex_lock(&u->mutex);
    open_directory(u, dir);
    pthread_mutex_unlock(&u->mutex);
}

bool users_are_none(struct users *u)
{
    bool are_none;

    pthread_mutex_lock(&u->mutex);
    are_none = u->connections == 0 && !is_locked(u->dir_fd, 0);
    pthread_mutex_unlock(&u->mutex);
    return are_none;
}

bool users_file_is_deleted(struct users *u, const char *path)
{
    bool is_deleted;

    pthread_mutex_lock(&u->mutex);
    is_deleted = place_is_deleted(u->file.fd, path);
    pthread_mutex_unlock(&u->mutex);
    return is_deleted;
}

void users_close(struct users *u)
{
    fd_release(&u->dir_fd);
    applock_close(&u->file);
}

void users_forked(struct users *u)
{
    applock_forked(&u->file);
    users_close(u);
}

/* Counts a new connection, and takes the locks by which other processes see that the member is in use. */
void users_add(struct users *u, const sqlite3_vfs *base, const char *path, const char *dir)
{
    pthread_mutex_lock(&u->mutex);

    /* If the process has had no connection, or only bystanders, it now takes the locks in full. */
    if (u->connections++ == u->bystanders) {
        open_directory(u, dir);
        if (u->file.fd < 0) {
            (void)applock_open(&u->file, base, placeholder_name(path, (char[DATA_PATH_SIZE]){0}));
        }
        lock_directory(u->dir_fd, F_RDLCK, 0);
        applock_set_used(&u->file, true);
    }
    pthread_mutex_unlock(&u->mutex);
}

void users_stand_by(struct users *u)
{
    pthread_mutex_lock(&u->mutex);
    if (++u->bystanders == u->connections) {
        lock_directory(u->dir_fd, F_UNLCK, PROGRAMS_FROM);
    }
    pthread_mutex_unlock(&u->mutex);
}

/* Counts a connection out, and releases the locks that the process no longer needs. Returns whether it was the last on
 * this machine, or the last that is no bystander. */
bool users_remove(struct users *u, bool is_bystander)
{
    bool last = false;

    pthread_mutex_lock(&u->mutex);
    u->bystanders -= is_bystander;

    /* Unlock before testing, so that of two processes that close at once, at least one finds itself the last. */
    if (--u->connections == 0) {
        lock_directory(u->dir_fd, F_UNLCK, 0);
        applock_set_used(&u->file, false);
        last = !is_locked(u->dir_fd, is_bystander ? 0 : PROGRAMS_FROM);
    } else if (!is_bystander && u->connections == u->bystanders) {
        lock_directory(u->dir_fd, F_UNLCK, PROGRAMS_FROM);
        last = !is_locked(u->dir_fd, PROGRAMS_FROM);
    }
    pthread_mutex_unlock(&u->mutex);
    return last;
}
