/* Threads that answer the trapped calls. The kernel wakes every thread that waits for a call, so only a few do.
 *
 *   receiving ──a call──▶ serving ──it is answered──▶ receiving, or resting if RECEIVERS_MAX receive already
 *   resting ──the last receiver has got a call──▶ receiving
 *
 * Invariant: a call that waits holds up no other, as long as the limit on threads is not reached. */
#include "tools/dust/run/view/server.h"

#include <errno.h>
#include <linux/openat2.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "tools/dust/run/view/file_calls.h"
#include "tools/dust/run/view/flushes.h"
#include "tools/dust/run/view/listing.h"
#include "tools/dust/run/view/name_calls.h"
#include "tools/dust/run/view/path_calls.h"
#include "tools/dust/run/view/super_journal.h"
#include "vfs/util/fd.h"
#include "vfs/util/thread.h"

/* Since Linux 6.6. The answer then runs on the caller's core, which saves a wake-up. */
#ifndef SECCOMP_IOCTL_NOTIF_SET_FLAGS
#define SECCOMP_IOCTL_NOTIF_SET_FLAGS SECCOMP_IOW(4, __u64)
#define SECCOMP_USER_NOTIF_FD_SYNC_WAKE_UP (1UL << 0)
#endif

#define WORKING_THREADS_MAX 64U
#define THREADS_MAX 1024U /* with those that wait in a flush, which must not hold up other calls */
#define RECEIVERS_MAX 2U  /* with one, each call would have to wake the next receiver */
#define RESEND_MS 5U

struct server {
    int listener;
    struct view_table list;
    atomic_bool is_stopping;
    atomic_uint n_receiving;
    pthread_mutex_t mutex;
    pthread_cond_t is_needed;
    unsigned n_resting, n_called; /* those that are called count as receiving, and have yet to wake */
    pthread_t threads[THREADS_MAX];
    unsigned n_threads;
};

static struct given_path in_cwd(const struct caller *c, int argument)
{
    return (struct given_path){AT_FDCWD, c->args[argument]};
}

static struct given_path in_directory(const struct caller *c, int argument)
{
    return (struct given_path){(int)c->args[argument], c->args[argument + 1]};
}

static int64_t open_file(struct view_table *list, const struct caller *c, struct open_call call)
{
    int64_t answer = path_call_open(list, c, call);

    return answer != ANSWER_PASS ? answer : flushes_open(list, c, call);
}

static int64_t open_path(
    struct view_table *list, const struct caller *c, struct given_path path, int flags, mode_t mode)
{
    return open_file(list, c, (struct open_call){path.dirfd, path.address, flags, mode, 0});
}

/* The filter cannot see the flags of openat2. A program that gets ENOSYS uses openat instead. */
static int64_t open_restricted(struct view_table *list, const struct caller *c)
{
    struct open_how how;

    if (c->args[3] < sizeof how) {
        return -EINVAL;
    }
    if (!caller_read(c, c->args[2], &how, sizeof how)) {
        return errno == EFAULT ? -EFAULT : -ENOSYS;
    }
    return open_file(
        list, c, (struct open_call){(int)c->args[0], c->args[1], (int)how.flags, (mode_t)how.mode, how.resolve});
}

static int64_t unlink_path(struct view_table *list, const struct caller *c, struct given_path path)
{
    int64_t answer = super_journal_unlink(list, c, path.dirfd, path.address);

    return answer != ANSWER_PASS ? answer : name_call_unlink(list, c, path);
}

/* Answers a call on a descriptor. Outside the view's blocks, the filter traps calls on descriptors only for the sake of
 * --files. */
static int64_t call_on_descriptor(struct view_table *list, const struct caller *c)
{
    if (!list->settings.filter->traps_flushes ||
        filter_range_of(list->settings.filter, (int)c->args[0]) != RANGE_NONE) {
        return file_call(list, c);
    }
    switch (c->call) {
    case SYS_fsync:
    case SYS_fdatasync:
        return flushes_descriptor(list, c);
    case SYS_pwritev2:
        return flushes_write(list, c);
    case SYS_ftruncate:
    case SYS_fallocate:
    case SYS_fcntl:
        return flushes_edit(list, c);
    default:
        return file_call(list, c); /* its descriptor is in another argument */
    }
}

static int64_t truncate_path(struct view_table *list, const struct caller *c)
{
    int64_t answer = name_call_truncate(list, c, in_cwd(c, 0), (int64_t)c->args[1]);

    if (answer != ANSWER_PASS) {
        return answer;
    }
    return flushes_open(list, c, (struct open_call){AT_FDCWD, c->args[0], O_RDWR, 0, 0});
}

/* Passes a call to its handler, and returns the answer. *is_on_path becomes false for a call on a descriptor of a
 * file. */
static int64_t dispatch(struct view_table *list, const struct caller *c, bool *is_on_path)
{
    switch (c->call) {
#ifdef SYS_open
    case SYS_open:
        return open_path(list, c, in_cwd(c, 0), (int)c->args[1], (mode_t)c->args[2]);
    case SYS_creat:
        return open_path(list, c, in_cwd(c, 0), O_CREAT | O_WRONLY | O_TRUNC, (mode_t)c->args[1]);
    case SYS_unlink:
        return unlink_path(list, c, in_cwd(c, 0));
    case SYS_rmdir:
        return name_call_rmdir(list, c, in_cwd(c, 0));
    case SYS_link:
        return name_call_link(list, c, in_cwd(c, 0), in_cwd(c, 1));
    case SYS_rename:
        return name_call_rename(list, c, in_cwd(c, 0), in_cwd(c, 1), 0);
#endif
    case SYS_openat:
        return open_path(list, c, in_directory(c, 0), (int)c->args[2], (mode_t)c->args[3]);
    case SYS_openat2:
        return open_restricted(list, c);
    case SYS_unlinkat:
        return ((c->args[2] & AT_REMOVEDIR) != 0 ? name_call_rmdir : unlink_path)(list, c, in_directory(c, 0));
    case SYS_getdents64:
        return listing_call(list, c);
    case SYS_truncate:
        return truncate_path(list, c);
    case SYS_linkat:
        return name_call_link(list, c, in_directory(c, 0), in_directory(c, 2));
#ifdef SYS_renameat
    case SYS_renameat:
        return name_call_rename(list, c, in_directory(c, 0), in_directory(c, 2), 0);
#endif
    case SYS_renameat2:
        return name_call_rename(list, c, in_directory(c, 0), in_directory(c, 2), (unsigned)c->args[4]);
    case SYS_msync:
        return flushes_mapping(list, c);
    case SYS_sync:
    case SYS_syncfs:
        return flushes_all(list, c);
    default:
        *is_on_path = false;
        return call_on_descriptor(list, c);
    }
}

/* Works out the answer to one call, and makes sure that it will arrive if the call must not be repeated. */
static int64_t serve(struct view_table *list, const struct caller *c)
{
    bool is_on_path = true;
    int64_t answer;

    if (list->has_failed && c->call != SYS_close) {
        return -EIO;
    }
    answer = dispatch(list, c, &is_on_path);
    if (answer != ANSWER_PASS && (is_on_path || c->call == SYS_close)) {
        caller_hold(c);
    }
    return answer;
}

static void *receive(void *arg);

/* The caller holds the mutex. */
static bool start_thread(struct server *s)
{
    bool has_room = s->n_threads < THREADS_MAX && s->n_threads < WORKING_THREADS_MAX + s->list.n_flushing;

    if (s->is_stopping || !has_room || thread_begin(&s->threads[s->n_threads], receive, s) != 0) {
        return false;
    }
    s->n_threads++;
    return true;
}

/* Wakes a resting thread to receive calls, or else starts one. Returns false if it can do neither. */
static bool add_receiver(struct server *s)
{
    bool is_added = true;

    pthread_mutex_lock(&s->mutex);
    s->n_receiving++;
    if (s->n_resting != 0) {
        s->n_resting--;
        s->n_called++;
        pthread_cond_signal(&s->is_needed);
    } else if (!start_thread(s)) {
        s->n_receiving--;
        is_added = false;
    }
    pthread_mutex_unlock(&s->mutex);
    return is_added;
}

/* Sleeps until this thread is needed, if enough others are receiving. The calling thread counts as receiving, before
 * and after. */
static void rest_if_spare(struct server *s)
{
    if (s->n_receiving <= RECEIVERS_MAX) {
        return;
    }
    pthread_mutex_lock(&s->mutex);

    /* The others may all have got a call since the test. If one gets it later, it finds this thread resting. */
    if (--s->n_receiving == 0) {
        s->n_receiving++;
    } else {
        s->n_resting++;
        while (s->n_called == 0 && !s->is_stopping) {
            pthread_cond_wait(&s->is_needed, &s->mutex);
        }
        s->n_called -= s->n_called != 0;
    }
    pthread_mutex_unlock(&s->mutex);
}

/* The main loop of each thread: receives a call and answers it, until the server stops. */
static void *receive(void *arg)
{
    struct server *s = arg;
    struct caller c;
    sigset_t stop;

    sigemptyset(&stop);
    sigaddset(&stop, SERVER_SIGNAL);
    while (!s->is_stopping) {
        int64_t answer;

        /* The signal to stop may interrupt only the wait, and never the work on a call. */
        pthread_sigmask(SIG_UNBLOCK, &stop, NULL);
        if (!caller_receive(&c, s->listener)) {
            if (errno != EINTR) { /* the caller was interrupted, or all have gone */
                struct pollfd listener = {.fd = s->listener, .events = POLLIN};

                /* Once all callers have gone, receiving fails at once. Pause then, so as not to spin. */
                poll(NULL, 0, poll(&listener, 1, 0) > 0 && (listener.revents & POLLIN) == 0 ? (int)RESEND_MS : 0);
            }
            continue;
        }
        pthread_sigmask(SIG_BLOCK, &stop, NULL);

        /* This call may wait for long, so some other thread has to be receiving meanwhile. */
        if (--s->n_receiving == 0) {
            add_receiver(s);
        }
        answer = serve(&s->list, &c);
        s->n_receiving++;
        caller_answer(&c, answer);
        rest_if_spare(s);
    }
    return NULL;
}

static void on_stop(int number)
{
    (void)number;
}

/* Sets up the table of views, and starts the first thread that receives the program's trapped calls. */
struct server *server_start(int listener, struct view_settings settings)
{
    struct server *s = calloc(1, sizeof *s);

    if (s == NULL) {
        close(listener);
        return NULL;
    }
    fd_raise_limit(); /* this process has a descriptor for each of the program's (lockers.h) */
    s->listener = listener;
    view_table_init(&s->list, settings);
    pthread_mutex_init(&s->mutex, NULL);
    pthread_cond_init(&s->is_needed, NULL);

    /* The handler does nothing. The signal only has to interrupt a thread's wait for a call. */
    sigaction(SERVER_SIGNAL, &(struct sigaction){.sa_handler = on_stop}, NULL);
    ioctl(listener, SECCOMP_IOCTL_NOTIF_SET_FLAGS, SECCOMP_USER_NOTIF_FD_SYNC_WAKE_UP);
    if (!add_receiver(s)) {
        server_stop(s);
        return NULL;
    }
    return s;
}

enum stuck_cause server_stuck_cause(struct server *s)
{
    return s != NULL ? view_table_stuck_cause(&s->list) : STUCK_NOT;
}

/* Wakes and joins all of the server's threads, and then closes the views and the listener. */
void server_stop(struct server *s)
{
    if (s == NULL) {
        return;
    }
    pthread_mutex_lock(&s->mutex);
    s->is_stopping = true;
    s->list.is_closing = true;
    pthread_cond_broadcast(&s->is_needed);
    pthread_mutex_unlock(&s->mutex);
    for (unsigned i = 0; i < s->n_threads; i++) {
        do { /* the signal may come just before the thread begins to wait */
            pthread_kill(s->threads[i], SERVER_SIGNAL);
        } while (pthread_tryjoin_np(s->threads[i], NULL) == EBUSY && poll(NULL, 0, 1) >= 0);
    }
    while (s->list.n_filling != 0) { /* each ends after its present step */
        poll(NULL, 0, 1);
    }
    view_table_free(&s->list);
    close(s->listener);
    pthread_cond_destroy(&s->is_needed);
    pthread_mutex_destroy(&s->mutex);
    free(s);
}
