/* The states, the invariant and the failure case are described in own_fds.h. */
#include "vfs/paths/own_fds.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdint.h>
#include <string.h>
#include <time.h>

#include "vfs/paths/open_sign.h"
#include "vfs/util/clock.h"

#define MARK SIGWINCH
#define OPEN_WAIT_MS 100u
#define PAUSE_NS 20000

/* How a file of SQLite's VFS "unix" begins, in every version that dust accepts. */
struct unix_file {
    const sqlite3_io_methods *methods;
    sqlite3_vfs *vfs;
    void *inode;
    int fd;
};

static struct {
    _Atomic bool is_started;
    pthread_key_t depth;                /* not _Thread_local, whose first use allocates, even in a signal handler */
    _Atomic uint64_t n_entered, n_left; /* n_left <= n_entered */
    _Atomic uint64_t entered_ms;        /* the time of the latest own_fds_enter */
    _Atomic int highest;
    sqlite3_syscall_ptr real_close;
    _Atomic sqlite3_syscall_ptr open_directory; /* SQLite's own */
} own;

static void forget_other_threads(void)
{
    own.n_left = own.n_entered;
}

bool own_fds_start(int (*real_close)(int))
{
    own.real_close = (sqlite3_syscall_ptr)real_close;
    own.is_started = pthread_key_create(&own.depth, NULL) == 0 && pthread_atfork(NULL, NULL, forget_other_threads) == 0;
    return own.is_started;
}

static uintptr_t depth(void)
{
    return own.is_started ? (uintptr_t)pthread_getspecific(own.depth) : 0;
}

bool own_fds_is_inside(void)
{
    return depth() != 0;
}

void own_fds_enter(void)
{
    if (own.is_started && pthread_setspecific(own.depth, (void *)(depth() + 1)) == 0) {
        own.entered_ms = clock_ms();
        own.n_entered++;
    }
}

void own_fds_leave(void)
{
    if (own_fds_is_inside()) {
        own.n_left++;
        pthread_setspecific(own.depth, (void *)(depth() - 1));
    }
}

void own_fds_mark(int fd)
{
    int saved = errno, highest = own.highest;

    if (fd < 0 || !own_fds_is_inside()) {
        return;
    }
    while (fd > highest && !atomic_compare_exchange_weak(&own.highest, &highest, fd)) {
    }
    (void)fcntl(fd, F_SETSIG, MARK);
    errno = saved;
}

int own_fds_highest(void)
{
    return own.highest;
}

static enum fd_owner owner_by_mark(int fd)
{
    int mark = fcntl(fd, F_GETSIG);

    if (mark == MARK) {
        return FD_OWNER_DUST;
    }
    if (mark < 0 && fcntl(fd, F_GETFD) < 0 && errno == EBADF) { /* F_GETSIG also fails with O_PATH */
        return FD_OWNER_NONE;
    }
    return FD_OWNER_PROGRAM;
}

/* Tells by its mark whether a descriptor is dust's or the program's, or not open. */
enum fd_owner own_fds_owner(int fd)
{
    uint64_t until_ms = 0;
    enum fd_owner owner;
    int saved = errno;

    for (;;) {
        uint64_t n_left = own.n_left;

        /* An unmarked descriptor may be one that another thread of dust's has just opened. Wait until no such open is
         * under way, but not for long. */
        owner = owner_by_mark(fd);
        if (owner != FD_OWNER_PROGRAM || own.n_entered == n_left || own_fds_is_inside()) {
            break;
        }
        if (until_ms == 0) {
            until_ms = own.entered_ms + OPEN_WAIT_MS;
        }
        if (clock_ms() >= until_ms) {
            owner = owner_by_mark(fd);
            break;
        }
        nanosleep(&(struct timespec){.tv_nsec = PAUSE_NS}, NULL);
    }
    errno = saved;
    return owner;
}

/* SQLite has a directory open while it flushes it. */
static int open_directory(const char *path, int *fd)
{
    int rc;

    own_fds_enter();
    rc = ((int (*)(const char *, int *))atomic_load(&own.open_directory))(path, fd);
    if (rc == SQLITE_OK) {
        own_fds_mark(*fd);
    }
    own_fds_leave();
    return rc;
}

/* Lets SQLite close marked descriptors. False if the program has given it another VFS or its own close function. */
static bool prepare_sqlite(sqlite3_vfs *base)
{
    sqlite3_syscall_ptr current, none = NULL;

    if (strncmp(base->zName, "unix", 4) != 0 || base->iVersion < 3 || base->xGetSystemCall == NULL) {
        return false;
    }
    current = base->xGetSystemCall(base, "close");
    if (current != own.real_close) {
        if ((void *)current != dlsym(RTLD_DEFAULT, "close")) {
            return false;
        }
        base->xSetSystemCall(base, "close", own.real_close);
    }

    /* Wrap SQLite's opening of a directory, once, so that those descriptors are marked too. */
    current = base->xGetSystemCall(base, "openDirectory");
    if (current != NULL && atomic_compare_exchange_strong(&own.open_directory, &none, current)) {
        base->xSetSystemCall(base, "openDirectory", (sqlite3_syscall_ptr)open_directory);
    }
    return base->szOsFile >= (int)sizeof(struct unix_file);
}

int own_fds_open_file(sqlite3_vfs *base, const char *path, sqlite3_file *file, int flags, int *out_flags)
{
    const struct unix_file *opened = (const struct unix_file *)file;
    bool can_mark = own.is_started && prepare_sqlite(base);
    int rc;

    own_fds_enter();
    rc = base->xOpen(base, path, file, flags, out_flags);
    if (rc == SQLITE_OK && can_mark && opened->vfs == base) {
        own_fds_mark(opened->fd);
    }
    own_fds_leave();
    if (rc == SQLITE_OK && path != NULL && (flags & SQLITE_OPEN_MAIN_DB) != 0) {
        open_sign_give(path);
    }
    return rc;
}
