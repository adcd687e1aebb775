#include "tools/dust/run/launcher.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/processes.h"
#include "tools/dust/run/database_file/helper.h"
#include "tools/dust/run/stop_signals.h"
#include "vfs/file/fencing.h"
#include "vfs/paths/run_variables.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"

#define CRASH_GRACE_MS 1500U        /* for what a program leaves behind that has failed */
#define PROCESS_NAME "run-launcher" /* `pkill -9 dust` must leave it, to kill the program */
#define KILL_AGAIN_MS 10
#define LOOK_MS 250 /* poll does not count the time in which the machine sleeps */

enum kind { LAUNCH, DEADLINE, SIGNAL, PASS_ON, KEEP, LAUNCHED, ENDED };

struct message {
    enum kind kind;
    uint64_t token;
    struct deadline deadline;
    int signal;
    pid_t first;
    struct program_end end;
};

union descriptor_room {
    struct cmsghdr header;
    char bytes[CMSG_SPACE(sizeof(int))];
};

/* Sends a message, and with it the descriptor `fd` unless that is -1. */
static void send_message(int socket, struct message m, int fd)
{
    union descriptor_room room = {
        .header = {.cmsg_len = CMSG_LEN(sizeof fd), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS}};
    struct msghdr h = {.msg_iov = &(struct iovec){&m, sizeof m},
        .msg_iovlen = 1,
        .msg_control = fd >= 0 ? room.bytes : NULL,
        .msg_controllen = fd >= 0 ? sizeof room.bytes : 0};

    memcpy(CMSG_DATA(&room.header), &fd, sizeof fd);
    while (sendmsg(socket, &h, MSG_NOSIGNAL) < 0 && errno == EINTR) {
    }
}

/* Receives a message, and into *fd any descriptor that comes with it. Returns false if the other side has gone. */
static bool receive_message(int socket, struct message *m, int *fd)
{
    union descriptor_room room = {.bytes = {0}};
    struct msghdr h = {.msg_iov = &(struct iovec){m, sizeof *m},
        .msg_iovlen = 1,
        .msg_control = room.bytes,
        .msg_controllen = sizeof room.bytes};
    ssize_t n;

    while ((n = recvmsg(socket, &h, MSG_CMSG_CLOEXEC)) < 0 && errno == EINTR) {
    }
    if (fd != NULL && n > 0 && h.msg_controllen != 0) {
        memcpy(fd, CMSG_DATA(&room.header), sizeof *fd);
    }
    return n == sizeof *m;
}

/* ---- the launcher ---- */

struct watch {
    const struct program *program;
    int socket, kept;
    sigset_t mask; /* the program's */
    struct sigaction on_child;

    bool is_apart; /* the launcher and the program have a process group each */
    bool is_running;
    pid_t first; /* 0: it has exited */
    struct deadline deadline;
    uint64_t kill_ms; /* 0: not yet */
    bool was_asked_to_stop, stops_leftovers;
    struct stop_signals stops;
    struct pids told; /* the leftovers that have had their SIGTERM */
    struct program_end end;
};

static void pass_token(const char *locked_path, uint64_t token)
{
    char first[REAL_PATH_SIZE], number[24], fence[REAL_PATH_SIZE + 32];

    snprintf(number, sizeof number, "%llu", (unsigned long long)token);
    snprintf(fence, sizeof fence, "%s:%s", number, first_database(locked_path, first));
    if (setenv(FENCING_VARIABLE, fence, 1) != 0 || setenv("DUST_LOCK_TOKEN", number, 1) != 0) {
        _exit(complain(EXIT_FAILED, "out of memory"));
    }
}

/* Moves this process into a new process group. A leader could not call setsid(), so a child that exits at once founds the group. */
static void join_new_group(void)
{
    pid_t founder = fork();

    if (founder == 0) {
        setpgid(0, 0);
        _exit(EXIT_OK);
    }
    if (founder > 0) {
        waitid(P_PID, (id_t)founder, &(siginfo_t){0}, WEXITED | WNOWAIT);
        setpgid(0, founder);
        waitpid(founder, NULL, 0);

        /* The program must not get the founder's SIGCHLD. Setting this action discards it. */
        signal(SIGCHLD, SIG_DFL);
    }
}

/* Turns the launcher's new child into the program, with the lock's token and the seccomp filter. */
static _Noreturn void become_program(const struct watch *w, const struct message *m, pid_t launcher)
{
    int listener = -1;

    /* The program must not outlive the launcher, which may have died before this call. */
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getppid() != launcher) {
        _exit(EXIT_FAILED);
    }
    if (w->is_apart) {
        join_new_group();
    }
    if (m->token != 0) {
        pass_token(w->program->locked_path, m->token);
    }
    if (w->program->filter != NULL && (listener = filter_install(w->program->filter)) < 0) {
        _exit(complain(EXIT_FAILED, "cannot install the seccomp filter: %s", strerror(errno)));
    }

    /* The filter's listener goes to `dust run`, which answers the trapped calls. The program must not keep it. */
    send_message(w->socket, (struct message){.kind = LAUNCHED, .first = getpid()}, listener);
    fd_close(listener);

    unsetenv(STOP_SIGNAL_VARIABLE);

    /* Give the program the signal state that `dust run` was started with. */
    sigaction(SIGCHLD, &w->on_child, NULL);
    sigprocmask(SIG_SETMASK, &w->mask, NULL);
    _exit(program_execute(w->program));
}

/* Forks the program, and resets the state for its run. */
static void launch(struct watch *w, const struct message *m)
{
    pid_t launcher = getpid(), child = fork();

    if (child == 0) {
        become_program(w, m, launcher);
    }
    if (child < 0) {
        complain(EXIT_FAILED, "cannot start a process: %s", strerror(errno));
    }

    /* Do this after a failed fork too: reap() then finds no child, and reports the run as failed. */
    w->is_running = true;
    w->first = child > 0 ? child : 0;
    w->deadline = m->deadline;
    w->kill_ms = 0;
    w->was_asked_to_stop = w->stops_leftovers = false;
    w->stops = (struct stop_signals){.has_sigterm = false};
    w->told.n = 0;
    w->end = (struct program_end){.status = W_EXITCODE(EXIT_FAILED, 0)};
}

/* Returns the signal that this program takes in place of SIGTERM. */
static int own_stop_signal(void)
{
    const char *text = getenv(STOP_SIGNAL_VARIABLE);
    long number = text != NULL ? strtol(text, NULL, 10) : 0;

    return number > 0 && number < NSIG ? (int)number : SIGTERM;
}

static void signal_program(const struct watch *w, int number)
{
    if (number == SIGTERM) {
        number = own_stop_signal();
    }
    if (w->first != 0) {
        process_signal(w->first, number);
    } else {
        signal_children(number, NULL);
    }
}

/* Sends the program a SIGTERM unless it has had one, because many programs take a second as an order to quit at
 * once. */
static void ask_to_stop(struct watch *w)
{
    w->was_asked_to_stop = true;
    if (!w->stops.has_sigterm) {
        w->stops.has_sigterm = true;
        signal_program(w, SIGTERM);
    }
}

static void kill_by(struct watch *w, uint64_t ms)
{
    if (w->kill_ms == 0 || ms < w->kill_ms) {
        w->kill_ms = ms;
    }
}

/* Asks the program to stop once its lock has lapsed, and kills it when its time to stop is over. */
static void keep_deadline(struct watch *w)
{
    if (w->deadline.stop_ms != 0 && !w->end.has_lapsed && clock_boot_ms() >= w->deadline.stop_ms) {
        w->end.has_lapsed = true;
        kill_by(w, w->deadline.kill_ms);
        ask_to_stop(w);
    }
    if (w->kill_ms != 0 && clock_boot_ms() >= w->kill_ms) {
        w->end.was_killed = true;
        signal_program(w, SIGKILL);
    }
}

/* Collects the processes that have exited, and reports the end when none is left. Once the first process has gone, it
 * stops the others if the program is supervised or stopping. */
static void reap(struct watch *w)
{
    bool first_has_exited = false;
    pid_t child;
    int status;

    while ((child = waitpid(-1, &status, WNOHANG)) > 0) {
        if (child == w->first) {
            w->first = 0;
            w->end.status = status;
            first_has_exited = true;
        }
    }

    /* Orphans become this process's children, so without a child the whole program has gone. */
    if (child < 0) {
        w->is_running = false;
        send_message(w->socket, (struct message){.kind = ENDED, .end = w->end}, -1);
        return;
    }
    if (first_has_exited && (w->program->is_supervised || w->was_asked_to_stop)) {
        bool all_have_sigterm = stop_signals_reached_all(&w->stops, clock_boot_ms());
        bool has_crashed = w->end.status != 0 && !w->was_asked_to_stop && !all_have_sigterm;

        /* The others need no second SIGTERM. After a crash they get less time, so that the restart is not delayed. */
        w->end.left_processes = has_child_other_than(HELPER_WATCHER_NAME);
        w->stops_leftovers = !all_have_sigterm;
        w->stops.has_sigterm = true;
        kill_by(
            w, clock_boot_ms() + (has_crashed && w->program->restarts ? CRASH_GRACE_MS : w->program->stop_timeout_ms));
    }
    if (w->stops_leftovers) { /* a shell passes no signal on, and its children come here when it has gone */
        signal_children(SIGTERM, &w->told);
    }
}

/* Carries out a message from `dust run`. */
static void obey(struct watch *w, const struct message *m, int fd)
{
    if (m->kind == KEEP) {
        close(w->kept);
        w->kept = fd;
    } else if (m->kind == LAUNCH) {
        assert(!w->is_running);
        launch(w, m);
    } else if (w->is_running && m->kind == DEADLINE) {
        /* Apply the old deadline first, so that one which has passed is not extended. */
        keep_deadline(w);
        w->deadline = m->deadline;
    } else if (w->is_running && m->signal == SIGKILL) {
        /* A time in the past makes keep_deadline() repeat the kill until no process is left. */
        kill_by(w, 1);
    } else if (w->is_running && m->kind == PASS_ON && stop_signals_ask(&w->stops, m->signal, clock_boot_ms())) {
        w->was_asked_to_stop = w->was_asked_to_stop || m->signal == SIGTERM;
    } else if (w->is_running && m->signal == SIGTERM) {
        ask_to_stop(w);
    } else if (w->is_running) {
        signal_program(w, m->signal);
    }
}

/* Decides whether the sender of a signal to the launcher has sent it to the program too. A signal to this process group
 * misses a program that has left it. One from a service manager does not, and a launcher that is apart gets no other. */
static bool reaches_program_too(const struct watch *w, const struct signalfd_siginfo *info)
{
    return info->ssi_code == SI_USER &&
           (w->is_apart || w->first == 0 || getpgid(w->first) == getpgrp() || getenv("INVOCATION_ID") != NULL);
}

static void take_signals(struct watch *w, int fd)
{
    struct signalfd_siginfo info;

    while (read(fd, &info, sizeof info) == sizeof info) {
        if (w->is_running && reaches_program_too(w, &info)) {
            stop_signals_witness(&w->stops, (int)info.ssi_signo, clock_boot_ms());
        }
    }
}

static void pass_due_signals_on(struct watch *w)
{
    int number;

    while ((number = stop_signals_take_due(&w->stops, clock_boot_ms())) != 0) {
        signal_program(w, number);
    }
}

/* Erases `dust run` and its flags from this process's command line, so that `pkill -f` finds this process exactly when
 * it finds the program. The flags are not read here. */
static void take_program_title(const struct program *program)
{
    char *title = program_invocation_name;

    if (program->words[0] > title) {
        size_t room = (size_t)(program->words[0] - title);

        memset(title, 0, room);
        snprintf(title, room, "%s", PROCESS_NAME);
    }
}

/* Returns the timeout for poll(): until the next deadline or kill, or -1 if only an event can bring work. */
static int time_to_wait(const struct watch *w)
{
    uint64_t now = clock_boot_ms(), next = w->end.has_lapsed ? 0 : w->deadline.stop_ms;

    next = w->kill_ms != 0 && (next == 0 || w->kill_ms < next) ? w->kill_ms : next;
    if (w->is_running && stop_signals_are_waiting(&w->stops)) {
        return KILL_AGAIN_MS;
    }
    if (!w->is_running || next == 0) {
        return -1;
    }
    if (next <= now) {
        return KILL_AGAIN_MS;
    }
    return next - now < LOOK_MS ? (int)(next - now) : LOOK_MS;
}

/* Runs the launcher's event loop until `dust run` goes away, and then kills what is left of the program. */
static _Noreturn void watch_program(struct watch *w)
{
    struct pollfd events[] = {{.fd = w->socket, .events = POLLIN}, {.events = POLLIN}};
    struct message m;
    sigset_t signals;

    /* Block all signals, so that none for the process group ends the launcher. Save the state for the program. */
    sigfillset(&signals);
    sigprocmask(SIG_SETMASK, &signals, &w->mask);
    sigaction(SIGCHLD, &(struct sigaction){.sa_handler = SIG_DFL}, &w->on_child);
    sigemptyset(&signals);
    sigaddset(&signals, SIGCHLD);
    stop_signals_add_to(&signals);
    events[1].fd = fd_high(signalfd(-1, &signals, SFD_CLOEXEC | SFD_NONBLOCK));
    prctl(PR_SET_NAME, PROCESS_NAME);
    take_program_title(w->program);

    /* A SIGKILL for either of the other two groups has to leave the launcher, which cleans up after it. */
    if (w->is_apart) {
        setpgid(0, 0);
    }

    /* As a subreaper it inherits the program's orphans, so that a daemon cannot escape it. */
    prctl(PR_SET_CHILD_SUBREAPER, 1);
    while (events[1].fd >= 0 && (poll(events, 2, time_to_wait(w)) >= 0 || errno == EINTR)) {
        int fd = -1;

        if (events[0].revents != 0 && !receive_message(w->socket, &m, &fd)) {
            break;
        }
        if (events[0].revents != 0) {
            obey(w, &m, fd);
        }
        take_signals(w, events[1].fd);
        if (w->is_running) {
            reap(w);
        }
        if (w->is_running) {
            pass_due_signals_on(w);
            keep_deadline(w);
        }
    }
    if (w->is_running && w->first != 0) {
        process_signal(w->first, SIGKILL);
    }
    if (w->is_running) {
        kill_descendants();
    }
    _exit(EXIT_OK);
}

/* ---- the side of `dust run` ---- */

static bool has_terminal(void)
{
    int fd = open("/dev/tty", O_RDONLY | O_NOCTTY | O_NONBLOCK | O_CLOEXEC);

    return fd >= 0 && close(fd) == 0;
}

/* Forks the launcher, with a socket pair for the messages between the two processes. */
bool launcher_start(struct launcher *g, const struct program *program)
{
    bool is_apart = program->is_supervised && !has_terminal();
    int pair[2];

    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) != 0) {
        return false;
    }
    pair[0] = fd_high(pair[0]);
    pair[1] = fd_high(pair[1]);

    /* If the launcher dies, the program's processes come to this one, which can then kill them. */
    prctl(PR_SET_CHILD_SUBREAPER, 1);
    *g = (struct launcher){.pid = fork(), .socket = pair[0], .shares_group = program->is_supervised && !is_apart};
    if (g->pid == 0) {
        close(pair[0]);
        watch_program(&(struct watch){.program = program, .socket = pair[1], .kept = -1, .is_apart = is_apart});
    }
    close(pair[1]);
    return g->pid > 0;
}

void launcher_keep(const struct launcher *g, int fd)
{
    send_message(g->socket, (struct message){.kind = KEEP}, fd);
}

int launcher_run_program(const struct launcher *g, uint64_t token, struct deadline deadline, pid_t *first)
{
    struct message m = {.kind = LAUNCH, .token = token, .deadline = deadline};
    int listener = -1;

    send_message(g->socket, m, -1);

    /* Peek first: if the start has failed, the answer is ENDED, which launcher_await_end has to get. */
    if (recv(g->socket, &m, sizeof m, MSG_PEEK) == sizeof m && m.kind == LAUNCHED) {
        receive_message(g->socket, &m, &listener);
    }
    *first = m.first;
    return listener;
}

void launcher_set_deadline(const struct launcher *g, struct deadline deadline)
{
    send_message(g->socket, (struct message){.kind = DEADLINE, .deadline = deadline}, -1);
}

void launcher_signal(const struct launcher *g, int number)
{
    send_message(g->socket, (struct message){.kind = SIGNAL, .signal = number}, -1);
}

void launcher_pass_on(const struct launcher *g, int number)
{
    send_message(g->socket, (struct message){.kind = PASS_ON, .signal = number}, -1);
}

void launcher_stop(const struct launcher *g)
{
    shutdown(g->socket, SHUT_RDWR);
    while (waitpid(g->pid, NULL, 0) < 0 && errno == EINTR) {
    }
}

bool launcher_await_end(const struct launcher *g, int other, int timeout_ms, struct program_end *out)
{
    struct pollfd fds[] = {{.fd = g->socket, .events = POLLIN}, {.fd = other, .events = POLLIN}};
    struct message m;

    if (poll(fds, 2, timeout_ms) <= 0 || fds[0].revents == 0) {
        return false;
    }
    if (receive_message(g->socket, &m, NULL)) {
        *out = m.end;
        return m.kind == ENDED;
    }
    complain(EXIT_FAILED, "the process that watches over the program was killed, so the program is killed too");
    kill_descendants();
    *out = (struct program_end){.status = SIGKILL};
    return true;
}
