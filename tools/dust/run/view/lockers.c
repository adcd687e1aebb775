#include "tools/dust/run/view/lockers.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "tools/dust/run/view/range.h"
#include "tools/dust/run/view/sqlite_file.h"
#include "vfs/util/byte_lock.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"

#define FULL_SWEEP_MS 1000U
#define PROC_PATH_SIZE 64

/* A descriptor of the program's. */
struct locker {
    struct locker *next;
    pid_t process;
    int fd;
    int own; /* of the description that has the locks */
    enum view_file file;
    bool is_owner;
    bool has_locked;
    bool locks_for_process; /* as the VFS unix-excl does, whose only lock is EXCLUSIVE */
};

void lockers_init(struct lockers *all, const int *files)
{
    *all = (struct lockers){.files = files};
    pthread_mutex_init(&all->mutex, NULL);
}

/* The lock after SQLite's own stays with the description, because it shows that some process has the database open. */
static void remove_locker(struct locker **at)
{
    struct locker *l = *at;

    *at = l->next;
    byte_lock(l->own, F_UNLCK, 0, LOCK_BYTE_LENT);
    close(l->own);
    free(l);
}

void lockers_deinit(struct lockers *all)
{
    while (all->first != NULL) {
        remove_locker(&all->first);
    }
    pthread_mutex_destroy(&all->mutex);
}

/* ---- finding, under the mutex ---- */

/* A signal of 0 tells far more cheaply than /proc. It is refused only for a thread that is there. */
static bool has_thread(pid_t process, pid_t thread)
{
    return process == thread || syscall(SYS_tgkill, process, thread, 0) == 0 || errno == EPERM;
}

static struct locker **find(struct lockers *all, const struct caller *c, int fd)
{
    struct locker **at = &all->first;

    while (*at != NULL && ((*at)->fd != fd || !has_thread((*at)->process, c->thread))) {
        at = &(*at)->next;
    }
    return at;
}

/* Takes l.own over. Returns NULL on failure. */
static struct locker *insert(struct lockers *all, struct locker l)
{
    struct locker **at = &all->first;
    struct locker *added = l.process != 0 && l.own >= 0 ? malloc(sizeof *added) : NULL;

    if (added == NULL) {
        fd_close(l.own);
        return NULL;
    }
    while (*at != NULL && (*at)->process != l.process) {
        at = &(*at)->next;
    }
    *added = l;
    added->next = *at;
    *at = added;
    return added;
}

/* Returns the caller's locker, and adds one if its process has inherited the descriptor. Returns NULL on failure. */
static struct locker *find_or_add(struct lockers *all, const struct caller *c, enum view_file file)
{
    int fd = (int)c->args[0];
    struct locker *l = *find(all, c, fd);

    if (l != NULL) {
        return l;
    }
    return insert(
        all, (struct locker){
                 .process = caller_process(c), .fd = fd, .own = fd_reopen(all->files[file], O_RDWR), .file = file});
}

/* ---- descriptors that have gone ---- */

/* A process whose first thread has ended shows no descriptors and no program, although its other threads go on. */
static bool shows_nothing(pid_t process)
{
    char path[PROC_PATH_SIZE], target[1];
    struct stat threads;

    snprintf(path, sizeof path, "/proc/%d/exe", process);
    if (readlink(path, target, sizeof target) >= 0 || errno != ENOENT) {
        return false;
    }

    /* That directory has two links, and one more for each thread, including the first. */
    snprintf(path, sizeof path, "/proc/%d/task", process);
    return stat(path, &threads) == 0 && threads.st_nlink > 3;
}

static bool has_gone(const struct locker *l)
{
    struct stat theirs, own;

    if (!caller_stat(&(struct caller){.thread = l->process}, l->fd, &theirs)) {
        return (errno == ENOENT || errno == ESRCH) && !shows_nothing(l->process);
    }
    return fstat(l->own, &own) == 0 && (own.st_ino != theirs.st_ino || own.st_dev != theirs.st_dev);
}

/* Removes the lockers of one process whose descriptors have gone. Unless it `checks_all`, it stops at a database's that has not: the
 * close of such a one is trapped, so they go unseen only all together. Returns the place of the next process's. */
static struct locker **sweep_process(struct locker **at, bool checks_all)
{
    pid_t process = (*at)->process;
    bool is_running = false;

    while (*at != NULL && (*at)->process == process) {
        bool is_checked = checks_all || !is_running;

        if (is_checked && has_gone(*at)) {
            remove_locker(at);
        } else {
            is_running = is_running || (*at)->file == VIEW_DATABASE;
            at = &(*at)->next;
        }
    }
    return at;
}

static struct locker **skip_process(struct locker **at)
{
    pid_t process = (*at)->process;

    while (*at != NULL && (*at)->process == process) {
        at = &(*at)->next;
    }
    return at;
}

static void sweep(struct lockers *all, const struct caller *c)
{
    bool checks_all = c == NULL && clock_ms() - all->swept_ms >= FULL_SWEEP_MS;

    for (struct locker **at = &all->first; *at != NULL;) {
        at = c != NULL && has_thread((*at)->process, c->thread) ? skip_process(at) : sweep_process(at, checks_all);
    }
    if (checks_all) {
        all->swept_ms = clock_ms();
    }
}

void lockers_sweep(struct lockers *all, const struct caller *c)
{
    pthread_mutex_lock(&all->mutex);
    sweep(all, c);
    pthread_mutex_unlock(&all->mutex);
}

/* ---- the program's calls ---- */

/* The caller holds the mutex. */
static void forget(struct lockers *all, const struct caller *c, int fd)
{
    struct locker **at = find(all, c, fd);

    if (*at != NULL) {
        remove_locker(at);
    }
}

void lockers_add(struct lockers *all, const struct caller *c, int fd, int own, enum view_file file)
{
    pid_t process = caller_process(c);

    pthread_mutex_lock(&all->mutex);
    forget(all, c, fd);
    (void)insert(all, (struct locker){.process = process, .fd = fd, .own = own, .file = file, .is_owner = true});
    pthread_mutex_unlock(&all->mutex);
}

void lockers_forget(struct lockers *all, const struct caller *c)
{
    pthread_mutex_lock(&all->mutex);
    forget(all, c, (int)c->args[0]);
    pthread_mutex_unlock(&all->mutex);
}

/* All zeros if there is none. */
static struct locker describe(struct lockers *all, const struct caller *c)
{
    struct locker copy = {.process = 0};
    const struct locker *l;

    pthread_mutex_lock(&all->mutex);
    l = *find(all, c, (int)c->args[0]);
    if (l != NULL) {
        copy = *l;
    }
    pthread_mutex_unlock(&all->mutex);
    return copy;
}

bool lockers_is_owner(struct lockers *all, const struct caller *c)
{
    return describe(all, c).is_owner;
}

bool lockers_has_locked(struct lockers *all, const struct caller *c)
{
    return describe(all, c).has_locked;
}

uint64_t lockers_device_offset(struct lockers *all, const struct caller *c)
{
    int fd = (int)c->args[0];

    if (lockers_has_locked(all, c)) {
        return 0;
    }
    pthread_mutex_lock(&all->mutex);
    for (const struct locker *l = all->first; l != NULL; l = l->next) {
        if (l->locks_for_process && has_thread(l->process, c->thread)) {
            fd = l->fd;
        }
    }
    pthread_mutex_unlock(&all->mutex);
    return own_device_offset(fd);
}

/* The caller holds the mutex. */
static int set(struct lockers *all, const struct caller *c, struct locker *l, const struct flock *lock)
{
    if (fcntl(l->own, F_OFD_SETLK, lock) != 0) {
        sweep(all, c);
        if (fcntl(l->own, F_OFD_SETLK, lock) != 0) {
            return errno;
        }
    }
    if (!l->has_locked) {
        l->locks_for_process = l->file == VIEW_DATABASE && lock->l_type == F_WRLCK && lock->l_start == LOCK_BYTE_SHARED;
    }
    if (l->locks_for_process) {
        all->had_process_lock = true;
    }
    l->has_locked = true;
    return 0;
}

int lockers_set(struct lockers *all, const struct caller *c, enum view_file file, struct flock lock)
{
    struct locker *l;
    int error;

    lock = lock_for_description(lock);
    pthread_mutex_lock(&all->mutex);
    l = find_or_add(all, c, file);
    error = l != NULL ? set(all, c, l, &lock) : ENOLCK;
    pthread_mutex_unlock(&all->mutex);
    return error;
}

int lockers_test(struct lockers *all, const struct caller *c, enum view_file file, struct flock *lock)
{
    const struct locker *l;
    int error = ENOLCK;

    lock->l_pid = 0;
    pthread_mutex_lock(&all->mutex);
    sweep(all, c);
    l = find_or_add(all, c, file);
    if (l != NULL) {
        error = fcntl(l->own, F_OFD_GETLK, lock) == 0 ? 0 : errno;
    }
    pthread_mutex_unlock(&all->mutex);
    return error;
}
