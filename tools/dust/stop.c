/* See stop.h. */
#include "tools/dust/stop.h"

#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "tools/common/complain.h"
#include "tools/dust/ready.h"
#include "vfs/util/fd.h"

#define STOP_PATIENCE_MS 500
#define PROBE_MS 300

static struct {
    sigset_t signals;
    bool is_service;
    int wakeup;
    const char *_Atomic path; /* NULL: the state is "at once" */
    void (*_Atomic clean_up)(void);
    atomic_bool finishing;
    atomic_int requested;
    _Atomic pid_t sender; /* 0: any */
} stop;

static void end_process(int number)
{
    void (*clean_up)(void) = atomic_load(&stop.clean_up);

    if (clean_up != NULL) {
        clean_up();
    }
    if (stop.is_service) {
        log_event("received %s while waiting, stopping", number == SIGINT ? "SIGINT" : "SIGTERM");
        _exit(0);
    }
    pthread_sigmask(SIG_UNBLOCK, &stop.signals, NULL);
    raise(number);
    _exit(128 + number); /* process 1 does not die of its own signal */
}

static void *take_signal(void *unused)
{
    char why[READY_TEXT_MAX];
    const char *path;
    siginfo_t info;
    int number;

    (void)unused;
    do {
        number = sigwaitinfo(&stop.signals, &info);
    } while (number < 0 || (atomic_load(&stop.sender) != 0 && info.si_pid != atomic_load(&stop.sender)));
    path = atomic_load(&stop.path);
    if (path != NULL) {
        atomic_store(&stop.requested, number);
        eventfd_write(stop.wakeup, 1);
        do {
            poll(NULL, 0, STOP_PATIENCE_MS);
        } while (!atomic_load(&stop.finishing) && ready_probe(path, PROBE_MS, why));
    }
    if (!atomic_load(&stop.finishing)) {
        end_process(number);
    }
    return NULL;
}

bool stop_init(bool is_service, bool always_sigint)
{
    struct sigaction inherited;
    pthread_t thread;

    stop.is_service = is_service;
    sigemptyset(&stop.signals);
    sigaddset(&stop.signals, SIGTERM);
    /* A shell makes its background jobs ignore SIGINT. */
    if (is_service || always_sigint || sigaction(SIGINT, NULL, &inherited) != 0 || inherited.sa_handler != SIG_IGN) {
        sigaddset(&stop.signals, SIGINT);
    }
    stop.wakeup = fd_high(eventfd(0, EFD_CLOEXEC));
    pthread_sigmask(SIG_BLOCK, &stop.signals, NULL);
    return stop.wakeup >= 0 && pthread_create(&thread, NULL, take_signal, NULL) == 0 && pthread_detach(thread) == 0;
}

void stop_only_from(pid_t sender)
{
    atomic_store(&stop.sender, sender);
}

void stop_orderly(const char *path)
{
    atomic_store(&stop.path, path);
}

void stop_before_ending(void (*clean_up)(void))
{
    atomic_store(&stop.clean_up, clean_up);
}

void stop_finishing(void)
{
    atomic_store(&stop.finishing, true);
}

int stop_requested(void)
{
    return atomic_load(&stop.requested);
}

int stop_wait(int ms)
{
    poll(&(struct pollfd){.fd = stop.wakeup, .events = POLLIN}, 1, ms);
    return stop_requested();
}
