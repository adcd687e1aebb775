#include "vfs/disk/applock.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "vfs/format/lockpage.h"
#include "vfs/util/fd.h"
#include "vfs/paths/open_sign.h"

#define PENDING LOCK_BYTE
#define RESERVED (LOCK_BYTE + 1)
#define SHARED (LOCK_BYTE + 2)
#define SHARED_BYTES 510
#define USED (SHARED + SHARED_BYTES) /* the first byte behind those of SQLite */

/* Descriptors that nobody uses now. To close one would give up what others in this process have locked in that file. */
struct spare {
    struct spare *next;
    int fd;
};
static struct {
    pthread_mutex_t mutex;
    struct spare *first;
} spares = {.mutex = PTHREAD_MUTEX_INITIALIZER};

static int set(const struct applock *l, int type, off_t from, off_t n)
{
    struct flock lock = {.l_type = (short)type, .l_whence = SEEK_SET, .l_start = from, .l_len = n};

    if (fcntl(l->fd, F_OFD_SETLK, &lock) == 0) {
        return SQLITE_OK;
    }
    return errno == EAGAIN || errno == EACCES ? SQLITE_BUSY : SQLITE_IOERR_LOCK;
}

static bool same_file(int fd, const char *path)
{
    struct stat open, named;

    return fstat(fd, &open) == 0 && stat(path, &named) == 0 && open.st_dev == named.st_dev &&
           open.st_ino == named.st_ino;
}

static void keep(int fd)
{
    struct spare *p = malloc(sizeof *p);

    if (p != NULL) { /* else it is lost, and stays open */
        p->fd = fd;
        pthread_mutex_lock(&spares.mutex);
        p->next = spares.first;
        spares.first = p;
        pthread_mutex_unlock(&spares.mutex);
    }
}

static bool is_deleted(int fd)
{
    struct stat st;

    return fstat(fd, &st) == 0 && st.st_nlink == 0;
}

/* One for this file, or -1. Nobody can lock what is deleted any more, and its space is wanted. */
static int spare_for(const char *path)
{
    struct spare **at = &spares.first;
    int found = -1;

    pthread_mutex_lock(&spares.mutex);
    while (*at != NULL && found < 0) {
        struct spare *p = *at;
        bool deleted = is_deleted(p->fd);

        if (deleted) {
            close(p->fd);
        } else if (same_file(p->fd, path)) {
            found = p->fd;
        } else {
            at = &p->next;
            continue;
        }
        *at = p->next;
        free(p);
    }
    pthread_mutex_unlock(&spares.mutex);
    return found;
}

bool applock_open(struct applock *l, const sqlite3_vfs *base, const char *path)
{
    int reserved;

    if (strcmp(base->zName, "unix") != 0) {
        return false;
    }
    if (l->fd >= 0 && !same_file(l->fd, path)) {
        applock_close(l);
    }
    if (l->fd < 0) {
        l->fd = spare_for(path);
        if (l->fd < 0) {
            fd_reserve(); /* so that it is not one that has to be closed for another */
            l->fd = fd_high(open(path, O_RDWR | O_CLOEXEC));
            open_sign_give(path);
        }
        l->level = SQLITE_LOCK_NONE;
    }
    return l->fd >= 0 && applock_reserved(l, &reserved) == SQLITE_OK;
}

void applock_close(struct applock *l)
{
    if (l->fd >= 0) {
        set(l, F_UNLCK, PENDING, 2 + SHARED_BYTES);
        keep(l->fd);
        l->fd = -1;
    }
}

static bool has_foreign_lock(int fd)
{
    struct flock lock = {.l_type = F_WRLCK, .l_whence = SEEK_SET};

    return fcntl(fd, F_OFD_GETLK, &lock) != 0 || lock.l_type != F_UNLCK;
}

/* Closes the descriptor unless anybody has a lock on its file. The lock on PENDING keeps another thread's connection from taking
 * its first lock between the test and the close, and ends with the descriptor. */
static bool close_unless_locked(int fd)
{
    const struct applock l = {.fd = fd};

    if (has_foreign_lock(fd) || set(&l, F_WRLCK, PENDING, 1) != SQLITE_OK) {
        return false;
    }
    if (has_foreign_lock(fd)) {
        set(&l, F_UNLCK, PENDING, 1);
        return false;
    }
    close(fd);
    return true;
}

void applock_close_spares(void)
{
    pthread_mutex_lock(&spares.mutex);
    for (struct spare **at = &spares.first; *at != NULL;) {
        struct spare *p = *at;

        if (p->fd < 0 || close_unless_locked(p->fd)) {
            *at = p->next;
            free(p);
        } else {
            at = &p->next;
        }
    }
    pthread_mutex_unlock(&spares.mutex);
}

void applock_forked(struct applock *l)
{
    fd_release(&l->fd);
}

void applock_forked_all(void)
{
    pthread_mutex_init(&spares.mutex, NULL);
    for (struct spare *p = spares.first; p != NULL; p = p->next) {
        close(p->fd);
        p->fd = -1;
    }
}

static int share(struct applock *l)
{
    int rc = set(l, F_RDLCK, PENDING, 1);

    if (rc == SQLITE_OK) {
        rc = set(l, F_RDLCK, SHARED, SHARED_BYTES);
        set(l, F_UNLCK, PENDING, 1);
    }
    return rc;
}

int applock_raise(struct applock *l, int level)
{
    int rc = SQLITE_OK;

    if (l->level == SQLITE_LOCK_NONE) {
        rc = share(l);
        l->level = rc == SQLITE_OK ? SQLITE_LOCK_SHARED : SQLITE_LOCK_NONE;
    }
    if (rc == SQLITE_OK && level == SQLITE_LOCK_RESERVED && l->level < level) {
        rc = set(l, F_WRLCK, RESERVED, 1);
        l->level = rc == SQLITE_OK ? level : l->level;
    }
    if (rc == SQLITE_OK && level == SQLITE_LOCK_EXCLUSIVE && l->level < SQLITE_LOCK_PENDING) {
        rc = set(l, F_WRLCK, PENDING, 1); /* no new readers */
        l->level = rc == SQLITE_OK ? SQLITE_LOCK_PENDING : l->level;
    }
    if (rc == SQLITE_OK && level == SQLITE_LOCK_EXCLUSIVE && l->level < level) {
        rc = set(l, F_WRLCK, SHARED, SHARED_BYTES);
        l->level = rc == SQLITE_OK ? level : l->level;
    }
    return rc;
}

int applock_lower(struct applock *l, int level)
{
    int rc = level == SQLITE_LOCK_SHARED && l->level > level ? set(l, F_RDLCK, SHARED, SHARED_BYTES) : SQLITE_OK;

    if (rc == SQLITE_OK && l->level > level) {
        rc = set(l, F_UNLCK, PENDING, level == SQLITE_LOCK_SHARED ? 2 : 2 + SHARED_BYTES);
    }
    l->level = rc == SQLITE_OK && l->level > level ? level : l->level;
    return rc == SQLITE_OK ? rc : SQLITE_IOERR_UNLOCK;
}

int applock_reserved(const struct applock *l, int *reserved)
{
    struct flock lock = {.l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = RESERVED, .l_len = 1};

    if (fcntl(l->fd, F_OFD_GETLK, &lock) != 0) {
        return SQLITE_IOERR_CHECKRESERVEDLOCK;
    }
    *reserved = lock.l_type != F_UNLCK;
    return SQLITE_OK;
}

/* SQLite's locks are those of a process. For a checkpoint's, the kernel names none. */
bool applock_has_plain_reader(const struct applock *l)
{
    struct flock lock = {.l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = SHARED, .l_len = SHARED_BYTES};

    return l->fd >= 0 && fcntl(l->fd, F_OFD_GETLK, &lock) == 0 && lock.l_type != F_UNLCK && lock.l_pid != -1;
}

void applock_set_used(const struct applock *l, bool used)
{
    if (l->fd >= 0) {
        set(l, used ? F_RDLCK : F_UNLCK, USED, 1);
    }
}

bool applock_is_used(const struct applock *l)
{
    struct flock lock = {.l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = USED, .l_len = 1};

    return fcntl(l->fd, F_OFD_GETLK, &lock) != 0 || lock.l_type != F_UNLCK;
}
