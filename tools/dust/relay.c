#include "tools/dust/relay.h"

#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tools/run/keeper.h"
#include "tools/view/server.h"

#define PATIENCE_MS 2000

static struct {
    const struct guardian *guardian;
    sigset_t signals;
    pthread_mutex_t mutex; /* held while the program is being launched */
    bool is_running;
    bool hangs_up; /* SIGHUP is likely to mean that a terminal has gone, and not to ask for a reload */
    atomic_bool is_opening, is_finishing, has_sighup;
    atomic_int stop_signal;
    int fatal_signal;
} relay = {.mutex = PTHREAD_MUTEX_INITIALIZER};

static _Noreturn void die_of(int number)
{
    sigset_t one;

    sigemptyset(&one);
    sigaddset(&one, number);
    prctl(PR_SET_DUMPABLE, 0); /* a core file of this process would overwrite the program's */
    signal(number, SIG_DFL);
    pthread_sigmask(SIG_UNBLOCK, &one, NULL);
    raise(number);
    _exit(128 + number); /* process 1 does not die of its own signal */
}

/* The terminal sends its signals to the whole process group, except for a hang-up, which only a session's leader gets. */
static bool program_has_it_too(const siginfo_t *info)
{
    return info->si_code == SI_KERNEL && (info->si_signo != SIGHUP || getsid(0) != getpid());
}

static void *take_signals(void *unused)
{
    for (;;) {
        siginfo_t info;
        int none = 0, number = sigwaitinfo(&relay.signals, &info);
        bool ends = number == SIGTERM || number == SIGINT || number == SIGQUIT, is_running;

        if (number == SIGHUP) {
            relay.has_sighup = true;
        }
        pthread_mutex_lock(&relay.mutex);
        is_running = relay.is_running;
        if (ends || (number == SIGHUP && !is_running && (info.si_code == SI_KERNEL || relay.hangs_up))) {
            ends = true;
            atomic_compare_exchange_strong(&relay.stop_signal, &none, number);
        }
        if (number > 0 && is_running && !program_has_it_too(&info)) {
            guardian_signal(relay.guardian, number);
        }
        pthread_mutex_unlock(&relay.mutex);
        if (ends && !is_running) {
            poll(NULL, 0, relay.is_opening ? 0 : PATIENCE_MS);
        }
        if (ends && !is_running && !relay.is_finishing) {
            die_of(number);
        }
    }
    return unused;
}

bool relay_start(const struct guardian *guardian)
{
    static const int left_alone[] = {
        SIGTSTP, SIGTTIN, SIGTTOU, SIGCONT, SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGABRT, SIGTRAP, SIGSYS, SIGCHLD};
    static const int ending[] = {SIGINT, SIGQUIT};
    struct sigaction inherited;
    pthread_t thread;

    relay.guardian = guardian;
    relay.is_opening = true;
    relay.hangs_up = (isatty(STDIN_FILENO) || isatty(STDERR_FILENO)) && sigaction(SIGHUP, NULL, &inherited) == 0 &&
                     inherited.sa_handler != SIG_IGN;
    sigfillset(&relay.signals);
    for (size_t i = 0; i < sizeof left_alone / sizeof left_alone[0]; i++) {
        sigdelset(&relay.signals, left_alone[i]);
    }
    for (size_t i = 0; i < sizeof ending / sizeof ending[0]; i++) { /* a shell's background job ignores them */
        if (sigaction(ending[i], NULL, &inherited) == 0 && inherited.sa_handler == SIG_IGN) {
            sigdelset(&relay.signals, ending[i]);
        }
    }
    signal(SIGCHLD, SIG_DFL);
    pthread_sigmask(SIG_BLOCK, &relay.signals, NULL);
    sigdelset(&relay.signals, SERVER_SIGNAL);
    return pthread_create(&thread, NULL, take_signals, NULL) == 0 && pthread_detach(thread) == 0;
}

void relay_opened(void)
{
    relay.is_opening = false;
}

int relay_stop_signal(void)
{
    return relay.stop_signal;
}

bool relay_take_sighup(void)
{
    return atomic_exchange(&relay.has_sighup, false);
}

bool relay_launching(void)
{
    pthread_mutex_lock(&relay.mutex);
    if (relay.stop_signal != 0) {
        pthread_mutex_unlock(&relay.mutex);
        return false;
    }
    return true;
}

void relay_launched(void)
{
    relay.is_running = true;
    pthread_mutex_unlock(&relay.mutex);
}

void relay_ended(void)
{
    pthread_mutex_lock(&relay.mutex);
    relay.is_running = false;
    pthread_mutex_unlock(&relay.mutex);
}

int relay_finish(int status)
{
    relay.is_finishing = true;
    relay.fatal_signal = WIFSIGNALED(status) ? WTERMSIG(status) : 0;
    return WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status);
}

static void at_the_very_end(int code, void *unused)
{
    int final_code = relay.guardian != NULL ? keeper_stop(code) : code;

    (void)unused;
    if (relay.fatal_signal != 0) {
        die_of(relay.fatal_signal);
    }
    if (final_code != code) {
        exit(final_code); /* as in tools/run/keeper_client.c */
    }
}

/* A handler that is registered before the libraries start runs after their destructors, and so after libdust has stopped. */
static void register_early(void)
{
    on_exit(at_the_very_end, NULL);
}

__attribute__((section(".preinit_array"), used)) static void (*const early)(void) = register_early;
