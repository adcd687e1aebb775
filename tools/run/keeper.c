/* See keeper.h. */
#include "tools/run/keeper.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/shm.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "tools/common/complain.h"
#include "tools/common/first_database.h"
#include "tools/common/member_path.h"
#include "tools/common/unused.h"
#include "tools/run/databases.h"
#include "tools/run/shared_member.h"
#include "vfs/ipc/takeover.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"
#include "vfs/util/typed.h"

#define START_DELAY_MS 250
#define LOOK_MS 50
#define SEARCH_MS 1000
#define SEARCH_MAX_MS 10000
#define SEARCH_PAUSE 500 /* times as long as a search took, so that thousands of files cost little */
#define EXEC_MS 250      /* a process that calls exec() has no attachment for a moment */
#define RESEND_MS 10
#define HOLDERS_MAX 64

struct holder {
    char *path;
    pid_t pid; /* 0: none is running */
    bool may_create;
    bool was_member; /* then the database is not made a member again, for example after dust_leave() */
};

struct keeper {
    struct keeper_options options;
    struct keeper_shared *shared;
    int segment;
    int program_fd; /* a pidfd of the first process; -1 if the kernel has none */
    int report_fd;  /* for the first holder; -1 if the program does not wait for it */
    bool first_has_exited;
    uint64_t last_seen_ms;
    struct holder holders[HOLDERS_MAX];
    unsigned n_holders;
};

static volatile sig_atomic_t terminated, hung_up;

static void on_hang_up(int number)
{
    (void)number;
    hung_up = 1;
}

static void on_terminate(int number)
{
    (void)number;
    terminated = 1;
}

static void point_at_null(int fd)
{
    int null = open("/dev/null", O_RDWR);

    if (null >= 0 && null != fd) {
        dup2(null, fd);
        close(null);
    }
}

/* Whoever reads the program's output, or passed it a socket, must not have to wait for the keeper. */
static void close_inherited_files(const struct keeper *k)
{
    DIR *dir = opendir("/proc/self/fd");
    const struct dirent *entry;

    while (dir != NULL && (entry = readdir(dir)) != NULL) {
        int fd = (int)strtol(entry->d_name, NULL, 10);

        if (fd > STDERR_FILENO && fd != k->program_fd && fd != k->report_fd && fd != dirfd(dir)) {
            close(fd);
        }
    }
    if (dir != NULL) {
        closedir(dir);
    }
    point_at_null(STDIN_FILENO);
    point_at_null(STDOUT_FILENO);
}

static void signal_holders(const struct keeper *k, int number)
{
    for (unsigned i = 0; i < k->n_holders; i++) {
        if (k->holders[i].pid != 0) {
            kill(k->holders[i].pid, number);
        }
    }
}

/* databases_found_fn */
static void hold(void *ctx, const char *path, bool may_create)
{
    struct keeper *k = ctx;
    struct holder *h = k->holders;
    pid_t keeper = getpid();
    char first[REAL_PATH_SIZE];
    int status = -1;

    /* A path turns into a link or an added database if the cluster that it joins has another first database. */
    while (h < k->holders + k->n_holders && strcmp(h->path, path) != 0 &&
           strcmp(first_database(h->path, first), path) != 0) {
        h++;
    }
    if (h == k->holders + k->n_holders) {
        if (k->n_holders == (k->options.serves ? 1 : HOLDERS_MAX) || (h->path = strdup(path)) == NULL) {
            return;
        }
        h->may_create = may_create;
        k->n_holders++;
    }
    if (h->pid != 0 && waitpid(h->pid, &status, WNOHANG) == 0) {
        return;
    }
    h->was_member = h->was_member || status == 0 || (is_member(path) && has_marks(path, false));
    may_create = may_create && !h->was_member;
    h->pid = may_create || (is_member(path) && access(path, F_OK) == 0) ? fork() : -1;
    if (h->pid == 0) {
        pid_t program = k->first_has_exited ? 0 : k->shared->program;

        shmdt(k->shared);
        k->options.holder(path, may_create, keeper, program, k->report_fd);
    }
    h->pid = h->pid > 0 ? h->pid : 0;
    if (k->report_fd >= 0 && shared_member_has_several()) { /* it is found first, and the program waits for it alone */
        close(k->report_fd);
        k->report_fd = -1;
    }
}

static void restart_holders(struct keeper *k)
{
    for (unsigned i = 0; i < k->n_holders; i++) {
        hold(k, k->holders[i].path, k->holders[i].may_create);
    }
}

/* Returns the time for the next one. */
static uint64_t search(struct keeper *k, const char *list, bool deep)
{
    uint64_t began_ms = clock_ms(), took_ms;
    unsigned n_before = k->n_holders;

    databases_find(list, deep, hold, k);
    if (k->report_fd >= 0) {
        close(k->report_fd);
        k->report_fd = -1;
    }
    took_ms = k->n_holders != n_before || deep ? 0 : clock_ms() - began_ms;
    return clock_ms() + (took_ms * SEARCH_PAUSE < SEARCH_MAX_MS ? took_ms * SEARCH_PAUSE : SEARCH_MAX_MS);
}

static bool first_process_runs(const struct keeper *k)
{
    if (k->program_fd >= 0) {
        return poll(&(struct pollfd){.fd = k->program_fd, .events = POLLIN}, 1, 0) <= 0;
    }
    return kill(k->shared->program, 0) == 0 || errno != ESRCH;
}

static bool program_runs(struct keeper *k)
{
    struct shmid_ds info;

    if (!k->first_has_exited && !first_process_runs(k)) {
        k->first_has_exited = true;
        point_at_null(STDERR_FILENO); /* a daemon lets go of its caller's pipe or terminal */
        signal_holders(k, HOLDER_SILENCE);
    }
    if (!k->first_has_exited || (shmctl(k->segment, IPC_STAT, &info) == 0 && info.shm_nattch > 1)) {
        k->last_seen_ms = clock_ms();
        return true;
    }
    return false;
}

static void name_other_databases(struct keeper_shared *shared)
{
    for (unsigned i = 0; i < KEEPER_NAMED_MAX; i++) {
        if (atomic_exchange(&shared->to_name[i].is_waiting, false)) {
            char path[KEEPER_NAME_SIZE];

            snprintf(path, sizeof path, "%.*s", KEEPER_NAME_SIZE - 1, shared->to_name[i].path);
            complain(EXIT_OK, OTHER_DATABASE, path);
        }
    }
}

static void keep(struct keeper *k, const char *list)
{
    const struct timespec look = {.tv_nsec = LOOK_MS * 1000000L};
    uint64_t check_ms = clock_ms() + (k->report_fd >= 0 ? 0 : START_DELAY_MS), search_ms = 0;
    bool first_search = true;
    int status = 0;

    k->last_seen_ms = clock_ms();
    while ((!terminated || k->options.serves) && atomic_load(&k->shared->state) == KEEPER_RUNNING) {
        if (!program_runs(k)) {
            if (clock_ms() - k->last_seen_ms > EXEC_MS) {
                break;
            }
        } else if (clock_ms() >= check_ms) {
            restart_holders(k);
            if (first_search || (clock_ms() >= search_ms && !shared_member_has_several())) {
                search_ms = search(k, list, first_search);
            }
            first_search = false;
            check_ms = clock_ms() + SEARCH_MS;
        }
        if (hung_up) {
            hung_up = 0;
            signal_holders(k, SIGHUP);
        }
        syscall(SYS_futex, &k->shared->state, FUTEX_WAIT, KEEPER_RUNNING, &look, NULL, 0);
        name_other_databases(k->shared);
    }
    name_other_databases(k->shared);
    signal_holders(k, SIGTERM);
    /* Two signals that arrive together count as one, and a holder that archives drops any but the keeper's. */
    while (k->options.serves && k->holders[0].pid != 0 && waitpid(k->holders[0].pid, &status, WNOHANG) == 0) {
        poll(NULL, 0, RESEND_MS);
        signal_holders(k, SIGTERM);
    }
    if (status == 0) {
        atomic_store(&k->shared->is_upload_due, false);
    }
    while (wait(NULL) > 0 || errno == EINTR) {
    }
}

static void run_keeper(struct keeper *k, const char *list)
{
    const struct sigaction terminate = {.sa_handler = on_terminate};

    prctl(PR_SET_NAME, "dust-keeper");
    sigaction(SIGTERM, &terminate, NULL);
    sigaction(SIGINT, &terminate, NULL);
    signal(SIGCHLD, SIG_DFL);
    /* A service manager may send the program's reload signals to all processes of the service. */
    signal(SIGHUP, on_hang_up);
    signal(SIGUSR1, SIG_IGN);
    signal(SIGUSR2, SIG_IGN);
    signal(SIGPIPE, SIG_IGN);
    close_inherited_files(k);
    keep(k, list);
    atomic_store(&k->shared->state, KEEPER_STOPPED);
    _exit(EXIT_OK);
}

/* Forks twice, so that a program that waits for all its children does not wait for the keeper. */
static bool fork_keeper(struct keeper *k, const char *list)
{
    pid_t child = fork();

    if (child == 0) {
        setsid();
        child = fork();
        if (child == 0) {
            run_keeper(k, list);
        }
        atomic_store(&k->shared->keeper, child);
        _exit(EXIT_OK);
    }
    while (child > 0 && waitpid(child, NULL, 0) < 0 && errno == EINTR) {
    }
    return atomic_load(&k->shared->keeper) > 0;
}

static void on_stop_while_waiting(int number)
{
    _exit(128 + number);
}

/* Only a terminal that is closed ends the wait. Any other SIGHUP asks the program to reload, which has not begun yet. */
static void on_hang_up_while_waiting(int number, siginfo_t *info, void *context)
{
    (void)context;
    if (info->si_code == SI_KERNEL) {
        on_stop_while_waiting(number);
    }
}

static bool has_data_file(const char *path, const char *name)
{
    char first[REAL_PATH_SIZE], file[REAL_PATH_SIZE + 32];

    snprintf(file, sizeof file, "%s-dust/%s", first_database(path, first), name);
    return access(file, F_OK) == 0;
}

/* A member that has been admitted is waited for, however long its copy takes. */
static bool starts_unjoined(int report_fd, const char *path)
{
    uint64_t end_ms = clock_ms() + KEEPER_ADMISSION_MS;

    for (uint64_t now = clock_ms(); now < end_ms; now = clock_ms()) {
        if (poll(&(struct pollfd){.fd = report_fd, .events = POLLIN}, 1, (int)(end_ms - now)) > 0) {
            return false;
        }
    }
    if (!is_member(path) || has_data_file(path, "member")) {
        return false;
    }
    /* A cluster that has yet to form has no data. */
    if (has_data_file(path, "bootstrap") && !is_directory_member(path)) {
        unused_mark(path);
    }
    complain(
        EXIT_OK, "starting the program, although %s has not joined its cluster yet. Opening it waits for that", path);
    return true;
}

/* Process 1 of a container needs a handler to be stopped. The keeper then sees that the program has gone. */
static int await_report(int fd, const struct keeper_options *options)
{
    const struct sigaction stop = {.sa_handler = on_stop_while_waiting};
    const struct sigaction go_on = {.sa_sigaction = on_hang_up_while_waiting, .sa_flags = SA_SIGINFO};
    struct sigaction terminate, interrupt, hang_up;
    unsigned char code;
    ssize_t n = 0;

    sigaction(SIGTERM, &stop, &terminate);
    sigaction(SIGINT, &stop, &interrupt);
    if (sigaction(SIGHUP, NULL, &hang_up) == 0 && hang_up.sa_handler != SIG_IGN) {
        sigaction(SIGHUP, &go_on, NULL);
    }
    if (options->serves || !starts_unjoined(fd, options->awaited)) {
        while ((n = read(fd, &code, 1)) < 0 && errno == EINTR) {
        }
    }
    sigaction(SIGTERM, &terminate, NULL);
    sigaction(SIGINT, &interrupt, NULL);
    sigaction(SIGHUP, &hang_up, NULL);
    close(fd);
    if (n != 1 && options->restores) {
        return complain(EXIT_FAILED, "the process that was to restore the database has ended. Try again");
    }
    return n == 1 ? code : EXIT_OK;
}

static struct keeper_shared *started_with;

pid_t keeper_pid(void)
{
    return started_with != NULL ? atomic_load(&started_with->keeper) : 0;
}

int keeper_stop(int status)
{
    return started_with != NULL ? keeper_shared_stop(started_with, status) : status;
}

int keeper_start(struct keeper_options options)
{
    static struct keeper k;
    const char *list = getenv("DUST_DB");
    bool started = false;
    int report[2] = {-1, -1};
    char id[16];

    if (typed_is_blank(list)) {
        return EXIT_OK;
    }
    if ((options.serves || options.awaited != NULL) && pipe2(report, O_CLOEXEC) != 0) {
        return complain(EXIT_FAILED, "cannot create a pipe: %s", strerror(errno));
    }
    k.options = options;
    k.report_fd = fd_high(report[1]);
    k.segment = shmget(IPC_PRIVATE, sizeof *k.shared, 0600);
    k.shared = k.segment >= 0 ? shmat(k.segment, NULL, 0) : NULL;
    if (k.segment >= 0) {
        shmctl(k.segment, IPC_RMID, NULL); /* Linux removes it with its last attachment, and allows more until then */
    }
    if (k.shared != NULL && (intptr_t)k.shared != -1) {
        k.shared->magic = KEEPER_MAGIC;
        k.shared->program = getpid();
        k.shared->is_upload_due = options.archives;
        k.program_fd = fd_high((int)syscall(SYS_pidfd_open, getpid(), 0));
        snprintf(id, sizeof id, "%d", k.segment);
        started = fork_keeper(&k, list) && setenv(KEEPER_VARIABLE, id, 1) == 0 &&
                  (!options.serves || setenv(DEFERS_VARIABLE, "1", 1) == 0);
    }
    started_with = started ? k.shared : NULL;
    if (!started && options.serves) {
        return complain(EXIT_FAILED,
            "cannot start the process for the archive or the HTTP server (%s). Run `dust serve` with those flags "
            "beside the program",
            strerror(errno));
    }
    if (!started) {
        complain(EXIT_OK,
            "warning: cannot start a process to keep the member running (%s), so it runs only once the program has "
            "opened the database",
            strerror(errno));
    }
    if (k.report_fd < 0) {
        return EXIT_OK;
    }
    close(k.report_fd);
    return await_report(report[0], &options);
}
