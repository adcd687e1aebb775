#include "tools/run/foreground.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "raft/identity/database_name.h"
#include "tools/common/complain.h"
#include "tools/common/dropped_copies.h"
#include "tools/common/first_database.h"
#include "tools/common/pause_record.h"
#include "tools/dust/host.h"
#include "tools/dust/host_log.h"
#include "tools/dust/ready.h"
#include "tools/dust/stop.h"
#include "tools/pause/lost_state.h"
#include "tools/run/catch_up.h"
#include "tools/run/data_directory.h"
#include "tools/run/data_record.h"
#include "tools/run/health_check.h"
#include "tools/run/hosting.h"
#include "tools/run/lending.h"
#include "tools/run/monitor.h"
#include "tools/run/pausing.h"
#include "tools/run/plain_watch.h"
#include "tools/run/reload_watch.h"
#include "tools/run/run_loop.h"
#include "tools/run/signals.h"
#include "vfs/ipc/takeover.h"
#include "vfs/util/clock.h"
#include "vfs/util/placeholder.h"
#include "vfs/util/thread.h"

#define HOST_STOP_MS 3000U /* without services, which get MONITOR_STOP_MS */
#define HOST_RUNNING (-1)

struct foreground {
    const struct launch_plan *plan;
    struct launcher launcher;
    char absent[REAL_PATH_SIZE]; /* a member whose file is a placeholder; empty if there is none */
    bool has_failed;
    atomic_int host_result; /* an exit code, or HOST_RUNNING */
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
    if (!hosting_open(plan->member, may_create, false)) {
        return EXIT_FAILED;
    }
    return plan->host.request->data != NULL ? claim_data_directory(plan) : EXIT_OK;
}

static void *run_host(void *ctx)
{
    struct foreground *s = ctx;

    s->host_result = hosting_run(s->plan, s->plan->member, getpid(), NULL);
    return NULL;
}

/* Opens the plan's member, if it has one to run, and starts its host on a thread. Returns an exit code. */
static int start_host(struct foreground *s)
{
    const struct launch_plan *plan = s->plan;
    const struct request *r = plan->host.request;
    bool is_needed = plan->program.is_supervised || plan_has_services(&plan->host), is_new;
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
        return complain(EXIT_FAILED, "cannot start a thread: out of memory or processes");
    }
    pthread_detach(thread);
    return EXIT_OK;
}

/* Asks the host's thread to stop, and waits for a limited time. Returns EXIT_INCOMPLETE if an archive lacks commits. */
static int stop_host(struct foreground *s)
{
    uint64_t until_ms = clock_ms() + (plan_has_services(&s->plan->host) ? MONITOR_STOP_MS : HOST_STOP_MS);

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
        s->has_failed = !hosting_open(path, may_create, false) && may_create;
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
    monitor_name_other_databases();
    plain_watch_tick_without_member(s->plan);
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

static int open_members(struct foreground *s)
{
    const struct launch_plan *plan = s->plan;
    int rv = host_log_begin(&plan->host);

    if (rv == EXIT_OK) {
        rv = start_host(s);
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
    const struct run_loop_settings settings = {
        .plan = plan, .launcher = &s.launcher, .tick = tick, .hosts_member = hosts_member, .ctx = &s};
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
    monitor_name_other_databases();
    launcher_stop(&s.launcher);
    rv = signals_finish(status);
    health_check_stop();

    /* The program's own failure takes precedence over an incomplete archive. */
    return stop_host(&s) == EXIT_INCOMPLETE && rv == EXIT_OK ? EXIT_INCOMPLETE : rv;
}
