/* See monitor.h. */
#include "tools/run/monitor.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/shm.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "tools/common/complain.h"
#include "tools/common/first_database.h"
#include "tools/common/member_path.h"
#include "tools/run/catch_up.h"
#include "tools/run/host_process.h"
#include "tools/run/hosting.h"
#include "tools/run/plain_watch.h"
#include "tools/run/reload_watch.h"
#include "vfs/util/clock.h"
#include "vfs/util/data_dir.h"
#include "vfs/util/data_scope.h"
#include "vfs/util/fd.h"
#include "vfs/util/placeholder.h"
#include "vfs/util/tree.h"

#define START_DELAY_MS 250
#define LOOK_MS 50
#define SEARCH_MS 1000
#define SEARCH_MAX_MS 10000
#define SEARCH_PAUSE 500 /* times as long as a search took, so that thousands of files cost little */
#define EXEC_MS 250      /* a process that calls exec() has no attachment for a moment */
#define RESEND_MS 10
#define HOSTS_MAX 64

struct child {
    char *path;
    pid_t pid; /* 0: none is running */
    bool may_create;
    bool was_member; /* then the database is not made a member again, for example after dust_leave() */
};

struct monitor {
    const struct launch_plan *plan;
    bool serves;    /* it has one host process, with services. What monitor.h says of an archive holds for them all */
    int program_fd; /* a pidfd of the first process; -1 if the kernel has none */
    int report_fd;  /* for the first host process; -1 if the program does not wait for it */
    bool first_has_exited;
    uint64_t last_seen_ms;
    struct child hosts[HOSTS_MAX];
    unsigned n_hosts;
};

static struct monitor_shared *shared;
static int segment = -1;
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

/* Closes the descriptors that the monitor has inherited, except stderr and its own two. Whoever reads the program's
 * output, or passed it a socket, must not have to wait for the monitor. */
static void close_inherited_files(const struct monitor *m)
{
    for (struct dir_reader d = {.stream = opendir("/proc/self/fd")}; dir_read(&d, true);) {
        int fd = (int)strtol(d.name, NULL, 10);

        if (fd > STDERR_FILENO && fd != m->program_fd && fd != m->report_fd && fd != dirfd(d.stream)) {
            close(fd);
        }
    }
    point_at_null(STDIN_FILENO);
    point_at_null(STDOUT_FILENO);
}

static void signal_hosts(const struct monitor *m, int number)
{
    for (unsigned i = 0; i < m->n_hosts; i++) {
        if (m->hosts[i].pid != 0) {
            kill(m->hosts[i].pid, number);
        }
    }
}

/* Forks with SIGTERM blocked until the child has reset its handler. One that met the monitor's handler in the child
 * would be lost. */
static pid_t fork_host(void)
{
    sigset_t terminate, before;
    pid_t pid;

    sigemptyset(&terminate);
    sigaddset(&terminate, SIGTERM);
    sigprocmask(SIG_BLOCK, &terminate, &before);
    pid = fork();
    if (pid == 0) {
        signal(SIGTERM, SIG_DFL);
    }
    sigprocmask(SIG_SETMASK, &before, NULL);
    return pid;
}

/* Returns the entry for the member at `path`, or NULL. A path turns into a link or an added database if the cluster
 * that it joins has another first database. */
static struct child *find_host(struct monitor *m, const char *path)
{
    char first[REAL_PATH_SIZE];

    for (unsigned i = 0; i < m->n_hosts; i++) {
        struct child *h = &m->hosts[i];

        if (strcmp(h->path, path) == 0 || strcmp(first_database(h->path, first), path) == 0) {
            return h;
        }
    }
    return NULL;
}

/* Adds an entry for a member. Returns NULL if the table is full, or if there is no memory. */
static struct child *add_host(struct monitor *m, const char *path, bool may_create)
{
    unsigned limit = m->serves ? 1 : HOSTS_MAX;
    struct child *h;

    if (m->n_hosts >= limit) {
        return NULL;
    }
    h = &m->hosts[m->n_hosts];
    h->path = strdup(path);
    if (h->path == NULL) {
        return NULL;
    }
    h->may_create = may_create;
    m->n_hosts++;
    return h;
}

/* Returns false while the process runs. *status changes only if this call has reaped it. */
static bool reap_host(const struct child *h, int *status)
{
    if (h->pid == 0) {
        return true;
    }
    return waitpid(h->pid, status, WNOHANG) != 0;
}

/* Forks a host process. Returns its pid, or 0 if the fork has failed. */
static pid_t start_host(struct host_process process)
{
    pid_t pid = fork_host();

    if (pid < 0) {
        return 0;
    }
    if (pid == 0) {
        shared = NULL; /* the child does not inherit the segment */
        host_process_run(process);
    }
    return pid;
}

static bool is_member_with_file(const char *path)
{
    struct stat st;

    return is_member(path) && placeholder_stat(path, &st) == 0;
}

/* This planned_member_fn starts a host process for the member, unless one is running. */
static void keep_hosted(void *ctx, const char *path, bool may_create)
{
    struct monitor *m = ctx;
    pid_t monitor = getpid();
    pid_t program = m->first_has_exited ? 0 : shared->program;
    struct child *h = find_host(m, path);
    int status = -1;
    bool is_gone;

    if (h == NULL) {
        h = add_host(m, path, may_create);
    }
    if (h == NULL) {
        return;
    }
    is_gone = reap_host(h, &status);
    if (!is_gone) {
        return;
    }
    h->pid = 0;

    /* Create a member only once. Otherwise one that has left its cluster would be made a member again. */
    if (!h->was_member) {
        h->was_member = status == 0 || (is_member(path) && has_marks(path, false));
    }
    may_create = may_create && !h->was_member;
    if (may_create || is_member_with_file(path)) {
        h->pid = start_host((struct host_process){m->plan, path, may_create, monitor, program, m->report_fd});
    }
    if (m->plan->host.patterns != NULL) { /* the plan's member is found first, and the program waits for it alone */
        fd_release(&m->report_fd);
    }
}

static void restart_hosts(struct monitor *m)
{
    for (unsigned i = 0; i < m->n_hosts; i++) {
        keep_hosted(m, m->hosts[i].path, m->hosts[i].may_create);
    }
}

/* Looks for members that match the patterns, and hosts them. Returns the earliest time for the next search. */
static uint64_t search(struct monitor *m, bool deep)
{
    uint64_t began_ms = clock_ms(), took_ms;
    unsigned n_before = m->n_hosts;

    launch_plan_visit_members(m->plan, deep ? REACH_NEAR : REACH_EXPANSION, keep_hosted, m);
    fd_release(&m->report_fd);

    /* The pause grows with the cost of a search. The deep one, and one that has started processes, are not typical. */
    took_ms = m->n_hosts != n_before || deep ? 0 : clock_ms() - began_ms;
    return clock_ms() + (took_ms * SEARCH_PAUSE < SEARCH_MAX_MS ? took_ms * SEARCH_PAUSE : SEARCH_MAX_MS);
}

static bool first_process_runs(const struct monitor *m)
{
    if (m->program_fd >= 0) {
        return poll(&(struct pollfd){.fd = m->program_fd, .events = POLLIN}, 1, 0) <= 0;
    }
    return kill(shared->program, 0) == 0 || errno != ESRCH;
}

/* Returns whether any process of the program is left. When the first one has exited, it also lets go of stderr. */
static bool program_runs(struct monitor *m)
{
    struct shmid_ds info;

    if (!m->first_has_exited && !first_process_runs(m)) {
        m->first_has_exited = true;
        plain_watch_finish();
        point_at_null(STDERR_FILENO); /* a daemon lets go of its caller's pipe or terminal */
        signal_hosts(m, HOST_PROCESS_SILENCE);
    }

    /* Each process of the program has the segment attached, and so has the monitor. */
    if (!m->first_has_exited || (shmctl(segment, IPC_STAT, &info) == 0 && info.shm_nattch > 1)) {
        m->last_seen_ms = clock_ms();
        return true;
    }
    return false;
}

void monitor_name_other_databases(void)
{
    for (unsigned i = 0; shared != NULL && i < MONITOR_NAMED_MAX; i++) {
        if (atomic_exchange(&shared->to_name[i].is_waiting, false)) {
            char path[MONITOR_NAME_SIZE];

            snprintf(path, sizeof path, "%.*s", MONITOR_NAME_SIZE - 1, shared->to_name[i].path);
            log_notice(data_scope_is_set() ? OUTSIDE_DATA : OTHER_DATABASE, path);
        }
    }
}

struct schedule {
    uint64_t check_ms;  /* the host processes are next checked at this time */
    uint64_t search_ms; /* no search for members begins before this time */
    bool has_searched;
};

static bool is_search_due(const struct monitor *m, const struct schedule *schedule)
{
    if (!schedule->has_searched) {
        return true;
    }
    if (clock_ms() < schedule->search_ms) {
        return false;
    }

    /* Once the plan's member exists, new files are added to it, so no other member can appear. */
    return m->plan->host.patterns == NULL || !is_member(m->plan->member);
}

static void check_hosts_if_due(struct monitor *m, struct schedule *schedule)
{
    if (clock_ms() < schedule->check_ms) {
        return;
    }
    restart_hosts(m);
    if (is_search_due(m, schedule)) {
        bool is_deep = !schedule->has_searched;

        schedule->search_ms = search(m, is_deep);
        schedule->has_searched = true;
    }
    schedule->check_ms = clock_ms() + SEARCH_MS;
}

/* Passes a SIGHUP on to the host processes. Without any, the monitor itself reloads a changed key file. */
static void handle_reloads(const struct monitor *m)
{
    bool has_changed_file = false;

    if (m->n_hosts == 0) {
        has_changed_file = reload_watch_is_due();
    }
    if (has_changed_file) {
        hosting_reload_keys(m->plan);
    }
    if (hung_up) {
        hung_up = 0;
        signal_hosts(m, SIGHUP);
    }
}

/* Waits for the host process with the services to exit. Two signals that arrive together count as one, and a host
 * process that archives drops any but the monitor's. So the monitor repeats its signal. Returns the status of the
 * process, or 0 if there was none. */
static int await_serving_host(const struct monitor *m)
{
    int status = 0;

    for (;;) {
        bool is_gone = reap_host(&m->hosts[0], &status);

        if (is_gone) {
            return status;
        }
        poll(NULL, 0, RESEND_MS);
        signal_hosts(m, SIGTERM);
    }
}

/* Stops all host processes, and waits for them. */
static void stop_hosts(const struct monitor *m)
{
    int status = 0;
    pid_t reaped;

    signal_hosts(m, SIGTERM);
    if (m->serves) {
        status = await_serving_host(m);
    }

    /* The exiting program reads this flag, and reports an incomplete archive if it is still set. */
    if (status == 0) {
        atomic_store(&shared->is_upload_due, false);
    }
    do {
        reaped = wait(NULL);
    } while (reaped > 0 || errno == EINTR);
}

static bool is_asked_to_stop(const struct monitor *m)
{
    /* With services, a SIGTERM is ignored, because the host process has to outlast the program. */
    if (terminated && !m->serves) {
        return true;
    }
    return atomic_load(&shared->state) != MONITOR_RUNNING;
}

/* Keeps the members hosted until the program has ended or the monitor is asked to stop, and then stops them. */
static void watch(struct monitor *m)
{
    const struct timespec look = {.tv_nsec = LOOK_MS * 1000000L};
    struct schedule schedule = {.check_ms = clock_ms()};
    bool program_waits = m->report_fd >= 0;

    /* The delay lets a short command run without any host process. */
    if (!program_waits) {
        schedule.check_ms += START_DELAY_MS;
    }
    m->last_seen_ms = clock_ms();
    while (!is_asked_to_stop(m)) {
        bool is_running = program_runs(m);

        if (is_running) {
            check_hosts_if_due(m, &schedule);
        } else if (clock_ms() - m->last_seen_ms > EXEC_MS) {
            break;
        }
        plain_watch_tick_without_member(m->plan);
        handle_reloads(m);

        /* Sleep on the state, so that the exiting program can wake the monitor at once. */
        syscall(SYS_futex, &shared->state, FUTEX_WAIT, MONITOR_RUNNING, &look, NULL, 0);
        monitor_name_other_databases();
    }
    monitor_name_other_databases();
    stop_hosts(m);
    if (!m->first_has_exited) {
        plain_watch_finish();
    }
}

/* Is the main function of the monitor's process, and does not return. */
static void run_monitor(struct monitor *m)
{
    const struct sigaction terminate = {.sa_handler = on_terminate};

    prctl(PR_SET_NAME, "dust-monitor");
    sigaction(SIGTERM, &terminate, NULL);
    sigaction(SIGINT, &terminate, NULL);
    signal(SIGCHLD, SIG_DFL);
    /* A service manager may send the program's reload signals to all processes of the service. */
    signal(SIGHUP, on_hang_up);
    signal(SIGUSR1, SIG_IGN);
    signal(SIGUSR2, SIG_IGN);
    signal(SIGPIPE, SIG_IGN);
    close_inherited_files(m);
    /* A child that had the segment, even for a moment, would be counted as a process of the program. */
    madvise(shared, sizeof *shared, MADV_DONTFORK);
    watch(m);
    atomic_store(&shared->state, MONITOR_STOPPED);
    _exit(EXIT_OK);
}

/* Starts the monitor in a session of its own, and returns whether that has worked. Forks twice, so that a program that
 * waits for all its children does not wait for the monitor. */
static bool fork_monitor(struct monitor *m)
{
    pid_t child = fork();

    if (child == 0) {
        setsid();
        child = fork();
        if (child == 0) {
            run_monitor(m);
        }
        atomic_store(&shared->monitor, child);
        _exit(EXIT_OK);
    }
    while (child > 0 && waitpid(child, NULL, 0) < 0 && errno == EINTR) {
    }
    return atomic_load(&shared->monitor) > 0;
}

static void on_stop_while_waiting(int number)
{
    _exit(128 + number);
}

static bool has_data_file(const char *path, const char *name)
{
    char first[REAL_PATH_SIZE];

    return access(DATA_FILE(first_database(path, first), name), F_OK) == 0;
}

/* Waits MONITOR_ADMISSION_MS for the host process's report. Returns true if the program is to start without it, because
 * the member has not joined its cluster. */
static bool starts_unjoined(int report_fd, const char *path)
{
    uint64_t end_ms = clock_ms() + MONITOR_ADMISSION_MS;

    for (uint64_t now = clock_ms(); now < end_ms; now = clock_ms()) {
        if (poll(&(struct pollfd){.fd = report_fd, .events = POLLIN}, 1, (int)(end_ms - now)) > 0) {
            return false;
        }
    }

    /* A member that has been admitted is waited for, however long its copy takes. */
    if (!is_member(path) || has_data_file(path, "member")) {
        return false;
    }
    if (!has_data_file(path, "bootstrap")) { /* a cluster that has yet to form has no data */
        hosting_show_unjoined(path);
    }
    log_notice("starting the program, although %s has not joined its cluster yet. Opening it waits for that", path);
    return true;
}

/* Returns whether the program has to wait for a new cluster, however long that takes. As soon as the cluster forms, a
 * program that is running would create the databases that another machine is about to import. */
static bool may_lose_race(const struct launch_plan *plan)
{
    return plan->host.patterns != NULL && plan->host.request->may_bootstrap;
}

/* Waits until the first host process reports that the program may start. Returns an exit code. */
static int await_report(int fd, const struct monitor *m)
{
    const struct sigaction stop = {.sa_handler = on_stop_while_waiting};
    struct sigaction terminate, interrupt;
    unsigned char code;
    ssize_t n = 0;

    /* Process 1 of a container needs a handler to be stopped. The monitor then sees that the program has gone. */
    sigaction(SIGTERM, &stop, &terminate);
    sigaction(SIGINT, &stop, &interrupt);
    if (m->serves || may_lose_race(m->plan) || !starts_unjoined(fd, m->plan->awaited)) {
        while ((n = read(fd, &code, 1)) < 0 && errno == EINTR) {
        }
    }

    /* Without a report the program starts all the same, but the member counts as behind. */
    if (n != 1) {
        catch_up_skip(m->plan);
    }
    sigaction(SIGTERM, &terminate, NULL);
    sigaction(SIGINT, &interrupt, NULL);
    close(fd);
    if (n != 1 && m->plan->host.restores) {
        return complain(EXIT_FAILED, "the process that was to restore the database has ended. Try again");
    }
    return n == 1 ? code : EXIT_OK;
}

/* Creates and attaches the System V segment that the monitor shares with the program. */
int monitor_share(void)
{
    void *memory;

    segment = shmget(IPC_PRIVATE, sizeof *shared, 0600);
    if (segment < 0) {
        return -1;
    }
    memory = shmat(segment, NULL, 0);
    shmctl(segment, IPC_RMID, NULL); /* Linux removes it with its last attachment, and allows more until then */
    if ((intptr_t)memory == -1) {
        return -1;
    }
    shared = memory;
    shared->magic = MONITOR_MAGIC;
    return segment;
}

/* Forks the monitor, and waits for its first host process if the program must not start without that member. */
int monitor_start(const struct launch_plan *plan)
{
    static struct monitor m;
    bool started = false;
    int report[2] = {-1, -1};

    m.plan = plan;
    m.serves = plan_has_services(&plan->host);
    if ((m.serves || plan->awaited != NULL) && pipe2(report, O_CLOEXEC) != 0) {
        return complain(EXIT_FAILED, "cannot create a pipe: %s", strerror(errno));
    }
    m.report_fd = fd_high(report[1]);
    if (shared != NULL) {
        /* This process is about to become the program, and keeps its pid. */
        shared->program = getpid();
        shared->is_upload_due = plan->host.archives;
        m.program_fd = fd_high((int)syscall(SYS_pidfd_open, getpid(), 0));
        started = fork_monitor(&m);
        shared->program = started ? getpid() : 0;
    }
    if (!started && m.serves) {
        return complain(EXIT_FAILED,
            "cannot start the process for the archive or the HTTP server (%s). Run `dust serve` with those flags "
            "beside the program",
            strerror(errno));
    }
    if (!started) {
        log_warning("cannot start a process to keep the member running (%s), so it runs only once the program has "
                    "opened the database",
            strerror(errno));
    }
    if (m.report_fd < 0) {
        return EXIT_OK;
    }

    /* Close the writing end here, so that the wait ends if the other processes die without a report. */
    close(m.report_fd);
    return await_report(report[0], &m);
}
