#include "tools/dust/run/run_loop.h"

#include <assert.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "raft/util/address.h"
#include "tools/dust/common/any_schema.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/processes.h"
#include "tools/dust/doctor/empty_directories.h"
#include "tools/dust/host/host.h"
#include "tools/dust/host/member_state.h"
#include "tools/dust/host/own_start.h"
#include "tools/dust/host/probe.h"
#include "tools/dust/host/promotion.h"
#include "tools/dust/host/service_manager.h"
#include "tools/dust/run/address_loan.h"
#include "tools/dust/run/catch_up.h"
#include "tools/dust/run/data_directory.h"
#include "tools/dust/run/database_file/handover.h"
#include "tools/dust/run/database_file/operations.h"
#include "tools/dust/run/database_file/settle.h"
#include "tools/dust/run/files/kept_edits.h"
#include "tools/dust/run/files/sync.h"
#include "tools/dust/run/fingerprints.h"
#include "tools/dust/run/health_check.h"
#include "tools/dust/run/init_hint.h"
#include "tools/dust/run/lending.h"
#include "tools/dust/run/other_programs.h"
#include "tools/dust/run/pausing.h"
#include "tools/dust/run/program_view.h"
#include "tools/dust/run/run_proof.h"
#include "tools/dust/run/run_record.h"
#include "tools/dust/run/signals.h"
#include "tools/dust/run/status_line.h"
#include "tools/dust/run/unseen_writes.h"
#include "vfs/file/other_members.h"
#include "vfs/file/stuck_sign.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/clock.h"
#include "vfs/util/region.h"
#include "vfs/util/thread.h"

#define HUNG_GRACE_MS 2000U /* between SIGTERM and SIGKILL */
#define LOST_GRACE_MS 250U
#define DESCRIBE_AFTER_MS 1500U
#define LAST_FILES_MS 5000U /* after a signal to stop */
#define LEAD_AFTER_MS 2000U /* a short job is not worth an election */
#define LEAD_AFTER_TICKS 2U /* the first files are being stored, and would all be forwarded */
#define NO_WAIT_MS 15000U   /* for a leader, or for a dead holder's lease */
#define QUIET_MS 3000U      /* a reason for waiting that passes sooner is not logged */
#define ANNOUNCE_MS 1000U   /* until the others know that this member is leaving */
#define SHARED_FAILURES 3U  /* in a row, before a failure can count as one of all machines */
#define RECOVERED_MS 15000U /* of a run on another machine, after such a failure */
#define NO_VOTE_YET_MS 10000U
#define LATECOMER_MS 10000U  /* from the start, for the same job on a machine that is slower */
#define FAILED_STAY_MS 5000U /* and as long as the job took */
#define FAILED_STAY_MAX_MS 60000U
#define STOP_STAY_MS 7000U /* from the signal; the member has to stop too within a container's 10 s */

struct loop {
    struct run_loop_settings settings;
    const struct request *request;
    char first[REAL_PATH_SIZE];  /* the member's first database, if `claim.file` is open */
    char member[REAL_PATH_SIZE]; /* the same, also without a claim */
    struct lock_claim claim;     /* without a name if there is no lock */
    struct supervision supervision;
    struct run_record record;
    struct program_report report;
    struct program_advice advice;
    char last_ending[PROGRAM_TEXT_SIZE];
    uint64_t began_ms, reported_ms, restarted_ms, next_start_ms;
    uint64_t may_start_ms; /* when the lock was taken, or the pause ended */
    uint64_t ran_ms;       /* the length of the last run */
    int proof;             /* see run_proof.h */
    bool stays_here;       /* the lock is kept for the next run */
    bool failed_like_all;  /* at the last failure, the program kept failing on all other machines too */
    bool has_reserved;     /* the lock is kept for the process that systemd starts next */
    bool has_left;         /* the member has left its cluster, so a server is not to run here any more */
    bool has_described;    /* the log has said what --data has found */
};

/* ---- the member ---- */

static bool keeps_serving(const struct loop *l)
{
    return l->claim.waits && (l->request->restart || l->request->health != NULL);
}

static bool is_to_end(const struct loop *l)
{
    return signals_stop_signal() != 0 || l->has_left;
}

/* A single job, as under `dust exec`, runs during a pause too. */
static bool is_paused(const struct loop *l)
{
    return l->claim.token != 0 && l->claim.is_paused && l->claim.waits;
}

static bool has_data(const struct loop *l)
{
    return sync_may_take_lock() && (l->claim.name == NULL || !pausing_keeps_from_lock());
}

/* Tells the member the program's state, and gets its advice in return. An unchanged state is sent only now and then. */
static void report(struct loop *l, enum program_state state)
{
    int rv;

    /* That a program with a lock runs is noted by keep_lock, with the deadline. */
    if (state != PROGRAM_RUNNING || l->claim.name == NULL) {
        probe_note_program(state, UINT64_MAX);
    }
    if (l->claim.file.f == NULL || (state == l->report.state && clock_ms() - l->reported_ms < CLAIM_RENEW_MS / 2)) {
        return;
    }
    if (state == PROGRAM_RUNNING) {
        own_start_rehearsed(true);
    }
    address_loan_publish();
    status_line_update(l->first, &l->claim, state, l->report.problem);
    l->report.state = state;
    l->report.restart_age_s = (uint32_t)((clock_ms() - l->restarted_ms) / 1000);

    /* This tells the other members whether they may pass the lock to this one. */
    l->report.is_candidate =
        l->claim.waits && has_data(l) && supervision_is_candidate(&l->supervision, l->report.restart_age_s);
    rv = member_api->report_program(l->claim.file.f, &l->report, &l->advice);
    l->reported_ms = clock_ms();
    l->has_left = l->has_left || (rv == DUST_CLOSED && keeps_serving(l) && !is_member(l->first));

    /* The old advice is void. A member that is too busy to answer may be delaying the program's writes too. */
    if (rv != DUST_OK) {
        l->advice = (struct program_advice){.delays_writes = rv == DUST_AGAIN || rv == DUST_BUSY};
    }
}

static void set_problem(struct loop *l, const char *text)
{
    snprintf(l->report.problem, sizeof l->report.problem, "%s", text);
}

static void *take_leadership(void *path)
{
    sqlite3 *db = NULL;

    if (sqlite3_open_v2(path, &db, SQLITE_OPEN_READWRITE, "dust") == SQLITE_OK) {
        sqlite3_file_control(db, "main", FCNTL_NO_READ_LEASE, NULL);
        schema_ignore_errors(db);
        sqlite3_exec(db, "SELECT dust_transfer(dust_id()) WHERE dust_role() = 'follower'", NULL, NULL, NULL);
    }
    sqlite3_close(db);
    return NULL;
}

/* Moves the leadership to this member, on a thread, so that the program's commits need not be forwarded. */
static void lead_if_cheap(struct loop *l)
{
    const struct locks_seen *seen = &l->claim.seen;
    pthread_t thread;

    /* With other locks on other members, the holders would take the leadership from each other. */
    for (unsigned i = 0; i < seen->table.n; i++) {
        if (seen->table.rows[i].member != seen->member && strcmp(seen->table.rows[i].name, WEBHOOK_LOCK) != 0) {
            return;
        }
    }
    if (l->claim.waits && thread_begin(&thread, take_leadership, l->first) == 0) {
        pthread_detach(thread);
    }
}

/* ---- waiting ---- */

/* Returns whether this error, after so long, means that the lock will never be granted. */
static bool is_hopeless(int rv, uint64_t waited_ms)
{
    return rv == DUST_TOOBIG || ((rv == DUST_CLOSED || rv == DUST_VERSION) && waited_ms >= QUIET_MS);
}

static uint64_t holder_of(struct lock_claim *h)
{
    const struct lock_row *row = lock_table_find(&h->seen.table, h->name);

    return row != NULL ? row->member : 0;
}

/* The earlier failures say nothing any more, because the program has worked since, or the operator has paused it to mend them. */
static void forget_failures(struct loop *l)
{
    if (l->report.restarts != 0) {
        l->supervision.short_runs = l->report.restarts = 0;
        l->last_ending[0] = '\0';
        run_record_forget_failures(&l->record);
    }
}

/* A program that failed on all machines, and now keeps running on another, had no fault on this one in particular. */
static void forget_shared_failure(struct loop *l, const struct lock_row *row)
{
    bool runs_elsewhere = row != NULL && row->token == l->claim.watched && row->member != l->claim.seen.member;

    if (l->failed_like_all && runs_elsewhere && clock_ms() - l->claim.watched_ms >= RECOVERED_MS) {
        l->failed_like_all = false;
        forget_failures(l);
        own_start_excuse_failure();
    }
}

/* Does the periodic work while no program runs. Returns false if this process is to end. */
static bool tick_while_waiting(void *ctx)
{
    struct loop *l = ctx;

    l->settings.tick(l->settings.ctx);
    report(l, PROGRAM_WAITING);
    run_record_tick_idle(&l->record);
    if (l->claim.name != NULL) {
        const struct lock_row *row = lock_table_find(&l->claim.seen.table, l->claim.name);
        uint64_t holder = holder_of(&l->claim);

        if (row != NULL && row->state == LOCK_PAUSED) {
            forget_failures(l);
        }
        forget_shared_failure(l, row);

        /* A waiting `dust exec` gives up when it hears that another member holds the lock. */
        lending_tell((struct loan_news){.holder = holder != l->claim.seen.member && l->claim.token == 0 ? holder : 0});
    }
    return !is_to_end(l);
}

/* How long to leave a free lock to the others. */
static unsigned reluctance_ms(const struct loop *l)
{
    /* Until `dust setup` has completed the cluster, a restart must not move the program, because clients may not follow. */
    unsigned for_vote_ms = promotion_is_requested(l->first) ? NO_VOTE_YET_MS : 0;

    return supervision_reluctance_ms(&l->supervision, &l->advice) + sync_reluctance_ms() + for_vote_ms;
}

/* Tries once to take the lock, as far as the member and its files are fit for it. Returns as claim_try. */
static int try_lock(struct loop *l, struct err *e)
{
    const struct lock_row *row = lock_table_find(&l->claim.seen.table, l->claim.name);
    bool has_files = has_data(l);

    if (row != NULL && row->member == l->claim.seen.member && l->claim.former == 0 &&
        run_proof_has_ended(l->first, l->claim.name, row->token)) {
        l->claim.former = row->token;
        address_loan_inherit();
    }

    /* Report first, so that the member knows of the program before it has the lock (see run_loop.h). */
    (void)tick_while_waiting(l);
    l->claim.keeps_waiting = tick_while_waiting;
    l->claim.ctx = l;

    /* A member with an obstacle accepts no offer, and one without its files does not take the lock at all. */
    l->claim.declines_offers = l->advice.obstacle != OBSTACLE_NONE || !has_files;
    l->claim.not_before_ms = has_files ? l->next_start_ms : UINT64_MAX;
    l->claim.reluctance_ms = l->claim.waits && !l->stays_here ? reluctance_ms(l) : 0;
    return claim_try(&l->claim, e);
}

static const char *why_not_taken(void)
{
    return sync_may_take_lock() ? "a majority of the voters does not answer" : "the files of --files are not ready";
}

struct lock_wait {
    uint64_t began_ms, tried_ms;
    uint64_t failing_since_ms; /* no try has returned DUST_AGAIN since this time */
    uint64_t logged_holder;    /* it is 0 until the log has named a holder */
    bool has_logged_pause;     /* that holder had paused the lock */
    int logged_error;          /* it is DUST_OK until the log has named an error */
};

/* Decides whether to keep waiting for the lock after a try has failed with `rv`. Returns EXIT_OK if so. */
static int check_may_wait(const struct loop *l, const struct lock_wait *w, int rv, const struct err *e)
{
    const struct lock_claim *h = &l->claim;
    bool has_timed_out = !h->waits && w->tried_ms - w->began_ms >= NO_WAIT_MS;

    if (rv == DUST_EXISTS) {
        return complain(EXIT_BUSY, "another process holds the lock %s, so the program was not started", h->name);
    }
    if (!sync_may_take_lock() && !region_fits()) {
        return complain(
            EXIT_FAILED, "the program was not started, because dust needs more address space than `ulimit -v` allows");
    }
    if (sync_is_refused() && !l->request->restart) {
        return complain(EXIT_FAILED, "the program was not started, because its files cannot be replicated");
    }
    if (is_hopeless(rv, w->tried_ms - w->failing_since_ms) || has_timed_out) {
        const char *why = rv == DUST_AGAIN ? why_not_taken() : e->text;

        return complain(EXIT_FAILED, "cannot take the lock %s: %s", h->name, why);
    }
    return EXIT_OK;
}

static bool is_own_pause(struct lock_claim *h)
{
    const struct lock_row *row = lock_table_find(&h->seen.table, h->name);

    return row != NULL && row->state == LOCK_PAUSED && row->member == h->seen.member;
}

static void log_new_holder(const char *first, struct lock_claim *h, struct lock_wait *w)
{
    const struct lock_row *row = lock_table_find(&h->seen.table, h->name);
    bool is_paused = row != NULL && row->state == LOCK_PAUSED;
    uint64_t holder = holder_of(h);
    char address[ADDRESS_TEXT_MAX] = "";
    bool has_address;

    if (holder == 0 || (holder == w->logged_holder && is_paused == w->has_logged_pause) || is_own_pause(h)) {
        return;
    }
    w->logged_holder = holder;
    w->has_logged_pause = is_paused;
    has_address = member_state_address_of(first, holder, address, sizeof address);
    log_notice("waiting for the lock %s, which member %llu holds%s%s%s", h->name, (unsigned long long)holder,
        has_address ? " at " : "", address,
        is_paused ? ". It is paused there until `dust resume`, which works here too if that member is down" : "");
}

/* Logs who holds the lock, or an error that has lasted, unless the log has said so already. */
static void log_reason_to_wait(struct loop *l, struct lock_wait *w, int rv, const struct err *e)
{
    struct lock_claim *h = &l->claim;
    bool is_new_error = rv != DUST_AGAIN && rv != w->logged_error;
    bool has_lasted = w->tried_ms - w->failing_since_ms >= QUIET_MS;

    if (rv == DUST_AGAIN && h->waits) {
        log_new_holder(l->first, h, w);
    } else if (is_new_error && has_lasted) {
        w->logged_error = rv;
        log_notice("waiting for the lock %s: %s", h->name, e->text);
    }
}

/* Waits until this process has the lock. Returns an exit code. If that is EXIT_OK and the claim has no token, this
 * process is to end. */
static int await_lock(struct loop *l)
{
    uint64_t began_ms = clock_ms();
    struct lock_wait w = {.began_ms = began_ms, .failing_since_ms = began_ms, .logged_error = DUST_OK};
    bool has_logged_wait;
    struct err e;

    assert(l->claim.token == 0); /* a token is used for one run */
    while (!is_to_end(l)) {
        int rv = try_lock(l, &e);
        int exit_code;

        w.tried_ms = clock_ms();
        if (rv == DUST_OK) {
            break;
        }
        if (rv == DUST_AGAIN) {
            pausing_follow_lock();
        } else {
            pausing_restart_if_refused();
        }

        /* DUST_AGAIN is the ordinary answer to a waiting member, so only other errors count as failing. */
        if (rv == DUST_AGAIN) {
            w.failing_since_ms = w.tried_ms;
        }
        exit_code = check_may_wait(l, &w, rv, &e);
        if (exit_code != EXIT_OK) {
            return exit_code;
        }
        log_reason_to_wait(l, &w, rv, &e);
        poll(NULL, 0, CLAIM_LOOK_MS);
    }
    has_logged_wait = w.logged_holder != 0 || w.logged_error != DUST_OK;
    l->may_start_ms = clock_ms();
    l->stays_here = false;
    if (l->claim.token != 0) {
        close(l->proof);
        l->proof = run_proof_begin(l->first, l->claim.name, l->claim.token);
        launcher_keep(l->settings.launcher, l->proof);
    }
    if (l->claim.token != 0 && has_logged_wait && !l->claim.is_paused) {
        log_notice("took the lock %s; starting the program", l->claim.name);
    }
    return EXIT_OK;
}

/* Gives the lock up before the program has started. A former process may have left the addresses on this machine. */
static void release_unused_lock(struct loop *l)
{
    address_loan_end(&l->claim);
    claim_release(&l->claim);
}

/* Renews the lock and does the periodic work, while the program's start is being prepared. Returns false if the lock
 * was given up, or this process is to end. */
static bool tick_with_lock(void *ctx)
{
    struct loop *l = ctx;

    if (claim_renew(&l->claim) != CLAIM_KEPT) {
        release_unused_lock(l);
        l->claim.token = 0;
    }
    return tick_while_waiting(l) && l->claim.token != 0;
}

/* It is pausing_settings.tick. */
static bool tick_in_pause(void *ctx, enum program_state state)
{
    struct loop *l = ctx;
    bool is_lost = l->claim.token != 0 && claim_renew(&l->claim) == CLAIM_LOST;

    l->settings.tick(l->settings.ctx);
    report(l, state);
    l->may_start_ms = clock_ms();
    return !is_lost && !is_to_end(l);
}

/* Waits until the files of --files are ready for the program, and gives the lock up if that fails. */
static void settle_files(struct loop *l)
{
    sync_take(l->claim.token);
    for (unsigned n = 1; sync_await(SYNC_SETTLING, CLAIM_RENEW_MS) && tick_with_lock(l); n++) {
        if (n == LEAD_AFTER_TICKS && l->advice.obstacle != OBSTACLE_SLOW_DISK) {
            lead_if_cheap(l);
        }
    }
    if (l->claim.token != 0 && sync_phase() == SYNC_FAILED) {
        release_unused_lock(l);
        l->claim.token = 0;
    }
    pausing_settled(l->claim.token != 0 && sync_phase() != SYNC_SETTLING);
    if (l->claim.token == 0) {
        sync_release();
    }
}

/* Repeats the imports that were refused at the start, because only the holder may import a file that --files has
 * stored. */
static void import_stored_files(struct loop *l)
{
    host_import_again();
    while (host_is_importing_again() && tick_with_lock(l)) {
        poll(NULL, 0, CLAIM_LOOK_MS);
    }
}

/* Takes the lock, and waits until the databases and files are ready for the program. Returns as await_lock. */
static int await_lock_and_names(struct loop *l)
{
    for (;;) {
        int rv = await_lock(l);

        if (rv != EXIT_OK || l->claim.token == 0) {
            return rv;
        }

        /* The member has applied the log up to the grant of the lock, but may not have all the files yet. Each of the
         * steps clears the token if it loses the lock, and the wait then begins again. */
        catch_up_await(l->settings.plan, true, tick_with_lock, l);
        if (l->claim.token != 0 && !pausing_collect()) {
            release_unused_lock(l);
            if (!l->claim.waits) {
                return EXIT_FAILED;
            }
        }
        if (l->claim.token != 0) {
            settle_files(l);
        }
        if (l->claim.token != 0) {
            import_stored_files(l);
        }
        if (l->claim.token != 0) {
            return EXIT_OK;
        }
        sync_release();
    }
}

/* Waits until the program may start: for the lock if there is one, or else for the end of the back-off. Returns an exit
 * code. */
static int await_start(struct loop *l)
{
    if (l->claim.name != NULL) {
        return await_lock_and_names(l);
    }
    for (; !is_to_end(l) && clock_ms() < l->next_start_ms; poll(NULL, 0, CLAIM_LOOK_MS)) {
        l->settings.tick(l->settings.ctx);
        report(l, PROGRAM_WAITING);
    }
    if (l->settings.is_joining(l->settings.ctx)) {
        catch_up_skip(l->settings.plan);
    } else if (!is_to_end(l)) {
        catch_up_await(l->settings.plan, false, tick_while_waiting, l);
    }
    return EXIT_OK;
}

/* ---- one run of the program ---- */

struct run {
    struct program_view view;
    struct unseen_writes unseen;
    enum stuck_cause stuck;
    uint64_t began_ms, looked_ms;
    uint64_t kill_ms; /* it has been told to stop, and is killed then; 0: it has not */
    uint64_t grace_ms;
    uint64_t commits; /* as in the last advice that had them */
    enum verdict verdict;
    bool has_led, is_lost, has_logged_slow_start;
};

static void stop_with_grace(struct loop *l, struct run *run, uint64_t grace_ms)
{
    assert(run->kill_ms == 0); /* its time to stop is never extended */
    run->grace_ms = grace_ms;
    run->kill_ms = clock_ms() + grace_ms;
    launcher_signal(l->settings.launcher, SIGTERM);

    /* A stopped process could not act on the SIGTERM. */
    launcher_signal(l->settings.launcher, SIGCONT);
}

static void stop_in_order(struct loop *l, struct run *run)
{
    stop_with_grace(l, run, l->settings.plan->program.stop_timeout_ms);
}

static enum stuck_cause find_stuck_cause(const struct loop *l, const struct run *run)
{
    const struct program *program = &l->settings.plan->program;

    if (program->is_supervised && stuck_sign_is_raised(DATA_DIR(l->first), program->stuck_byte)) {
        return STUCK_OLD_CONNECTION;
    }
    return server_stuck_cause(run->view.server);
}

static const char *describe_stuck(enum stuck_cause cause)
{
    if (cause == STUCK_KEEPS_LOCK) {
        return "it cannot write without a restart: another program has committed while it keeps SQLite's lock, as "
               "with locking_mode=EXCLUSIVE";
    }
    return "it cannot write without a restart: it keeps using a connection to a database that has been replaced";
}

static void log_change_of_stuck(const struct loop *l, enum stuck_cause cause)
{
    if (cause == STUCK_NOT) {
        log_notice("the program no longer needs a restart");
    } else if (!l->supervision.restarts) {
        log_warning("the program is failing, because %s. With --restart, dust would restart it", describe_stuck(cause));
    }
}

static void log_change_of_health(const struct loop *l, enum program_state before)
{
    if (l->supervision.state == PROGRAM_FAILING && before != PROGRAM_FAILING) {
        log_warning("the program fails its health check: %s", l->report.problem);
    } else if (l->supervision.state == PROGRAM_RUNNING && before != PROGRAM_RUNNING) {
        log_notice("the program passes its health check");
    }
}

/* Most programs fail their first checks, so the log waits a moment before it gives the reason. */
static void log_slow_start(const struct loop *l, struct run *run, const struct check_result *check)
{
    bool is_slow = l->supervision.state == PROGRAM_STARTING && clock_ms() - run->began_ms >= QUIET_MS;

    if (is_slow && check->is_known && !run->has_logged_slow_start) {
        run->has_logged_slow_start = true;
        log_notice("the program has not passed its health check yet: %s", check->why);
    }
}

/* Logs why the program has to stop, and tells it to. A hung or stuck one gets less time, because it is unlikely to
 * react. */
static void act_on_verdict(struct loop *l, struct run *run)
{
    static const char *const obstacles[OBSTACLES] = {[OBSTACLE_DATABASE] = "a database is blocked or has failed",
        [OBSTACLE_FULL_DISK] = "the disk is full",
        [OBSTACLE_SLOW_DISK] = "the disk is slow"};

    if (run->verdict == VERDICT_OBSTRUCTED) {
        assert(l->advice.has_successor && l->claim.waits); /* another member can take the lock */
        log_warning("stopping the program and passing the lock %s on, because %s on this member", l->claim.name,
            obstacles[l->advice.obstacle]);
        stop_in_order(l, run);
    } else if (run->verdict == VERDICT_STUCK) {
        snprintf(l->last_ending, sizeof l->last_ending, "%s", describe_stuck(run->stuck));
        log_warning("stopping the program, because %s", l->last_ending);
        stop_with_grace(l, run, HUNG_GRACE_MS);
    } else if (run->verdict != VERDICT_KEEP) {
        snprintf(l->last_ending, sizeof l->last_ending, "it %s its health check: %.*s",
            run->verdict == VERDICT_HUNG ? "kept failing" : "never passed", (int)PROBLEM_SIZE, l->report.problem);
        log_warning("stopping the program, because %s", l->last_ending);
        if (run->verdict == VERDICT_HUNG) {
            stop_with_grace(l, run, HUNG_GRACE_MS);
        } else {
            stop_in_order(l, run);
        }
    }
}

/* Observes the running program, has supervision.h judge it, and reports and acts on the result. */
static void judge(struct loop *l, struct run *run)
{
    struct observation o = {.elapsed_ms = clock_ms() - run->looked_ms,
        .is_stopped = l->supervision.has_check && process_is_stopped(run->view.first),
        .is_kept_waiting = sync_delays_commits() ||
                           (l->advice.writer != 0 && !process_descends_from((pid_t)l->advice.writer, getpid())),
        .advice = l->advice};
    enum program_state before = l->supervision.state;
    enum stuck_cause stuck_before = run->stuck;

    /* Advice from a member that did not answer has no count, which must not look like a commit. */
    if (l->advice.commits != 0) {
        o.has_committed = l->advice.commits != run->commits;
        run->commits = l->advice.commits;
    }
    run->stuck = find_stuck_cause(l, run);
    o.is_stuck = run->stuck != STUCK_NOT;
    run->looked_ms += o.elapsed_ms;

    /* A single job is not started again, so it is never stopped to pass the lock on. */
    o.advice.has_successor = o.advice.has_successor && l->claim.waits;
    health_check_latest(&o.check);
    run->verdict = supervision_judge(&l->supervision, &o);

    /* While the program is healthy, the report keeps saying why its last run ended. */
    if (l->supervision.state == PROGRAM_RUNNING) {
        set_problem(l, l->last_ending);
    } else if (o.is_stuck) {
        set_problem(l, describe_stuck(run->stuck));
    } else {
        set_problem(l, o.is_stopped ? "its process is stopped" : o.check.why);
    }
    if (run->stuck != stuck_before) {
        log_change_of_stuck(l, run->stuck);
    } else {
        log_change_of_health(l, before);
    }
    log_slow_start(l, run, &o.check);
    run_record_tick_running(&l->record, &l->supervision, l->report.problem);
    act_on_verdict(l, run);
}

/* Decides whether to move the leadership here, once in a run. It waits while writes are delayed, because a transfer in
 * the middle of a large transaction would have that sent again. */
static bool is_time_to_lead(const struct loop *l, const struct run *run)
{
    return !run->has_led && clock_ms() - run->began_ms >= LEAD_AFTER_MS && l->report.state == PROGRAM_RUNNING &&
           !l->advice.delays_writes && l->advice.obstacle != OBSTACLE_SLOW_DISK;
}

/* Renews the lock while the program runs, and stops the program if the lock is lost, is to move or is paused. */
static void keep_lock(struct loop *l, struct run *run)
{
    enum claim_news news = run->is_lost ? CLAIM_LOST : claim_renew(&l->claim);
    uint64_t now = clock_boot_ms();

    if (news == CLAIM_LOST) {
        address_loan_recall();
    }

    /* The launcher enforces the deadline, even if this process gets stuck. A lost lock's deadline is now. The program does not
     * go on after the loan of its addresses has lapsed. */
    if (!run->is_lost && (news == CLAIM_LOST || address_loan_extend(&l->claim))) {
        struct deadline deadline =
            news == CLAIM_LOST ? (struct deadline){now, now + LOST_GRACE_MS} : claim_deadline(&l->claim);

        member_api->set_lock_expiry(l->claim.file.f, l->claim.token, deadline.stop_ms);
        launcher_set_deadline(l->settings.launcher, deadline);
        probe_note_program(l->report.state, deadline.stop_ms);
    }
    run->is_lost = news == CLAIM_LOST;
    if (news == CLAIM_ASKED_TO_MOVE && run->kill_ms == 0) {
        log_notice("stopping the program, because the lock %s is to move to another member", l->claim.name);
        stop_in_order(l, run);
    } else if (is_paused(l) && run->kill_ms == 0) {
        log_notice("stopping the program, because of `dust pause`");
        stop_in_order(l, run);
    } else if (news == CLAIM_KEPT && is_time_to_lead(l, run)) {
        run->has_led = true;
        lead_if_cheap(l);
    }
}

/* Logs once what --data has found. A program has usually opened its databases once it passes its check, or has run for
 * a moment. */
static void describe_data(struct loop *l)
{
    bool is_setup = l->request->config != NULL && l->request->no_wait;

    if (!l->has_described && l->request->data != NULL && l->request->command->id == COMMAND_RUN && !is_setup) {
        data_directory_describe(l->request, l->settings.plan->files);
    }
    if (!l->has_described && l->settings.plan->files != NULL && l->request->command->id == COMMAND_RUN) {
        empty_directories_report(l->first, l->settings.plan->files->paths);
    }
    l->has_described = true;
}

/* Does the periodic work while the program runs: it supervises the program, reports its state, and renews the lock. */
static void watch(struct loop *l, struct run *run)
{
    bool is_stopping;

    l->settings.tick(l->settings.ctx);
    unseen_writes_look(&run->unseen, l->settings.launcher->pid);
    if (run->unseen.is_found || (run->kill_ms != 0 && clock_ms() >= run->kill_ms)) {
        launcher_signal(l->settings.launcher, SIGKILL);
    }
    if (run->kill_ms == 0 && sync_phase() == SYNC_FAILED && !l->has_left) {
        log_warning("stopping the program, because its files can no longer be stored");
        run->verdict = VERDICT_OBSTRUCTED;
        stop_with_grace(l, run, HUNG_GRACE_MS);
    }
    if (run->kill_ms == 0 && l->has_left) {
        stop_in_order(l, run);
    }

    /* A program that has been told to stop may fail its check, so it is no longer judged. */
    if (run->kill_ms == 0 && signals_stop_signal() == 0) {
        judge(l, run);
    }
    is_stopping = run->kill_ms != 0 || signals_stop_signal() != 0;
    report(l, is_stopping ? PROGRAM_STOPPING : l->supervision.state);

    /* The commands of `dust exec` may run for as long as the program does, and stop together with it. */
    lending_tell((struct loan_news){.token = is_stopping ? 0 : l->claim.token, .is_recalled = is_stopping});
    if (l->report.state == PROGRAM_RUNNING && clock_ms() - run->began_ms >= DESCRIBE_AFTER_MS) {
        describe_data(l);
    }
    if (l->claim.token != 0) {
        keep_lock(l, run);
    }
}

static struct file_rules rules_of(struct loop *l)
{
    const struct launch_plan *plan = l->settings.plan;

    return (struct file_rules){.patterns = plan->patterns,
        .member = plan->member != NULL ? first_database(plan->member, l->member) : NULL,
        .locked_path = l->claim.name != NULL ? l->first : NULL,
        .token = l->claim.token,
        .run = plan->pid};
}

/* Starts the program, with the lock's token and deadline if there is a lock. */
static void launch(struct loop *l, struct run *run)
{
    struct deadline deadline = l->claim.token != 0 ? claim_deadline(&l->claim) : (struct deadline){0, 0};
    struct file_rules rules = rules_of(l);

    assert((l->claim.name != NULL) == (l->claim.token != 0));
    l->settings.tick(l->settings.ctx); /* the program has to find data that came while it waited for the lock */
    handover_if_changed();
    files_finish_renames(&rules);

    /* The start of the service ends any pause. A single job may run within one. */
    if (l->claim.name != NULL && l->claim.waits) {
        kept_edits_end(l->first, l->claim.name);
        pausing_forget();
    }
    unseen_writes_begin(&run->unseen, l->settings.plan);
    program_view_launch(&run->view, l->settings.plan, rules_of(l), deadline);
}

/* Records a failed run, and sets the earliest time for the next start on this member. */
static void back_off(struct loop *l)
{
    uint64_t ms = supervision_back_off_ms(&l->supervision, &l->advice);

    if (!supervision_has_worked(&l->supervision)) {
        own_start_rehearsed(false);
    }
    l->failed_like_all = l->supervision.short_runs >= SHARED_FAILURES && l->advice.others_use_lock &&
                         !l->advice.has_successor && !l->advice.others_may_come;
    run_record_failed(&l->record, &l->supervision, l->last_ending);
    l->report.restarts++;
    l->restarted_ms = clock_ms();
    l->next_start_ms = l->restarted_ms + ms;
    if (l->claim.name != NULL) {
        log_notice("releasing the lock %s. This member does not take it again for %llu s", l->claim.name,
            (unsigned long long)ms / 1000);
    } else {
        log_notice("starting the program again in %llu s", (unsigned long long)ms / 1000);
    }
}

static void log_kill(const struct loop *l, const struct run *run, const struct program_end *end)
{
    uint64_t allowed_ms = l->settings.plan->program.stop_timeout_ms;

    if (!end->has_lapsed && run->kill_ms != 0 && run->grace_ms == allowed_ms) {
        log_warning(
            "killed the program with SIGKILL, because it had not ended %g s after SIGTERM. --stop-timeout gives "
            "it longer",
            (double)allowed_ms / 1000);
    } else {
        log_warning("killed what was left of the program with SIGKILL, because it had not ended in time");
    }
}

/* Logs what dust has done to end the program, and hints at why it may have ended by itself. */
static void log_end(const struct loop *l, const struct run *run, const struct program_end *end)
{
    if (run->unseen.is_found) {
        return; /* the log has the reason */
    }
    if (end->was_killed) {
        log_kill(l, run, end);
    }
    if (end->has_lapsed && !l->has_left) {
        log_notice("stopped the program, because %s",
            run->is_lost ? "another member has taken its lock" : "a majority did not confirm its lock in time");
    } else if (end->left_processes && run->kill_ms == 0 && signals_stop_signal() == 0) {
        log_notice("stopped the processes that the program left behind%s",
            end->status == 0 ? ". With --lock, --health or --restart, run it in the foreground" : "");
    }
    if (!end->has_lapsed && run->kill_ms == 0 && signals_stop_signal() == 0) {
        init_hint_print(l->settings.plan->program.path, end->status);
    }
}

/* A job that dust has stopped has not succeeded, whatever it exits with. */
static bool is_cut_short(const struct run *run, const struct program_end *end)
{
    return end->status == 0 && signals_stop_signal() == 0 && (end->has_lapsed || run->verdict != VERDICT_KEEP);
}

/* Shells and dust use these two codes if they cannot start a program. */
static const char *explain_ending(int status)
{
    if (status == W_EXITCODE(EXIT_NOT_FOUND, 0)) {
        return ", which means that the program or a file that it needs is missing";
    }
    return status == W_EXITCODE(EXIT_NOT_EXECUTABLE, 0) ? ", which means that the program cannot be executed" : "";
}

/* Decides whether the program is to run again, and sets when it may. */
static bool plan_next_run(struct loop *l, const struct run *run, const struct program_end *end)
{
    bool is_unhealthy = run->verdict != VERDICT_KEEP && run->verdict != VERDICT_OBSTRUCTED;
    char ending[ENDING_SIZE];

    if (is_to_end(l) || !l->claim.waits || run->unseen.is_found || (run->view.has_stopped && !l->request->restart)) {
        return false;
    }

    /* dust has stopped a healthy program for the sake of the lock, which does not count as a failure. */
    if (!is_unhealthy && (end->has_lapsed || run->kill_ms != 0)) {
        l->next_start_ms = run->verdict == VERDICT_OBSTRUCTED ? clock_ms() + QUIET_MS : 0;
        if (run->verdict == VERDICT_KEEP && !end->has_lapsed && supervision_has_worked(&l->supervision)) {
            forget_failures(l);
        }
        return true;
    }

    /* The program has ended by itself. One that dust has stopped as unhealthy starts again even without --restart. */
    if (!is_unhealthy && !l->request->restart) {
        return false;
    }
    if (!is_unhealthy) {
        snprintf(l->last_ending, sizeof l->last_ending, "it %s%s", describe_ending(end->status, ending),
            explain_ending(end->status));
        log_warning("the program %s", ending);
    }

    /* Many applications have a restart button, which exits. A token whose lease is valid can be exchanged for a new one. */
    l->stays_here =
        !is_unhealthy && l->claim.token != 0 && WIFEXITED(end->status) && supervision_is_steady(&l->supervision);
    if (l->stays_here) {
        l->report.restarts++;
        l->restarted_ms = clock_ms();
        log_notice("starting the program again on this machine");
    } else {
        back_off(l);
    }
    return true;
}

/* Asks the commands of `dust exec` to end, and waits for them while it renews the lock. They end before the last cut,
 * so that it has their files. */
static void recall_borrowers(struct loop *l, const struct program_end *end)
{
    uint64_t until_ms = clock_ms() + LOAN_GRACE_MS + CLAIM_RENEW_MS;

    lending_tell((struct loan_news){.is_recalled = true});
    while (!end->has_lapsed && lending_has_borrowers() && clock_ms() < until_ms && !signals_stop_is_repeated()) {
        if (claim_renew(&l->claim) == CLAIM_LOST) {
            break;
        }
        signals_limit_next_step();
        report(l, PROGRAM_STOPPING);
        poll(NULL, 0, CLAIM_LOOK_MS);
    }
    lending_end_loans();
}

/* Waits until the files that the program has written since its last commit, and its large files, are stored. It gives
 * up if the lock is lost, or a stop has waited too long. */
static void store_last_files(struct loop *l)
{
    uint64_t began_ms = clock_ms();

    sync_finish();
    while (sync_await(SYNC_WATCHING, CLAIM_RENEW_MS)) {
        bool is_out_of_time = signals_stop_is_repeated() || (is_to_end(l) && clock_ms() - began_ms >= LAST_FILES_MS);

        if (is_out_of_time || claim_renew(&l->claim) == CLAIM_LOST ||
            clock_boot_ms() >= claim_deadline(&l->claim).stop_ms) {
            log_warning("the program's last changes to its files may not be stored");
            return;
        }
        signals_limit_next_step();
        report(l, PROGRAM_STOPPING);
    }
}

/* Stores the files, and gives the directory to the operator. */
static void hand_directory_out(struct loop *l)
{
    sync_set_mode(SYNC_SUSPENDED);
    store_last_files(l);
    pausing_hand_out();
}

/* Runs the program once, from its start until its last changes are stored. Returns whether it is to run again. */
static bool run_program(struct loop *l, struct program_end *end)
{
    struct run run = {.view.launcher = l->settings.launcher, .began_ms = clock_ms(), .looked_ms = clock_ms()};
    struct file_rules rules;
    bool runs_again;

    supervision_begin_run(&l->supervision);
    run.commits = l->advice.commits;
    launch(l, &run);
    run_record_begin(
        &l->record, run.view.first, l->claim.token, l->claim.name != NULL ? l->may_start_ms : run.began_ms);
    health_check_begin();
    report(l, l->supervision.state);
    while (!launcher_await_end(l->settings.launcher, lending_listener(), CLAIM_RENEW_MS, end)) {
        watch(l, &run);
    }
    address_loan_recall();
    signals_ended(end->status);

    /* A call in the view may be waiting for a majority that has gone, or for the join. */
    if (end->has_lapsed || l->settings.is_joining(l->settings.ctx)) {
        signals_limit_next_step();
    }
    l->ran_ms = clock_ms() - run.began_ms;
    health_check_end();
    report(l, PROGRAM_STOPPING);
    log_end(l, &run, end);
    server_stop(run.view.server);
    rules = rules_of(l);
    settle_at_exit(&rules); /* while the lock is still held */
    unseen_writes_finish(&run.unseen);
    recall_borrowers(l, end);

    /* Files can be stored only under a valid lock. */
    if (!end->has_lapsed && l->claim.is_paused && pausing_hands_out() && !is_to_end(l)) {
        hand_directory_out(l);
    } else if (!end->has_lapsed) {
        store_last_files(l);
        describe_data(l);
    }
    if (run.view.has_stopped || run.unseen.is_found || is_cut_short(&run, end)) {
        end->status = W_EXITCODE(EXIT_FAILED, 0);
    }
    runs_again = plan_next_run(l, &run, end);
    set_problem(l, l->last_ending);
    return runs_again;
}

/* ---- a pause ---- */

/* Returns whether the lock's deadline has passed. No other member can act on that during a pause, but the program must
 * not start with such a lock. */
static bool has_lapsed(const struct loop *l)
{
    return clock_boot_ms() >= claim_deadline(&l->claim).stop_ms;
}

/* Holds the lock during a pause while the databases are the member's: until the commands of `dust exec` have ended, or
 * until `dust resume` if the directory cannot be handed out. Returns whether the program is to start. Otherwise the lock
 * is to be released. */
static bool await_resume(struct loop *l)
{
    if (!pausing_hands_out()) {
        pausing_checkpoint();
        log_notice("the program is paused on this machine, until `dust resume`");
    }
    kept_edits_begin(l->first, l->claim.name, EDITS_IN_PAUSE);
    while (!is_to_end(l) && sync_phase() != SYNC_FAILED && claim_renew(&l->claim) != CLAIM_LOST) {
        if (!is_paused(l) && !has_lapsed(l)) {
            log_notice("starting the program, because of `dust resume`");
            l->may_start_ms = clock_ms();
            return true;
        }
        if (is_paused(l) && pausing_hands_out() && !lending_has_borrowers()) {
            hand_directory_out(l);
            return false;
        }
        l->settings.tick(l->settings.ctx);
        report(l, PROGRAM_PAUSED);
        lending_tell((struct loan_news){.token = l->claim.token, .is_paused = true});
        poll(NULL, 0, CLAIM_LOOK_MS);
    }

    /* The pause goes on without this process, so store what the operator has changed so far. */
    recall_borrowers(l, &(struct program_end){.status = 0});
    store_last_files(l);
    return false;
}

/* ---- the end ---- */

static bool holder_is_stopping(struct loop *l)
{
    struct err e;

    return member_api->read_locks(l->claim.file.f, &l->claim.seen, &e) == DUST_OK &&
           other_program_is_stopping(l->first, holder_of(&l->claim));
}

/* Decides whether the member stays after a signal to stop, so that the lock's holder keeps a majority while it stops.
 * It does not count on the other voters, which may have had the signal too, and may go without a word. */
static bool is_needed_after_signal(struct loop *l)
{
    uint64_t waited_ms = clock_ms() - signals_stop_ms();

    return l->advice.others_use_lock && !signals_stop_is_repeated() && waited_ms < STOP_STAY_MS &&
           (waited_ms < ANNOUNCE_MS || holder_is_stopping(l));
}

/* Decides whether the member has to keep running, because a program on another member may need its vote. */
static bool is_needed(struct loop *l, uint64_t finished_ms)
{
    const struct program_advice *a = &l->advice;

    if (!a->is_voter) {
        return false;
    }
    if (signals_stop_signal() != 0) {
        return is_needed_after_signal(l);
    }

    /* First let the others learn that this member is leaving, so that two never leave on the strength of each other.
     * Then stay unless they can spare it, while one of them uses the lock or may still come for it. */
    return clock_ms() - finished_ms < ANNOUNCE_MS ||
           (!a->is_spared && (a->others_use_lock || (a->others_may_come && clock_ms() - l->began_ms < LATECOMER_MS)));
}

/* Returns how long the member may stay after its job has failed. The same job on another member probably fails as soon.
 * A service manager must still get to start this process again. */
static uint64_t stay_after_failure_ms(const struct loop *l)
{
    uint64_t ms = FAILED_STAY_MS + l->ran_ms;

    return ms < FAILED_STAY_MAX_MS ? ms : FAILED_STAY_MAX_MS;
}

/* Keeps the member running after the program has finished, while other members need it, and for `limit_ms` at most. */
static void stay_while_needed(struct loop *l, uint64_t limit_ms)
{
    uint64_t finished_ms = clock_ms();
    bool has_said = false;

    lending_close();

    /* A member that another process hosts does not go away with this one. */
    if (!l->settings.hosts_member(l->settings.ctx) || l->request->command->id == COMMAND_EXEC) {
        return;
    }
    report(l, PROGRAM_FINISHED);
    for (; is_needed(l, finished_ms) && clock_ms() - finished_ms < limit_ms; report(l, PROGRAM_FINISHED)) {
        if (!has_said && l->advice.others_use_lock && clock_ms() - finished_ms >= QUIET_MS) {
            has_said = true;
            log_notice("keeping the member running, because a program on another member needs it for a majority");
        }
        signals_limit_next_step();
        l->settings.tick(l->settings.ctx);
        poll(NULL, 0, CLAIM_LOOK_MS);
    }
}

static void stay_after_last_run(struct loop *l, const struct program_end *end)
{
    /* With a reservation, no program runs that could need this member's vote, and the application waits for the restart. */
    if (l->claim.name == NULL || end->has_lapsed || l->has_reserved) {
        return;
    }
    if (signals_stop_signal() != 0) {
        stay_while_needed(l, STOP_STAY_MS);
    } else if (end->status == 0) {
        stay_while_needed(l, UINT64_MAX);
    } else if (WIFEXITED(end->status)) {
        stay_while_needed(l, stay_after_failure_ms(l));
    }
}

/* Waits out a pause, and runs the program unless this process is to end. Returns whether the program is to run
 * again. */
static bool run_unless_ending(struct loop *l, struct program_end *end)
{
    bool may_launch = false;

    if ((is_paused(l) && !await_resume(l)) ||
        (l->claim.token != 0 && !address_loan_begin(&l->claim, tick_while_waiting, l))) {
        *end = (struct program_end){.status = signals_stop_signal()};
        return !is_to_end(l);
    }

    /* signals_launching() holds back signals until the launch, so it may be called only if one follows. */
    if (!l->has_left) {
        may_launch = signals_launching();
    }
    if (!may_launch) {
        *end = (struct program_end){.status = signals_stop_signal()};
        return false;
    }
    return run_program(l, end);
}

/* Gives the lock up. `systemctl restart` is to bring the program back on this machine, whose settings may just have changed. */
static void release_lock(struct loop *l)
{
    bool is_restarting;

    address_loan_end(&l->claim);
    signals_limit_next_step();
    is_restarting = l->claim.waits && service_manager_is_restarting();
    signals_limit_next_step();
    if (is_restarting) {
        log_notice("keeping the lock %s for this machine, because systemd restarts the service", l->claim.name);
        l->has_reserved = claim_reserve(&l->claim);
    } else {
        claim_release(&l->claim);
    }
}

/* A restart may be followed by a stop before this process has taken the lock. The others must not wait for it then. */
static bool leaves_reservation(struct loop *l, bool runs_again)
{
    const struct lock_row *row = l->claim.name != NULL ? lock_table_find(&l->claim.seen.table, l->claim.name) : NULL;

    return !runs_again && row != NULL && lock_awaits_restart(row) && row->token == l->claim.former;
}

/* Releases the files and the lock. A process that is about to end does not wait to release a lock that has lapsed. */
static void release_after_run(struct loop *l, const struct program_end *end, bool runs_again)
{
    bool keeps_lock = l->stays_here || (end->has_lapsed && !runs_again);

    /* A run leaves these states at the latest when the launcher reports that no process is left. */
    assert(l->report.state != PROGRAM_STARTING && l->report.state != PROGRAM_RUNNING &&
           l->report.state != PROGRAM_FAILING);
    address_loan_recall();
    sync_release();
    l->has_reserved = false;
    if ((l->claim.token != 0 || leaves_reservation(l, runs_again)) && !keeps_lock) {
        release_lock(l);
    }
    l->claim.token = 0;
}

/* Runs the program as often as is due. Returns the status to end with, as from waitpid. */
static int run_until_done(struct loop *l)
{
    struct program_end end = {.status = 0};
    bool runs_again = true;

    while (runs_again) {
        int rv = await_start(l);

        /* The job was left to another member, which may need this one's vote. */
        if (rv == EXIT_BUSY) {
            stay_while_needed(l, UINT64_MAX);
        }
        if (rv != EXIT_OK) {
            return W_EXITCODE(rv, 0);
        }
        runs_again = run_unless_ending(l, &end);
        release_after_run(l, &end, runs_again);
    }
    if (l->has_left) {
        log_notice("stopping, because the member has left its cluster");
        return W_EXITCODE(EXIT_OK, 0);
    }
    if (signals_stop_signal() == 0) {
        own_start_finished(end.status);
    }
    stay_after_last_run(l, &end);
    return end.status;
}

/* Sets up supervision, the lock's claim and file replication, runs the program as often as is due, and takes them down
 * again. */
int run_loop(struct run_loop_settings settings)
{
    static struct loop l;
    const struct launch_plan *plan = settings.plan;
    const struct request *r = plan->host.request;
    struct err e;
    int rv, status;

    l = (struct loop){.settings = settings,
        .request = r,
        .claim = {.name = r->lock, .waits = !r->no_wait},
        .supervision = {.has_check = r->health != NULL,
            .restarts = r->restart,
            .health_timeout_ms = r->health_timeout_ms},
        .report = {.id = clock_us() << PID_BITS | (uint64_t)getpid(),
            .has_lock = r->lock != NULL,
            .has_check = r->health != NULL},
        .began_ms = clock_ms(),
        .proof = -1};
    snprintf(l.report.name, sizeof l.report.name, "%.*s", (int)sizeof l.report.name - 1,
        r->lock != NULL ? r->lock : patterns_file_name(plan->program.path));
    if (plan->program.is_supervised &&
        member_file_open(&l.claim.file, first_database(plan->member, l.first), &e) != DUST_OK) {
        return W_EXITCODE(complain(EXIT_NO_MEMBER, "%s", e.text), 0);
    }
    handover_watch(plan->patterns, rules_of(&l).member);
    sync_start(plan->files, l.first);
    fingerprints_start();
    rv = pausing_begin((struct pausing_settings){
        .plan = plan, .first = l.first, .claim = &l.claim, .record = &l.record, .tick = tick_in_pause, .ctx = &l});
    status = rv == EXIT_OK ? run_until_done(&l) : W_EXITCODE(rv, 0);
    pausing_end();
    sync_stop();
    if (l.report.state != PROGRAM_FINISHED) {
        report(&l, PROGRAM_GONE);
    }
    member_file_close(&l.claim.file);
    return status;
}
