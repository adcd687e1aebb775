#include "tools/run/host_process.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "tools/common/complain.h"
#include "tools/common/first_database.h"
#include "tools/dust/host.h"
#include "tools/dust/host_log.h"
#include "tools/dust/stop.h"
#include "tools/run/catch_up.h"
#include "tools/run/hosting.h"
#include "vfs/ipc/takeover.h"
#include "vfs/util/placeholder.h"

#define RETRY_MS 1000

static void on_silence(int number)
{
    int null = open("/dev/null", O_WRONLY | O_CLOEXEC);

    (void)number;
    if (null >= 0) {
        dup2(null, STDERR_FILENO);
        close(null);
    }
}

/* Gives the newly forked process its name, its signal handling and its log, or ends it. */
static void set_up(const struct host_process *p)
{
    prctl(PR_SET_NAME, "dust-member");
    signal(HOST_PROCESS_SILENCE, on_silence);
    signal(SIGTERM, SIG_DFL);
    signal(SIGINT, SIG_DFL);
    prctl(PR_SET_PDEATHSIG, SIGTERM);
    unsetenv(DEFERS_VARIABLE); /* the program defers to this process */

    /* With services, it must outlast a SIGTERM to all processes, so that it can upload the program's last commits. */
    stop_only_from(plan_has_services(&p->plan->host) ? p->monitor : 0);

    /* If the monitor has died before the prctl above, no parent-death signal will come. */
    if (getppid() != p->monitor || !stop_init(STOP_SIGHUP_RELOADS) || host_log_begin(&p->plan->host) != EXIT_OK) {
        _exit(EXIT_FAILED);
    }
}

/* Tells the waiting `dust run` whether the program may start. Only the first report is sent. A failure ends this
 * process. */
static void send_report(struct host_process *p, int code)
{
    if (p->report_fd >= 0) {
        (void)!write(p->report_fd, &(unsigned char){(unsigned char)code}, 1);
        close(p->report_fd);
        p->report_fd = -1;
    }
    if (code != EXIT_OK) {
        exit(code);
    }
}

/* Opens the member, and tries again every second until that works or has become pointless. Returns an exit code. */
static int open_until_done(void *ctx, sqlite3 **db)
{
    struct host_process *p = ctx;
    const struct request *r = p->plan->host.request;
    bool tries_again = p->report_fd < 0 || !p->plan->host.restores;

    (void)db;
    while (!hosting_open(p->path, p->may_create, tries_again)) {
        /* With --restore-if-empty, the program must not start after a failure. */
        if (!tries_again) {
            return EXIT_FAILED;
        }

        /* Otherwise the program starts without its member. It must not take the database for a new one. */
        if (p->may_create && p->report_fd >= 0 && r->join != NULL && !r->may_bootstrap) {
            hosting_show_unjoined(p->path);
        }
        if (p->report_fd >= 0) {
            catch_up_skip(p->plan);
        }
        send_report(p, EXIT_OK);
        poll(NULL, 0, RETRY_MS);

        /* The member has left, or its file was deleted, so there is nothing to host any more. */
        if (!p->may_create && (!is_member(p->path) || placeholder_stat(p->path, &(struct stat){0}) != 0)) {
            exit(EXIT_OK);
        }
    }
    return EXIT_OK;
}

static const struct host_process *self;

/* Returns whether both the monitor and the program are gone. Without its monitor, this process follows the program's
 * first process itself, and takes signals from anybody. */
static bool has_outlived_program(void)
{
    if (getppid() == self->monitor) {
        return false;
    }
    stop_only_from(0);
    return kill(self->program, 0) != 0 && errno == ESRCH;
}

static bool is_not_stopped(void *unused)
{
    (void)unused;
    return stop_requested() == 0;
}

/* Runs a host process: opens its member, reports when the program may start, and hosts the member until it is to
 * stop. */
void host_process_run(struct host_process p)
{
    static struct plan plan;
    char first[REAL_PATH_SIZE], planned[REAL_PATH_SIZE];
    bool is_new = !is_member(p.path);
    int rv;

    set_up(&p);
    plan = p.plan->host;
    if (plan.patterns != NULL && strcmp(first_database(p.path, first), first_database(p.plan->member, planned)) != 0) {
        plan.patterns = NULL; /* the matching files are not for this member of another cluster */
    }
    rv = host_start(&plan, p.path, open_until_done, &p);

    /* The program waits for the report, so first bring here the databases that it has to find. */
    if (rv == EXIT_OK && is_new && p.report_fd >= 0) {
        hosting_await_databases(p.plan);
    }
    if (rv == EXIT_OK && p.report_fd >= 0) {
        catch_up_fetch_deleted(p.plan);
        catch_up_await(p.plan, false, is_not_stopped, NULL);
    }
    if (plan_has_services(&plan) && p.program != 0) { /* the program must not go on without its archive */
        prctl(PR_SET_PDEATHSIG, 0);
    }
    send_report(&p, rv);
    self = &p;
    rv = hosting_run(p.plan, p.path, p.program, p.program != 0 ? has_outlived_program : NULL);
    stop_finishing();
    exit(rv); /* libdust makes a checkpoint */
}
