#include "tools/run/foreground.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tools/common/complain.h"
#include "tools/common/first_database.h"
#include "tools/common/unused.h"
#include "tools/dust/cluster_keys.h"
#include "tools/dust/host.h"
#include "tools/dust/host_log.h"
#include "tools/dust/stop.h"
#include "tools/run/hosting.h"
#include "tools/run/monitor.h"
#include "tools/run/signals.h"
#include "tools/view/server.h"
#include "vfs/ipc/takeover.h"
#include "vfs/util/clock.h"
#include "vfs/util/thread.h"

#define MOVE_GRACE_MS 10000U /* between SIGTERM and SIGKILL, when the lock moves on request */
#define LOST_GRACE_MS 250U
#define LEAD_AFTER_MS 2000U /* a short job is not worth an election */
#define NO_WAIT_MS 15000U   /* for a leader, or for a dead holder's lease */
#define QUIET_MS 3000U      /* a reason for waiting that passes sooner is not logged */
#define HOST_STOP_MS 3000U  /* without services, which get MONITOR_STOP_MS */
#define HOST_RUNNING (-1)

struct foreground {
    const struct launch_plan *plan;
    struct launcher launcher;
    struct lock_claim claim;
    char unused[REAL_PATH_SIZE]; /* a member that was marked so at the start; empty if none was */
    char locked[REAL_PATH_SIZE]; /* the first database of the member that has the lock, once that is open */
    bool has_failed;
    atomic_bool was_stopped; /* by the view */
    atomic_int host_result;  /* an exit code, or HOST_RUNNING */
};

/* ---- the members ---- */

static int open_planned(void *ctx, sqlite3 **db)
{
    const struct launch_plan *plan = ((struct foreground *)ctx)->plan;
    bool may_create = plan->host.request->bind != NULL || !is_member(plan->member);

    (void)db;
    return hosting_open(plan->member, may_create, false) ? EXIT_OK : EXIT_FAILED;
}

static void *run_host(void *ctx)
{
    struct foreground *s = ctx;

    s->host_result = hosting_run(s->plan->member, getpid(), NULL);
    return NULL;
}

/* Unless a flag needs it, a member that cannot be opened is the program's matter. Returns an exit code. */
static int start_host(struct foreground *s)
{
    const struct launch_plan *plan = s->plan;
    const struct request *r = plan->host.request;
    bool is_needed = r->lock != NULL || plan_has_services(&plan->host), is_new;
    pthread_t thread;
    int rv;

    if (plan->member == NULL || !(is_needed || r->bind != NULL || is_member(plan->member))) {
        return EXIT_OK;
    }
    is_new = !is_member(plan->member);
    rv = host_start(&plan->host, plan->member, open_planned, s);
    if (rv != EXIT_OK) {
        return is_needed || (r->bind != NULL && !hosting_gives_way(plan)) ? rv : EXIT_OK;
    }
    if (is_new) {
        hosting_await_databases(plan);
    }
    s->host_result = HOST_RUNNING;
    if (thread_begin(&thread, run_host, s) != 0) {
        s->host_result = host_stop();
        return complain(EXIT_FAILED, "cannot start a thread: out of memory or processes");
    }
    pthread_detach(thread);
    return EXIT_OK;
}

/* Returns EXIT_INCOMPLETE if an archive lacks commits. */
static int stop_host(struct foreground *s)
{
    uint64_t until_ms = clock_ms() + (plan_has_services(&s->plan->host) ? MONITOR_STOP_MS : HOST_STOP_MS);

    stop_request(SIGTERM);
    while (s->host_result == HOST_RUNNING && clock_ms() < until_ms) {
        poll(NULL, 0, 1);
    }
    return s->host_result != HOST_RUNNING ? s->host_result : stop_rescue();
}

/* The members of a cluster for each file. One that is named literally is created before the program starts. */
static void open_other(void *ctx, const char *path, bool may_create)
{
    struct foreground *s = ctx;
    char real[REAL_PATH_SIZE];
    bool is_planned = s->plan->member != NULL && strcmp(path, real_path(s->plan->member, real)) == 0;

    if (!s->has_failed && !is_planned && (may_create || is_member(path))) {
        s->has_failed = !hosting_open(path, may_create, false) && may_create;
    }
    if (unused_is_marked(path)) {
        snprintf(s->unused, sizeof s->unused, "%s", path);
    }
}

static bool open_for_view(const char *path, bool may_create)
{
    return hosting_open(path, may_create, false);
}

static bool is_hiding(const struct foreground *s)
{
    return s->unused[0] != '\0' && hosting_keeps_hiding(s->unused);
}

static void reload_keys(void *ctx, const char *path, bool may_create)
{
    const struct plan *plan = &((struct foreground *)ctx)->plan->host;

    (void)may_create;
    cluster_keys_reload(path, plan->request->keyfile, plan->log);
}

static void *reload_members(void *ctx)
{
    launch_plan_visit_members(((struct foreground *)ctx)->plan, REACH_EXPANSION, reload_keys, ctx);
    return NULL;
}

/* On another thread, because a slow disk must not delay the renewal of the lock. */
static void reload_after_sighup(struct foreground *s)
{
    pthread_t thread;

    if (!signals_take_sighup()) {
        return;
    }
    if (s->host_result == HOST_RUNNING) {
        stop_request_reload();
    } else if (thread_begin(&thread, reload_members, s) == 0) {
        pthread_detach(thread);
    }
}

/* ---- the lock ---- */

static void *take_leadership(void *path)
{
    sqlite3 *db = NULL;

    if (sqlite3_open_v2(path, &db, SQLITE_OPEN_READWRITE, "dust") == SQLITE_OK) {
        sqlite3_exec(db, "SELECT dust_transfer(dust_id()) WHERE dust_role() = 'follower'", NULL, NULL, NULL);
    }
    sqlite3_close(db);
    return NULL;
}

/* With other locks on other members, the holders would take it from each other. */
static void lead_if_cheap(struct foreground *s)
{
    const struct locks_seen *seen = &s->claim.seen;
    pthread_t thread;

    for (unsigned i = 0; i < seen->table.n; i++) {
        if (seen->table.rows[i].member != seen->member && strcmp(seen->table.rows[i].name, WEBHOOK_LOCK) != 0) {
            return;
        }
    }
    if (s->claim.waits && thread_begin(&thread, take_leadership, s->locked) == 0) {
        pthread_detach(thread);
    }
}

static bool is_hopeless(int rv, uint64_t waited_ms)
{
    return rv == DUST_TOOBIG || rv == DUST_CLOSED || (rv == DUST_VERSION && waited_ms >= QUIET_MS);
}

static uint64_t holder_of(struct lock_claim *h)
{
    const struct lock_row *row = lock_table_find(&h->seen.table, h->name);

    return row != NULL ? row->member : 0;
}

/* Returns an exit code. EXIT_OK without a token: a signal came. */
static int await_lock(struct foreground *s)
{
    struct lock_claim *h = &s->claim;
    uint64_t began_ms = clock_ms(), failing_ms = began_ms, named = 0;
    int logged = DUST_OK;
    struct err e;

    for (; signals_stop_signal() == 0; poll(NULL, 0, CLAIM_LOOK_MS)) {
        int rv = claim_try(h, &e);
        uint64_t now = clock_ms();

        reload_after_sighup(s);
        failing_ms = rv == DUST_AGAIN ? now : failing_ms;
        if (rv == DUST_OK) {
            break;
        }
        if (rv == DUST_EXISTS) {
            return complain(EXIT_BUSY, "another process holds the lock %s, so the program was not started", h->name);
        }
        if (is_hopeless(rv, now - failing_ms) || (!h->waits && now - began_ms >= NO_WAIT_MS)) {
            return complain(is_hopeless(rv, QUIET_MS) ? EXIT_FAILED : EXIT_BUSY, "cannot take the lock %s: %s", h->name,
                rv == DUST_AGAIN ? "a majority of the voters does not answer" : e.text);
        }
        if (rv == DUST_AGAIN && h->waits && holder_of(h) != named) {
            named = holder_of(h);
            complain(EXIT_OK, "waiting for the lock %s, which member %llu holds", h->name, (unsigned long long)named);
        } else if (rv != DUST_AGAIN && rv != logged && now - failing_ms >= QUIET_MS) {
            logged = rv;
            complain(EXIT_OK, "waiting for the lock %s: %s", h->name, e.text);
        }
    }
    if (h->token != 0 && (named != 0 || logged != DUST_OK)) {
        complain(EXIT_OK, "took the lock %s; starting the program", h->name);
    }
    return EXIT_OK;
}

/* ---- one run of the program ---- */

struct run {
    uint64_t began_ms;
    uint64_t moving_ms; /* when it was told to stop, so that the lock can move */
    bool has_led, is_lost;
};

static void keep_lock(struct foreground *s, struct run *run)
{
    enum claim_news news = run->is_lost ? CLAIM_LOST : claim_renew(&s->claim);
    uint64_t now = clock_boot_ms();

    if (!run->is_lost) {
        launcher_set_deadline(
            &s->launcher, news == CLAIM_LOST ? (struct deadline){now, now + LOST_GRACE_MS} : claim_deadline(&s->claim));
    }
    run->is_lost = news == CLAIM_LOST;
    if (news == CLAIM_ASKED_TO_MOVE && run->moving_ms == 0) {
        complain(EXIT_OK, "stopping the program, because the lock %s is to move to another member", s->claim.name);
        run->moving_ms = now;
        launcher_signal(&s->launcher, SIGTERM);
    } else if (run->moving_ms != 0 && now - run->moving_ms >= MOVE_GRACE_MS) {
        launcher_signal(&s->launcher, SIGKILL);
    } else if (news == CLAIM_KEPT && !run->has_led && now - run->began_ms >= LEAD_AFTER_MS) {
        run->has_led = true;
        lead_if_cheap(s);
    }
}

static void stop_program(void *ctx)
{
    struct foreground *s = ctx;

    s->was_stopped = true;
    launcher_signal(&s->launcher, SIGKILL);
}

static struct server *launch(struct foreground *s)
{
    const struct view_settings settings = {.filter = s->plan->program.filter,
        .patterns = s->plan->patterns,
        .open_member = open_for_view,
        .locked_path = s->plan->program.locked_path != NULL ? s->locked : NULL,
        .token = s->claim.token,
        .stop_program = stop_program,
        .ctx = s};
    struct deadline deadline = s->claim.token != 0 ? claim_deadline(&s->claim) : (struct deadline){0, 0};
    int listener = launcher_run_program(&s->launcher, s->claim.token, deadline, is_hiding(s));
    struct server *server = listener >= 0 ? server_start(listener, settings) : NULL;

    if (listener >= 0 && server == NULL) {
        complain(EXIT_FAILED, "cannot start a thread: out of memory or processes");
        launcher_signal(&s->launcher, SIGKILL);
    }
    signals_launched();
    return server;
}

/* Returns whether it was stopped because of the lock, and is to run again. */
static bool run_program(struct foreground *s, struct program_end *end)
{
    struct run run = {.began_ms = clock_boot_ms()};
    struct server *server = launch(s);
    bool is_locked = s->claim.token != 0;

    while (!launcher_await_end(&s->launcher, CLAIM_RENEW_MS, end)) {
        reload_after_sighup(s);
        monitor_name_other_databases();
        if (is_locked) {
            keep_lock(s, &run);
        }
        if (s->unused[0] != '\0' && !is_hiding(s)) {
            s->unused[0] = '\0';
        }
    }
    signals_ended();
    if (end->has_lapsed) {
        complain(EXIT_OK, "stopped the program, because %s",
            run.is_lost ? "another member has taken its lock" : "a majority did not confirm its lock in time");
    } else if (end->left_processes && run.moving_ms == 0 && signals_stop_signal() == 0) {
        complain(EXIT_OK, "stopped the processes that the program left behind. With --lock, run it in the foreground");
    }
    server_stop(server);
    if (s->was_stopped) {
        end->status = W_EXITCODE(EXIT_FAILED, 0);
        return false;
    }
    return (end->has_lapsed || run.moving_ms != 0) && s->claim.waits;
}

/* Returns the status to end with, as from waitpid. */
static int run_until_done(struct foreground *s)
{
    struct program_end end = {.status = 0};
    bool runs_again = true;

    while (runs_again) {
        int rv = s->claim.name != NULL ? await_lock(s) : EXIT_OK;

        if (rv != EXIT_OK) {
            return W_EXITCODE(rv, 0);
        }
        if (signals_launching()) {
            runs_again = run_program(s, &end) && signals_stop_signal() == 0;
        } else {
            runs_again = false;
            end.status = signals_stop_signal();
        }
        if (s->claim.token != 0 && (!end.has_lapsed || runs_again)) {
            claim_release(&s->claim);
        }
        s->claim.token = 0;
    }
    return end.status;
}

static int open_members(struct foreground *s)
{
    const struct launch_plan *plan = s->plan;
    struct err e;
    int rv = host_log_begin(&plan->host);

    if (rv == EXIT_OK) {
        rv = start_host(s);
    }
    if (rv != EXIT_OK) {
        return rv;
    }
    launch_plan_visit_members(plan, REACH_NEAR, open_other, s);
    if (s->has_failed) {
        return EXIT_FAILED;
    }
    if (s->claim.name != NULL &&
        member_file_open(&s->claim.file, first_database(plan->member, s->locked), &e) != DUST_OK) {
        return complain(EXIT_NO_MEMBER, "%s", e.text);
    }
    return EXIT_OK;
}

int foreground_run(const struct launch_plan *plan)
{
    static struct foreground s;
    const struct request *r = plan->host.request;
    int rv, status;

    s = (struct foreground){.plan = plan, .claim = {.name = r->lock, .waits = !r->no_wait}};
    if (!launcher_start(&s.launcher, &plan->program) || !stop_init(STOP_NO_SIGNALS) || !signals_start(&s.launcher)) {
        return complain(EXIT_FAILED, "cannot start a process or a thread: %s", strerror(errno));
    }
    unsetenv(DEFERS_VARIABLE); /* the program defers to this process */
    rv = open_members(&s);
    signals_opened();
    status = rv == EXIT_OK ? run_until_done(&s) : W_EXITCODE(rv, 0);
    monitor_name_other_databases();
    launcher_stop(&s.launcher);
    member_file_close(&s.claim.file);
    rv = signals_finish(status);
    return stop_host(&s) == EXIT_INCOMPLETE && rv == EXIT_OK ? EXIT_INCOMPLETE : rv;
}
