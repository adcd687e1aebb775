#include "tools/dust/run/signals.h"

#include <assert.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tools/dust/cli/stop.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/processes.h"
#include "tools/dust/run/pause/left_databases.h"
#include "tools/dust/run/reload_watch.h"
#include "tools/dust/run/view/server.h"
#include "vfs/util/clock.h"

#define GIVE_UP_MS 2000U
#define LOOK_MS 50
#define ECHO_MS 250U       /* a wrapper may pass on a signal that this process has had too */
#define SIGWINCH_MS 30000U /* for the program to exit upon it */

static struct {
    const struct launcher *launcher;
    sigset_t signals;
    pthread_mutex_t mutex; /* held while the program is being launched */
    bool is_running;
    pid_t program; /* its first process, while it is running */
    bool hangs_up; /* SIGHUP is likely to mean that a terminal has gone, and not to ask for a reload */
    atomic_bool is_opening, is_finishing, has_sighup, is_repeated;
    atomic_int stop_signal;
    atomic_int status;                    /* to give up with, as from waitpid */
    _Atomic uint64_t stop_ms, give_up_ms; /* 0: not yet */
    uint64_t sigwinch_ms;
    int fatal_signal;
} state = {.mutex = PTHREAD_MUTEX_INITIALIZER};

/* Ends this process by the signal, so that its parent sees the same ending as the program's. */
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

/* Returns whether the program has received this signal itself. The terminal sends its signals to the whole process
 * group, except for a hang-up, which only a session's leader gets. */
static bool program_has_it_too(const siginfo_t *info)
{
    return info->si_code == SI_KERNEL && (info->si_signo != SIGHUP || getsid(0) != getpid());
}

/* Notes a request to stop, and whether it repeats an earlier one. The mutex is held. */
static void note_stop(int number)
{
    if (state.stop_signal == 0) {
        state.stop_ms = clock_ms();
        state.status = state.stop_signal = number;
    } else if (clock_ms() - state.stop_ms >= ECHO_MS) {
        state.is_repeated = true;
    }
}

static void note_sigwinch(void)
{
    if (state.sigwinch_ms == 0 && !state.is_running) {
        log_notice("ignoring SIGWINCH. If it is meant to stop this container, set STOPSIGNAL SIGTERM");
    }
    state.sigwinch_ms = clock_ms();
}

/* Passes a signal on to the program, except a SIGHUP that is meant for dust and would kill it. The mutex is held. */
static void pass_on(int number, bool asks_for_reload)
{
    if (asks_for_reload && process_has_default_action(state.program, number)) {
        log_notice("this SIGHUP only reloads dust's changed files, because it would kill the program. The next "
                   "one is passed on");
        return;
    }
    launcher_pass_on(state.launcher, number);
}

/* Handles one signal: it notes a request to stop or to reload, and passes the signal on to a running program. */
static void take(const siginfo_t *info)
{
    int number = info->si_signo;
    bool ends = number == SIGTERM || number == SIGINT || number == SIGQUIT;
    bool asks_for_reload = number == SIGHUP && info->si_code != SI_KERNEL && reload_watch_explains_sighup();

    if (number == SIGHUP) {
        state.has_sighup = true;
    }
    pthread_mutex_lock(&state.mutex);

    /* Without a program to decide, a SIGHUP from a terminal that has gone ends this process too. */
    if (ends || (number == SIGHUP && !state.is_running && (info->si_code == SI_KERNEL || state.hangs_up))) {
        note_stop(number);

        /* No program has to stop first, so limit how long the main thread may take to end the process. */
        if (!state.is_running && state.give_up_ms == 0) {
            state.give_up_ms = clock_ms() + (state.is_opening ? 0 : GIVE_UP_MS);
        }
    }

    /* This may be a container's stop signal. signals_ended() decides that from the program's reaction. */
    if (number == SIGWINCH && getpid() == 1 && info->si_code != SI_KERNEL) {
        note_sigwinch();
    }
    if (state.is_running && !program_has_it_too(info)) {
        pass_on(number, asks_for_reload);
    }
    pthread_mutex_unlock(&state.mutex);
}

void signals_give_up(void)
{
    int saved = stop_rescue(), status = state.status;

    if (WIFSIGNALED(status)) {
        die_of(WTERMSIG(status));
    }
    _exit(status != 0 ? WEXITSTATUS(status) : saved);
}

/* The first process may have gone by now, as after `trap 'kill 0' EXIT`. */
static bool is_from_program(const siginfo_t *info)
{
    bool is_first;

    if (!state.launcher->shares_group || info->si_code != SI_USER || info->si_pid == 0) {
        return false;
    }
    pthread_mutex_lock(&state.mutex);
    is_first = info->si_pid == state.program;
    pthread_mutex_unlock(&state.mutex);
    return is_first || process_descends_from(info->si_pid, state.launcher->pid);
}

static void *take_signals(void *unused)
{
    static const struct timespec look = {.tv_nsec = LOOK_MS * 1000000L};

    for (;;) {
        siginfo_t info;

        if (sigtimedwait(&state.signals, &info, state.stop_signal != 0 ? &look : NULL) > 0 && !is_from_program(&info)) {
            take(&info);
        }
        if (state.give_up_ms != 0 && clock_ms() >= state.give_up_ms && !state.is_finishing) {
            signals_give_up();
        }
    }
    return unused;
}

/* Blocks the signals that this file handles, and starts the thread that takes them. */
bool signals_start(const struct launcher *launcher)
{
    static const int left_alone[] = {
        SIGTSTP, SIGTTIN, SIGTTOU, SIGCONT, SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGABRT, SIGTRAP, SIGSYS, SIGCHLD};
    static const int ending[] = {SIGINT, SIGQUIT};
    struct sigaction inherited;
    pthread_t thread;

    state.launcher = launcher;
    state.is_opening = true;
    state.hangs_up = (isatty(STDIN_FILENO) || isatty(STDERR_FILENO)) && sigaction(SIGHUP, NULL, &inherited) == 0 &&
                     inherited.sa_handler != SIG_IGN;

    /* Take all signals, except those of job control, of faults, and of children. */
    sigfillset(&state.signals);
    for (size_t i = 0; i < sizeof left_alone / sizeof left_alone[0]; i++) {
        sigdelset(&state.signals, left_alone[i]);
    }
    for (size_t i = 0; i < sizeof ending / sizeof ending[0]; i++) { /* a shell's background job ignores them */
        if (sigaction(ending[i], NULL, &inherited) == 0 && inherited.sa_handler == SIG_IGN) {
            sigdelset(&state.signals, ending[i]);
        }
    }
    signal(SIGCHLD, SIG_DFL);
    pthread_sigmask(SIG_BLOCK, &state.signals, NULL);

    /* The view's signal stays blocked here, but the new thread must not take it. */
    sigdelset(&state.signals, SERVER_SIGNAL);
    return pthread_create(&thread, NULL, take_signals, NULL) == 0 && pthread_detach(thread) == 0;
}

void signals_opened(void)
{
    state.is_opening = false;
}

int signals_stop_signal(void)
{
    return state.stop_signal;
}

uint64_t signals_stop_ms(void)
{
    return state.stop_ms;
}

bool signals_stop_is_repeated(void)
{
    return state.is_repeated;
}

void signals_limit_next_step(void)
{
    assert(!state.is_running);
    if (state.stop_signal != 0) {
        state.give_up_ms = clock_ms() + GIVE_UP_MS;
    }
}

bool signals_take_sighup(void)
{
    return atomic_exchange(&state.has_sighup, false);
}

bool signals_launching(void)
{
    pthread_mutex_lock(&state.mutex);
    if (state.stop_signal != 0) {
        pthread_mutex_unlock(&state.mutex);
        return false;
    }

    /* The mutex stays locked until signals_launched(), so that a signal waits for the program. */
    return true;
}

void signals_launched(pid_t program)
{
    state.program = program;
    state.is_running = true;
    state.sigwinch_ms = 0;
    pthread_mutex_unlock(&state.mutex);
}

void signals_ended(int status)
{
    pthread_mutex_lock(&state.mutex);
    if (status == 0 && state.sigwinch_ms != 0 && clock_ms() - state.sigwinch_ms < SIGWINCH_MS &&
        state.stop_signal == 0) {
        note_stop(SIGWINCH);
        kill(getpid(), SIGWINCH); /* wakes the thread, which has to watch the time from now on */
    }
    state.status = status;
    state.is_running = false;
    pthread_mutex_unlock(&state.mutex);
}

int signals_finish(int status)
{
    state.is_finishing = true;
    state.fatal_signal = WIFSIGNALED(status) ? WTERMSIG(status) : 0;
    return WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status);
}

static void at_the_very_end(int code, void *unused)
{
    (void)code;
    (void)unused;
    left_databases_finish();
    if (state.fatal_signal != 0) {
        die_of(state.fatal_signal);
    }
}

/* A handler that a destructor registers runs after all destructors, and so after the member has stopped, whether libdust is
 * a shared library or linked in. */
__attribute__((destructor)) static void register_last(void)
{
    on_exit(at_the_very_end, NULL);
}
