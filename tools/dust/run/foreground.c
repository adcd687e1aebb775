#include "tools/dust/run/foreground.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "raft/identity/database_name.h"
#include "tools/dust/cli/directory.h"
#include "tools/dust/cli/ready.h"
#include "tools/dust/cli/stop.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/dropped_copies.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/pause_record.h"
#include "tools/dust/host/host.h"
#include "tools/dust/host/host_log.h"
#include "tools/dust/run/catch_up.h"
#include "tools/dust/run/data_directory.h"
#include "tools/dust/run/data_record.h"
#include "tools/dust/run/health_check.h"
#include "tools/dust/run/hosting.h"
#include "tools/dust/run/lending.h"
#include "tools/dust/run/pause/lost_state.h"
#include "tools/dust/run/pausing.h"
#include "tools/dust/run/reload_watch.h"
#include "tools/dust/run/run_loop.h"
#include "tools/dust/run/signals.h"
#include "vfs/ipc/takeover.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/placeholder.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"
#include "vfs/util/thread.h"

#define HOST_STOP_MS 3000U
#define SERVICES_STOP_MS 9500U /* more than the last upload, and less than a container's usual 10 s */
#define ADMISSION_MS 15000U
#define ADMISSION_LOOK_MS 5
#define SUCCESSOR_LOOK_MS 1000
#define HOST_RUNNING (-1)
#define JOINING (-1)

struct foreground {
    const struct launch_plan *plan;
    struct launcher launcher;
    char absent[REAL_PATH_SIZE]; /* a member whose file is a placeholder; empty if there is none */
    bool has_failed;
    atomic_int host_result; /* an exit code, or HOST_RUNNING */
    atomic_int join_result; /* the exit code of start_host on its own thread, or JOINING */
};

/* ---- the members ---- */

/* Makes this process the only `dust run --data` of the member, chooses the lock, and records the settings for `dust
 * exec`. A second one fails before it can replace the first one's record. */
static int claim_data_directory(const struct launch_plan *plan)
{
    const struct request *r = plan->host.request;
    char first[REAL_PATH_SIZE];
    int rv = lending_open(first_database(plan->member, first), !r->no_wait);

    if (rv == EXIT_OK) {
        rv = data_directory_choose_lock(r, first);
    }
    if (rv == EXIT_OK && r->command->id == COMMAND_RUN) {
        dropped_copies_begin_records(first, r->data, plan->is_new_member);
        data_record_save(plan, first);
        pausing_claim_backup(first, r->lock);
    }
    return rv;
}

static int open_planned(void *ctx, sqlite3 **db)
{
    const struct launch_plan *plan = ((struct foreground *)ctx)->plan;
    bool may_create = plan->host.request->bind != NULL || !is_member(plan->member);

    (void)db;
    if (!hosting_open(plan->member, may_create)) {
        return EXIT_FAILED;
    }
    return plan->host.request->data != NULL ? claim_data_directory(plan) : EXIT_OK;
}

static bool needs_member(const struct launch_plan *plan)
{
    return plan->program.is_supervised || plan_has_services(&plan->host);
}

static bool has_state_file(const char *path, const char *name)
{
    char first[REAL_PATH_SIZE];

    return access(DATA_FILE(first_database(path, first), name), F_OK) == 0;
}

/* A member whose file is replaced starts over in a new state directory, which ends its host. This keeps the new member
 * running until a stop is requested. */
static void keep_successor_running(const char *member)
{
    char first[REAL_PATH_SIZE];

    stop_on_sighup(NULL);
    while (stop_wait(SUCCESSOR_LOOK_MS) == 0) {
        if (has_state_file(member, DATA_MEMBER) && ready_host_pid(first_database(member, first)) == 0) {
            (void)hosting_open(member, false);
        }
    }
}

static void *run_host(void *ctx)
{
    struct foreground *s = ctx;
    int rv = hosting_run(s->plan);

    if (!needs_member(s->plan)) {
        keep_successor_running(s->plan->member);
    }
    s->host_result = rv;
    return NULL;
}

/* Opens the plan's member, if it has one to run, and starts its host on a thread. Returns an exit code. */
static int start_host(struct foreground *s)
{
    const struct launch_plan *plan = s->plan;
    const struct request *r = plan->host.request;
    bool is_needed = needs_member(plan), is_new;
    pthread_t thread;
    int rv;

    if (plan->member == NULL || !(is_needed || r->bind != NULL || is_member(plan->member))) {
        return EXIT_OK;
    }
    is_new = !is_member(plan->member);
    rv = host_start(&plan->host, plan->member, open_planned, s);

    if (rv != EXIT_OK && r->data != NULL && !r->no_wait && is_directory_member(plan->member) &&
        (pause_state_is_refused(plan->member) || hosting_has_found_copy())) {
        struct pause_record left;

        if (pause_record_load_from(plan->member, LEFT_RECORD, &left, NULL) == DUST_OK) {
            lost_state_remember(plan->member, &left);
        }
        lost_state_restart();
    }

    /* Unless a flag needs the member, one that cannot be opened is the program's matter. */
    if (rv != EXIT_OK) {
        return is_needed || r->bind != NULL ? rv : EXIT_OK;
    }

    /* The program must find the cluster's databases, or it would create empty ones in their place. */
    if (is_new) {
        hosting_await_databases(plan);
    } else {
        catch_up_fetch_deleted(plan);
    }
    s->host_result = HOST_RUNNING;
    if (thread_begin(&thread, run_host, s) != 0) {
        s->host_result = host_stop();
        return complain(
            EXIT_FAILED, "cannot start a thread: out of memory or processes. Check `ulimit -v` and `ulimit -u`");
    }
    pthread_detach(thread);
    return EXIT_OK;
}

/* ---- a start before the join ---- */

static bool may_start_before_join(const struct launch_plan *plan)
{
    const struct request *r = plan->host.request;

    if (plan->member == NULL || r->join == NULL || needs_member(plan)) {
        return false;
    }

    /* As soon as a new cluster forms, a running program would create the databases that another machine is about to
     * import. */
    if (plan->host.patterns != NULL && r->may_bootstrap) {
        return false;
    }
    return !has_state_file(plan->member, DATA_MEMBER);
}

static void *join(void *ctx)
{
    struct foreground *s = ctx;

    s->join_result = start_host(s);
    return NULL;
}

/* Creates an empty file, so that the program does not take the cluster's database for a new one. A cluster that has yet
 * to form has no data. */
static void show_unjoined(const char *member)
{
    char real[REAL_PATH_SIZE];
    const char *path = real_path(member, real);

    if (is_directory_member(path) || has_state_file(path, "bootstrap")) {
        return;
    }
    directory_create_for_owner(path);
    fd_close(open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0644));
}

/* Starts the host on another thread, and returns its exit code. After ADMISSION_MS without an answer from the cluster, it
 * returns JOINING. A member that has been admitted is waited for, however long its copy takes. */
static int start_host_or_go_on(struct foreground *s)
{
    const char *member = s->plan->member;
    uint64_t until_ms = clock_ms() + ADMISSION_MS;
    pthread_t thread;

    s->join_result = JOINING;
    if (thread_begin(&thread, join, s) != 0) {
        s->join_result = EXIT_FAILED;
        return complain(
            EXIT_FAILED, "cannot start a thread: out of memory or processes. Check `ulimit -v` and `ulimit -u`");
    }
    pthread_detach(thread);
    while (s->join_result == JOINING) {
        if (clock_ms() >= until_ms && is_member(member) && !has_state_file(member, DATA_MEMBER)) {
            show_unjoined(member);
            log_notice(
                "starting the program, although %s has not joined its cluster yet. Opening it waits for that", member);
            return JOINING;
        }
        poll(NULL, 0, ADMISSION_LOOK_MS);
    }
    return s->join_result;
}

/* ---- stopping and reloading ---- */

/* Asks the host's thread to stop, and waits for a limited time. Returns EXIT_INCOMPLETE if an archive lacks commits. */
static int stop_host(struct foreground *s)
{
    uint64_t until_ms = clock_ms() + (plan_has_services(&s->plan->host) ? SERVICES_STOP_MS : HOST_STOP_MS);

    stop_request(SIGTERM);
    while (s->host_result == HOST_RUNNING && clock_ms() < until_ms) {
        poll(NULL, 0, 1);
    }

    /* If that thread is stuck, make the last upload without it. */
    return s->host_result != HOST_RUNNING ? s->host_result : stop_rescue();
}

/* Opens a member other than the plan's, as when each file is a cluster of its own. One that is named literally is
 * created before the program starts. */
static void open_other(void *ctx, const char *path, bool may_create)
{
    struct foreground *s = ctx;
    char real[REAL_PATH_SIZE];
    bool is_planned = s->plan->member != NULL && strcmp(path, real_path(s->plan->member, real)) == 0;

    if (!s->has_failed && !is_planned && (may_create || is_member(path))) {
        s->has_failed = !hosting_open(path, may_create) && may_create;
    }

    /* Remember it, so that tick() gives the file its real name once data has arrived. */
    if (placeholder_exists(path)) {
        snprintf(s->absent, sizeof s->absent, "%s", path);
    }
}

static void *reload_members(void *ctx)
{
    hosting_reload_keys(((struct foreground *)ctx)->plan);
    return NULL;
}

/* Starts a reload after a SIGHUP or a change of dust's files. It runs on another thread, because a slow disk must not
 * delay the renewal of the lock. */
static void reload_if_due(struct foreground *s)
{
    bool has_change = s->host_result != HOST_RUNNING && reload_watch_is_due(); /* a host watches by itself */
    pthread_t thread;

    if (!signals_take_sighup() && !has_change) {
        return;
    }
    if (s->host_result == HOST_RUNNING) {
        stop_request_reload();
    } else if (thread_begin(&thread, reload_members, s) == 0) {
        pthread_detach(thread);
    }
}

/* ---- for the run loop ---- */

static void tick(void *ctx)
{
    struct foreground *s = ctx;

    reload_if_due(s);
    stop_reap_orphans();
    if (s->absent[0] != '\0' && !hosting_awaits_data(s->absent)) {
        s->absent[0] = '\0';
    }
}

static bool hosts_member(void *ctx)
{
    char first[REAL_PATH_SIZE];

    return ready_host_pid(first_database(((struct foreground *)ctx)->plan->member, first)) == getpid();
}

static bool is_joining(void *ctx)
{
    return ((struct foreground *)ctx)->join_result == JOINING;
}

static int open_members(struct foreground *s)
{
    const struct launch_plan *plan = s->plan;
    int rv = host_log_begin(&plan->host);

    if (rv != EXIT_OK) {
        return rv;
    }
    rv = may_start_before_join(plan) ? start_host_or_go_on(s) : start_host(s);
    if (rv == JOINING) {
        return EXIT_OK;
    }
    if (rv != EXIT_OK) {
        return rv;
    }
    launch_plan_visit_members(plan, REACH_NEAR, open_other, s);
    return s->has_failed ? EXIT_FAILED : EXIT_OK;
}

/* Starts the launcher and the members, runs the program through the run loop, and stops everything again. */
int foreground_run(const struct launch_plan *plan)
{
    static struct foreground s;
    const struct run_loop_settings settings = {.plan = plan,
        .launcher = &s.launcher,
        .tick = tick,
        .hosts_member = hosts_member,
        .is_joining = is_joining,
        .ctx = &s};
    int rv, status;

    /* The launcher is forked first, while this process has one thread. */
    s = (struct foreground){.plan = plan};
    if (!launcher_start(&s.launcher, &plan->program) || !stop_init(STOP_NO_SIGNALS) || !signals_start(&s.launcher) ||
        !health_check_start()) {
        return complain(EXIT_FAILED, "cannot start a process or a thread: %s", strerror(errno));
    }
    unsetenv(DEFERS_VARIABLE); /* the program defers to this process */
    rv = open_members(&s);
    signals_opened();
    status = rv == EXIT_OK ? run_loop(settings) : W_EXITCODE(rv, 0);
    launcher_stop(&s.launcher);
    if (is_joining(&s)) {
        signals_give_up(); /* a join cannot be cancelled */
    }
    rv = signals_finish(status);
    health_check_stop();

    /* The program's own failure takes precedence over an incomplete archive. */
    return stop_host(&s) == EXIT_INCOMPLETE && rv == EXIT_OK ? EXIT_INCOMPLETE : rv;
}
