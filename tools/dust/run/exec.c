/* dust exec DIR -- COMMAND: a command that uses the data of `dust run --data`, with its settings, its user and its lock.
 *
 *   it is a part of the program already        It replaces this process.
 *   a pause has handed the directory out       It replaces this process too, and uses the plain files.
 *   a `dust run` is on this machine            It borrows the lock's token (lending.h), and has a view of its own.
 *   there is none                              It runs as under `dust run --no-wait`, and so takes the lock for one run.
 *
 * Invariant: the command succeeds only once the files that it has written are stored.
 *
 * Failure cases
 *   - Another member holds the lock: the exit code is 3, and nothing has run.
 *   - The lock moves, or `dust run` ends: the command is stopped, and fails. With --wait, it starts again when the lock returns. */
#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tools/dust/cli/ready.h"
#include "tools/dust/cli/stop.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/pause_record.h"
#include "tools/dust/host/host_log.h"
#include "tools/dust/run/as_root.h"
#include "tools/dust/run/data_record.h"
#include "tools/dust/run/database_file/flush_request.h"
#include "tools/dust/run/database_file/settle.h"
#include "tools/dust/run/file_settings.h"
#include "tools/dust/run/foreground.h"
#include "tools/dust/run/lending.h"
#include "tools/dust/run/program_view.h"
#include "tools/dust/run/run.h"
#include "tools/dust/run/signals.h"
#include "tools/dust/run/user.h"
#include "vfs/file/fencing.h"
#include "vfs/paths/data_scope.h"
#include "vfs/paths/run_variables.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"

#define LOOK_MS 20
#define RECONNECT_MS 200
#define HOLDER_WAIT_MS 15000U /* for some member to take a free lock */

struct borrowing {
    const struct launch_plan *plan;
    const char *first;
    struct launcher launcher;
    int socket;  /* -1: it is not connected */
    bool is_cut; /* the last run was stopped because of the lock */
};

/* ---- waiting for the token ---- */

/* Waits a moment for news from the `dust run` on this machine, and connects to it first if need be. */
static void hear_from_lender(struct borrowing *b, struct loan_news *news)
{
    if (b->socket < 0) {
        b->socket = lending_connect(b->first);
    }
    if (b->socket < 0) {
        poll(NULL, 0, RECONNECT_MS);
    } else if (lending_receive(b->socket, RECONNECT_MS, news) == LOAN_LENDER_GONE) {
        fd_release(&b->socket);
    }
}

/* Waits until `dust run` lends its lock's token. Without --wait, it gives up if the program does not run here. Returns
 * an exit code. If that is EXIT_OK and *token is 0, a signal has ended the wait. */
static int await_token(struct borrowing *b, uint64_t *token)
{
    bool waits = b->plan->host.request->waits;
    uint64_t until_ms = clock_ms() + HOLDER_WAIT_MS;
    struct loan_news news = {.token = 0};

    while (news.token == 0 && signals_stop_signal() == 0) {
        if (!waits && news.holder != 0) {
            return complain(EXIT_BUSY, "member %llu runs the program, so the command was not started here",
                (unsigned long long)news.holder);
        }
        if (!waits && clock_ms() >= until_ms) {
            return complain(EXIT_BUSY, "this machine does not run the program, so the command was not started. `dust "
                                       "doctor` says why");
        }
        hear_from_lender(b, &news);
        if (!waits && news.is_paused && news.token == 0) {
            return complain(EXIT_BUSY, "a pause is beginning or ending, so the command was not started. Run it again");
        }
        if (waits && news.is_paused) { /* it hangs up, or the lender would count it as running */
            news.token = 0;
            fd_release(&b->socket);
            poll(NULL, 0, RECONNECT_MS);
        }
    }
    *token = news.token;
    return EXIT_OK;
}

/* ---- one run ---- */

/* Waits for the command to end, and stops it if the lender recalls the token or goes away. */
static void await_end(struct borrowing *b, struct program_end *end)
{
    uint64_t kill_ms = 0;

    while (!launcher_await_end(&b->launcher, -1, LOOK_MS, end)) {
        struct loan_news news = {.is_recalled = false};
        enum loan_event event = lending_receive(b->socket, 0, &news);

        /* Without the lender nobody renews the lock, so the command is killed at once. A recall gives it time. */
        if (event == LOAN_LENDER_GONE) {
            kill_ms = clock_ms();
        } else if (news.is_recalled && kill_ms == 0) {
            kill_ms = clock_ms() + LOAN_GRACE_MS;
            launcher_signal(&b->launcher, SIGTERM);
        }
        if (kill_ms != 0 && clock_ms() >= kill_ms) {
            launcher_signal(&b->launcher, SIGKILL);
        }
    }
    b->is_cut = kill_ms != 0;
}

static bool store_files(const char *first)
{
    struct flush_request all;

    flush_request_init(&all, FLUSH_ALL, &(struct stat){.st_mode = 0});
    return flush_request_send(&(struct flush_sender){.first = first}, &all) == 0;
}

/* Runs the command once, and waits until its files are stored. Returns a status as from waitpid. */
static int run_with_token(struct borrowing *b, uint64_t token)
{
    const struct file_rules rules = {
        .patterns = b->plan->patterns, .member = b->first, .locked_path = b->first, .token = token, .run = getpid()};
    struct program_view view = {.launcher = &b->launcher};
    struct program_end end;

    /* The launcher gets no deadline, because it is the lender that renews the lock. */
    program_view_launch(&view, b->plan, rules, (struct deadline){0, 0});
    await_end(b, &end);
    signals_ended(end.status);
    server_stop(view.server);
    as_root_give_files();
    settle_at_exit(&rules);
    if (b->is_cut) {
        return W_EXITCODE(complain(EXIT_FAILED, "stopped the command, because the program stops on this machine"), 0);
    }
    if (is_member(b->first) && !store_files(b->first)) {
        return W_EXITCODE(complain(EXIT_FAILED, "the command's files could not be stored. See `dust doctor`"), 0);
    }
    return view.has_stopped ? W_EXITCODE(EXIT_FAILED, 0) : end.status;
}

/* Runs the command, and with --wait runs it again whenever it was stopped because of the lock. Returns a status as from
 * waitpid. */
static int run_while_wanted(struct borrowing *b)
{
    int status;

    do {
        uint64_t token = 0;
        int rv = await_token(b, &token);

        if (rv != EXIT_OK) {
            return W_EXITCODE(rv, 0);
        }

        /* This also covers a wait that a signal has ended without a token. */
        if (!signals_launching()) {
            return signals_stop_signal();
        }
        status = run_with_token(b, token);
        fd_release(&b->socket);
    } while (b->is_cut && b->plan->host.request->waits);
    return status;
}

/* Runs the command under the lock of the `dust run` on this machine. Returns an exit code. */
static int borrow(const struct launch_plan *plan, const char *first)
{
    static struct borrowing b;
    int status;

    b = (struct borrowing){.plan = plan, .first = first, .socket = -1};

    /* The launcher is forked first, while this process has one thread. */
    if (!launcher_start(&b.launcher, &plan->program) || !stop_init(STOP_NO_SIGNALS) || !signals_start(&b.launcher)) {
        return complain(EXIT_FAILED, "cannot start a process or a thread: %s", strerror(errno));
    }
    if (host_log_begin(&plan->host) != EXIT_OK) {
        return EXIT_FAILED;
    }
    signals_opened();
    status = run_while_wanted(&b);
    launcher_stop(&b.launcher);
    return signals_finish(status);
}

/* ---- the command line ---- */

/* Returns whether the program of this member's `dust run --data` has started this process. Then it has the token
 * already, and could not install a second seccomp filter with a listener. */
static bool is_part_of_program(const char *first)
{
    const char *fence = getenv(FENCING_VARIABLE);
    const char *locked_path = fence != NULL ? strchr(fence, ':') : NULL;

    return data_scope_is_set() && locked_path != NULL && strcmp(locked_path + 1, first) == 0;
}

static int replace_process(char **command)
{
    execvp(command[0], command);
    return complain(
        errno == ENOENT ? EXIT_NOT_FOUND : EXIT_NOT_EXECUTABLE, "cannot run %s: %s", command[0], strerror(errno));
}

/* Makes and exports the plan of a `dust run --no-wait` with the recorded settings. Returns an exit code. */
static int make_plan(struct launch_plan *plan, struct request *r, const char *first)
{
    char host[16];
    int rv;

    snprintf(host, sizeof host, "%d", (int)ready_host_pid(first));
    setenv(JOB_VARIABLE, host, 1);
    r->named_member = first;
    r->no_wait = true;
    rv = launch_plan_make(plan, r);
    if (rv != EXIT_OK) {
        return rv;
    }
    data_record_apply(plan->files, !r->as_root);
    rv = file_settings_export(plan);
    return rv == EXIT_OK ? launch_plan_export(plan) : rv;
}

/* Files of root's would lock the program out. And the record is not to be trusted with more rights than its owner has. So root
 * becomes that user, or else takes the precautions of as_root.h. Returns an exit code. */
static int choose_user(struct request *r, const char *directory, const char *first, const struct stat *record)
{
    if (r->as_root && geteuid() != 0) {
        return complain(EXIT_USAGE, "--as-root is for root. Leave it out, or use sudo");
    }
    if (geteuid() != 0 || record->st_uid == 0) {
        r->as_root = false;
        return EXIT_OK;
    }
    if (r->as_root) {
        return as_root_begin(r, directory, first, record);
    }
    user_announce_secrets(record->st_uid);
    return user_become(record->st_uid);
}

/* Runs `dust exec`: finds the directory's member and its recorded settings, and starts the command in one of the
 * ways at the top of this file. */
int run_exec(struct request *r)
{
    static struct launch_plan plan;
    static char first[REAL_PATH_SIZE];
    const char *directory = r->args[0];
    struct stat record;
    int rv;

    /* The rest of the arguments are the command. */
    r->args++;
    r->n--;
    if (!is_member(first_database_named(directory, first))) {
        return complain(
            EXIT_NO_MEMBER, "'%s' is not a member's directory. Name the one that `dust run --data` has", directory);
    }
    if (is_part_of_program(first)) {
        return replace_process(r->args);
    }
    if (!data_record_load(first, r, &record)) {
        return complain(EXIT_FAILED,
            "no `dust run --data` has run in %s, or this user may not use its member. Start that first", directory);
    }

    rv = choose_user(r, directory, first, &record);
    if (rv == EXIT_OK && !r->waits && pause_keep_open(first)) {
        return replace_process(r->args);
    }
    if (rv == EXIT_OK) {
        rv = make_plan(&plan, r, first);
    }
    if (rv != EXIT_OK) {
        return rv;
    }
    if (r->waits || lending_has_lender(first)) {
        return borrow(&plan, first);
    }

    /* No `dust run` is here to lend the lock, so this process has to run the member and take the lock itself. */
    if (record.st_uid != geteuid()) {
        return complain(EXIT_FAILED, "`dust run` is stopped on this machine, so only its user %u can run a command",
            (unsigned)record.st_uid);
    }
    return foreground_run(&plan);
}
