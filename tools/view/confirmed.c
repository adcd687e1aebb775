#include "tools/view/confirmed.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "tools/view/view_impl.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"

#define SHOW_MS 5000U
#define RETRY_SHOW_MS 20U
#define RETRY_WITHIN_MS 500U
#define SWEEP_MS 20U
#define PROC_PATH_SIZE 64

/* A descriptor of the program's that has been used for a lock. */
struct locker {
    struct locker *next;
    pid_t process;
    int fd;
    int own;            /* of the same file; it holds the locks */
    bool is_inside;     /* it holds SHARED on the database, or the write lock in the index */
    bool has_confirmed; /* for the read that SQLite is about to begin again */
};

struct confirmed {
    pthread_mutex_t mutex; /* over these two */
    struct locker *lockers;
    uint64_t swept_ms;

    pthread_mutex_t asking; /* over the rest. The readers that wait for it share the next confirmation */
    struct member_file file;
    _Atomic uint64_t n_asked;
    int result; /* of the last one */
    struct err why;
    uint32_t counter;
    _Atomic uint64_t stuck_ms; /* when the view last failed to move */
};

int confirmed_open(struct confirmed **out, const char *path, struct err *e)
{
    struct confirmed *r = *out = calloc(1, sizeof *r);

    if (r == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    pthread_mutex_init(&r->mutex, NULL);
    pthread_mutex_init(&r->asking, NULL);
    return member_file_open(&r->file, path, e);
}

static void remove_locker(struct locker **at)
{
    struct locker *l = *at;

    *at = l->next;
    close(l->own);
    free(l);
}

void confirmed_close(struct confirmed *r)
{
    if (r == NULL) {
        return;
    }
    while (r->lockers != NULL) {
        remove_locker(&r->lockers);
    }
    member_file_close(&r->file);
    pthread_mutex_destroy(&r->mutex);
    pthread_mutex_destroy(&r->asking);
    free(r);
}

/* ---- the lockers, under the mutex ---- */

static struct locker **find(struct confirmed *r, pid_t process, int fd)
{
    struct locker **at = &r->lockers;

    while (*at != NULL && ((*at)->process != process || (*at)->fd != fd)) {
        at = &(*at)->next;
    }
    return at;
}

/* Returns the locker for a descriptor of the program's, and adds one if there is none. Returns NULL on failure. */
static struct locker *find_or_add(struct view *v, pid_t process, int fd, enum view_file file)
{
    struct locker **at = find(v->confirmed, process, fd);

    if (*at == NULL && process != 0 && (*at = calloc(1, sizeof **at)) != NULL) {
        /* Opening the file again gives an open file description of its own, to which the locks belong. */
        **at = (struct locker){.process = process, .fd = fd, .own = fd_reopen(v->fds[file], O_RDWR)};
        if ((*at)->own < 0) {
            free(*at);
            *at = NULL;
        }
    }
    return *at;
}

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

/* Removes the lockers whose descriptors have gone, which releases their locks. Returns whether it has removed one. */
static bool sweep(struct confirmed *r, const struct locker *except)
{
    bool has_removed = false;

    for (struct locker **at = &r->lockers; *at != NULL;) {
        if (*at != except && has_gone(*at)) {
            remove_locker(at);
            has_removed = true;
        } else {
            at = &(*at)->next;
        }
    }
    r->swept_ms = clock_ms();
    return has_removed;
}

void confirmed_sweep(struct confirmed *r)
{
    pthread_mutex_lock(&r->mutex);
    if (clock_ms() - r->swept_ms >= SWEEP_MS) {
        sweep(r, NULL);
    }
    pthread_mutex_unlock(&r->mutex);
}

void confirmed_forget(struct confirmed *r, const struct caller *c, int fd)
{
    pid_t process = caller_process(c);
    struct locker **at;

    pthread_mutex_lock(&r->mutex);
    at = find(r, process, fd);
    if (*at != NULL) {
        remove_locker(at);
    }
    pthread_mutex_unlock(&r->mutex);
}

bool view_knows_locker(struct view *v, const struct caller *c)
{
    pid_t process = caller_process(c);
    bool is_known;

    pthread_mutex_lock(&v->confirmed->mutex);
    is_known = *find(v->confirmed, process, (int)c->args[0]) != NULL;
    pthread_mutex_unlock(&v->confirmed->mutex);
    return is_known;
}

int view_test_lock(struct view *v, const struct caller *c, enum view_file file, struct flock *lock)
{
    pid_t process = caller_process(c);
    const struct locker *l;
    int error;

    lock->l_pid = 0;
    pthread_mutex_lock(&v->confirmed->mutex);
    l = find_or_add(v, process, (int)c->args[0], file);
    error = l == NULL ? ENOLCK : fcntl(l->own, F_OFD_GETLK, lock) != 0 ? errno : 0;
    pthread_mutex_unlock(&v->confirmed->mutex);
    return error;
}

/* ---- confirmations ---- */

/* Has the cluster confirm its newest version, and sets *counter to that version's change counter. Returns one of dust's
 * codes. */
static int ask(struct confirmed *r, uint32_t *counter, struct err *e)
{
    uint64_t before = r->n_asked;
    struct version_facts facts;
    int rv;

    pthread_mutex_lock(&r->asking);

    /* If another thread has begun to ask since this call began, its answer is recent enough, and is shared. */
    if (r->n_asked == before) {
        r->n_asked++;
        r->result = member_api->pin_confirmed(r->file.f, &r->why);
        if (r->result == DUST_OK && view_measure(r->file.f, &facts)) {
            r->counter = facts.counter;
        } else if (r->result == DUST_OK) {
            r->result = err_set(&r->why, DUST_IO, "cannot read the first page of the database");
        }
        member_api->release(r->file.f);
    }
    rv = r->result;
    *counter = r->counter;
    *e = r->why;
    pthread_mutex_unlock(&r->asking);
    return rv;
}

/* Waits until the view shows a version that the cluster has confirmed, and returns 0 or EAGAIN. It may have to wait for
 * the end of the program's own commit, or with a rollback journal for its readers. */
static int confirm(struct view *v, const struct caller *c)
{
    uint32_t counter;
    struct err e;
    int rv = ask(v->confirmed, &counter, &e);
    /* SQLite repeats a refused lock, so the wait is short if another one has just failed. */
    uint64_t until_ms = clock_ms() + (clock_ms() - v->confirmed->stuck_ms < RETRY_WITHIN_MS ? RETRY_SHOW_MS : SHOW_MS);

    pthread_mutex_lock(&v->mutex);

    /* The counters are compared by their difference, because they wrap around. */
    while (rv == DUST_OK && (int32_t)(v->facts.counter - counter) < 0 && !view_refresh(v)) {
        if (clock_ms() >= until_ms || !caller_is_waiting(c)) {
            v->confirmed->stuck_ms = clock_ms();
            rv = err_set(&e, DUST_BUSY,
                "a read was refused, because another connection of the program holds a lock that keeps the newest "
                "commit from being shown");
        }
        view_unlock(v);
        poll(NULL, 0, 1);
        pthread_mutex_lock(&v->mutex);
    }
    if (rv != DUST_OK) {
        view_complain(v, 0, e.text);
    }
    view_unlock(v);
    return rv == DUST_OK ? 0 : EAGAIN;
}

/* ---- locks ---- */

/* Returns whether SQLite begins a read transaction with this lock. In WAL mode, SHARED on the database is held for as
 * long as the connection is open. */
static bool begins_read(const struct view *v, enum view_file file, const struct flock *lock)
{
    return lock->l_type == F_RDLCK && (file == VIEW_INDEX ? lock_is_on_read_marks(lock)
                                                          : lock->l_start == LOCK_BYTE_SHARED &&
                                                                (v->status_page->flags & STATUS_PAGE_ROLLBACK) != 0);
}

/* Returns whether a read on this descriptor has to wait for a confirmation. It uses up one that is left from the
 * previous attempt. */
static bool needs_confirmation(struct confirmed *r, pid_t process, int fd)
{
    struct locker *l;
    bool needs;

    pthread_mutex_lock(&r->mutex);
    l = *find(r, process, fd);
    needs = l == NULL || (!l->is_inside && !l->has_confirmed);
    if (l != NULL) {
        l->has_confirmed = false;
    }
    pthread_mutex_unlock(&r->mutex);
    return needs;
}

/* Takes or releases a lock on the locker's own descriptor. If that fails, it releases the locks of closed descriptors,
 * and tries once more. */
static int apply(struct confirmed *r, struct locker *l, enum view_file file, struct flock lock)
{
    lock.l_pid = 0;
    if (fcntl(l->own, F_OFD_SETLK, &lock) != 0 && (!sweep(r, l) || fcntl(l->own, F_OFD_SETLK, &lock) != 0)) {
        return EAGAIN;
    }
    if (lock_covers(&lock, file == VIEW_INDEX ? WAL_LOCK_WRITE : LOCK_BYTE_SHARED)) {
        l->is_inside = lock.l_type != F_UNLCK;
    }
    return 0;
}

static uint32_t count_changes(struct view *v)
{
    uint32_t changes;

    pthread_mutex_lock(&v->mutex);
    changes = wal_index_changes(&v->index);
    pthread_mutex_unlock(&v->mutex);
    return changes;
}

/* Takes or releases a lock for the program, on this process's own descriptor. A lock that begins a read first waits for
 * a confirmation. */
int confirmed_lock(struct view *v, const struct caller *c, enum view_file file, const struct flock *lock)
{
    struct confirmed *r = v->confirmed;
    pid_t process = caller_process(c);
    bool confirms = begins_read(v, file, lock) && needs_confirmation(r, process, (int)c->args[0]);
    uint32_t changes = confirms ? count_changes(v) : 0;
    int error = confirms ? confirm(v, c) : 0;
    /* If the WAL has changed during the confirmation, SQLite drops this lock and takes another for the same read. */
    bool begins_again = confirms && file == VIEW_INDEX && count_changes(v) != changes;
    struct locker *l;

    if (error == 0 && !(file == VIEW_INDEX && lock_is_on_read_marks(lock))) {
        confirmed_sweep(r);
        error = view_prepare_lock(v, c, file, lock);
    }
    if (error != 0) {
        return error;
    }
    pthread_mutex_lock(&r->mutex);
    l = find_or_add(v, process, (int)c->args[0], file);
    error = l != NULL ? apply(r, l, file, *lock) : ENOLCK;
    if (l != NULL && confirms) {
        l->has_confirmed = begins_again;
    }
    pthread_mutex_unlock(&r->mutex);
    return error;
}
