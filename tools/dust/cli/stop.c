/* See stop.h. */
#include "tools/dust/cli/stop.h"

#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/eventfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tools/dust/cli/ready.h"
#include "tools/dust/cli/unfinished.h"
#include "tools/dust/common/complain.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"

#define STOP_CHECK_MS 500
#define AFTER_SAVE_MS 200
#define NOTHING_TO_SAVE (-1)
#define PROBE_MS 300

static struct {
    sigset_t signals;
    unsigned manner;
    int wakeup;
    const char *_Atomic path; /* NULL: the state is "at once" */
    void (*_Atomic clean_up)(void);
    int (*_Atomic status)(void);
    int (*_Atomic save)(void);
    void (*reload)(void);
    atomic_bool finishing, wants_reload;
    atomic_int requested;
    _Atomic uint64_t requested_ms;
} stop;

static void clean_up(void)
{
    void (*step)(void) = atomic_load(&stop.clean_up);

    if (step != NULL) {
        step();
    }
    unfinished_abandon();
}

/* Ends the process from the signal thread, after the clean-up step. `saved` is the exit code of the last upload, or
 * NOTHING_TO_SAVE. */
static void end_process(int number, int saved)
{
    clean_up();
    if ((stop.manner & STOP_SERVICE) != 0) {
        int (*status)(void) = atomic_load(&stop.status);
        int code = status != NULL ? status() : EXIT_OK;

        log_event("received %s while waiting, stopping", number == SIGINT ? "SIGINT" : "SIGTERM");
        _exit(code != EXIT_OK || saved == NOTHING_TO_SAVE ? code : saved);
    }
    if (saved != NOTHING_TO_SAVE) {
        _exit(saved);
    }

    /* Any other command dies of the signal, so that its shell sees why it has ended. */
    pthread_sigmask(SIG_UNBLOCK, &stop.signals, NULL);
    raise(number);
    _exit(128 + number); /* process 1 does not die of its own signal */
}

void stop_request(int number)
{
    atomic_store(&stop.requested_ms, clock_ms());
    atomic_store(&stop.requested, number);
    eventfd_write(stop.wakeup, 1);
}

void stop_request_reload(void)
{
    atomic_store(&stop.wants_reload, true);
    eventfd_write(stop.wakeup, 1);
}

int stop_rescue(void)
{
    int (*save)(void) = atomic_load(&stop.save);
    int saved = save != NULL ? save() : EXIT_OK;

    clean_up();
    return saved;
}

static int await_stop_signal(void)
{
    for (;;) {
        int number = sigwaitinfo(&stop.signals, NULL);

        if (number == SIGHUP && (stop.manner & STOP_SIGHUP_RELOADS) != 0) {
            stop_request_reload();
        } else if (number > 0) {
            return number;
        }
    }
}

/* Makes the last upload, if there is one, and returns its exit code or NOTHING_TO_SAVE. */
static int save_before_ending(void)
{
    int (*save)(void) = atomic_load(&stop.save);
    int saved;

    if (save == NULL || atomic_load(&stop.finishing)) {
        return NOTHING_TO_SAVE;
    }
    saved = save();

    /* The main thread may have been waiting for the same, so it gets its time once more. */
    poll(NULL, 0, AFTER_SAVE_MS);
    return saved;
}

/* Is the signal thread. It waits for a signal to stop, and ends the process unless the main thread does so in order. */
static void *take_signal(void *unused)
{
    char why[READY_TEXT_MAX];
    const char *path;
    int number = await_stop_signal(), saved = NOTHING_TO_SAVE;

    (void)unused;
    path = atomic_load(&stop.path);
    if (path != NULL) {
        stop_request(number);

        /* Leave the stop to the main thread while the member is ready. Otherwise that thread might wait for ever. */
        do {
            poll(NULL, 0, STOP_CHECK_MS);
        } while (!atomic_load(&stop.finishing) && ready_probe(path, PROBE_MS, why));
        saved = save_before_ending();
    }
    if (!atomic_load(&stop.finishing)) {
        end_process(number, saved);
    }
    return NULL;
}

static void take_unless_ignored(int number, bool always)
{
    struct sigaction inherited;

    if (always || sigaction(number, NULL, &inherited) != 0 || inherited.sa_handler != SIG_IGN) {
        sigaddset(&stop.signals, number);
    }
}

bool stop_init(unsigned manner)
{
    pthread_t thread;

    stop.manner = manner;
    stop.wakeup = fd_high(eventfd(0, EFD_CLOEXEC));
    if ((manner & STOP_NO_SIGNALS) != 0) {
        return stop.wakeup >= 0;
    }
    sigemptyset(&stop.signals);
    sigaddset(&stop.signals, SIGTERM);
    take_unless_ignored(SIGINT, (manner & (STOP_SERVICE | STOP_ALWAYS_SIGINT)) != 0);
    take_unless_ignored(SIGHUP, (manner & STOP_SIGHUP_RELOADS) != 0);
    pthread_sigmask(SIG_BLOCK, &stop.signals, NULL);
    return stop.wakeup >= 0 && pthread_create(&thread, NULL, take_signal, NULL) == 0 && pthread_detach(thread) == 0;
}

void stop_on_sighup(void (*reload)(void))
{
    stop.reload = reload;
}

void stop_exit_with(int (*status)(void))
{
    atomic_store(&stop.status, status);
}

void stop_orderly(const char *path)
{
    atomic_store(&stop.path, path);
}

void stop_before_ending(void (*step)(void))
{
    atomic_store(&stop.clean_up, step);
}

void stop_save_with(int (*save)(void))
{
    atomic_store(&stop.save, save);
}

uint64_t stop_requested_ms(void)
{
    return atomic_load(&stop.requested_ms);
}

void stop_finishing(void)
{
    atomic_store(&stop.finishing, true);
}

int stop_requested(void)
{
    return atomic_load(&stop.requested);
}

void stop_reap_orphans(void)
{
    while (waitpid(-1, NULL, WNOHANG | __WNOTHREAD) > 0) {
    }
}

/* Sleeps for `ms` or until a stop is requested, and meanwhile runs the reload that a SIGHUP asks for. */
int stop_wait(int ms)
{
    uint64_t until = clock_ms() + (uint64_t)ms;

    /* Process 1 of a container inherits all orphans, which would stay as zombies. */
    if (gettid() == 1) {
        stop_reap_orphans();
    }
    while (stop_requested() == 0) {
        uint64_t now = clock_ms();
        eventfd_t count;

        if (stop.reload != NULL && atomic_exchange(&stop.wants_reload, false)) {
            stop.reload();
        } else if (poll(&(struct pollfd){.fd = stop.wakeup, .events = POLLIN}, 1,
                       now < until ? (int)(until - now) : 0) > 0) {
            eventfd_read(stop.wakeup, &count);
        } else {
            break;
        }
    }
    return stop_requested();
}
