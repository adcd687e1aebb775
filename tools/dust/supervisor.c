#include "tools/dust/supervisor.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tools/common/complain.h"
#include "tools/common/first_database.h"
#include "tools/common/member_path.h"
#include "tools/common/unused.h"
#include "tools/dust/holder.h"
#include "tools/dust/relay.h"
#include "tools/dust/run_import.h"
#include "tools/run/databases.h"
#include "tools/run/holding.h"
#include "tools/run/keeper.h"
#include "tools/run/shared_member.h"
#include "tools/view/server.h"
#include "vfs/util/clock.h"
#include "vfs/util/thread.h"

#define MOVE_GRACE_MS 10000U /* between SIGTERM and SIGKILL, when the lock moves on request */
#define LOST_GRACE_MS 250U
#define LEAD_AFTER_MS 2000U /* a short job is not worth an election */
#define NO_WAIT_MS 15000U   /* for a leader, or for a dead holder's lease */
#define IMPORT_AGAIN_MS 1000
#define QUIET_MS 3000U /* a reason for waiting that passes sooner is not logged */

struct supervisor {
    const struct request *r;
    struct guarded_program program;
    struct guardian guardian;
    struct holding holding;
    char unused[REAL_PATH_SIZE]; /* a member that was marked so at the start; empty if none was */
    char locked[REAL_PATH_SIZE]; /* the first database of the member that has the lock, once that is open */
    bool has_failed;
    atomic_bool was_stopped; /* by the view */
};

/* ---- the members ---- */

/* A database that is named literally is opened before the program starts. */
static void open_at_start(void *ctx, const char *path, bool may_create)
{
    struct supervisor *s = ctx;
    bool is_needed = s->program.locked_path != NULL && strcmp(path, s->program.locked_path) == 0;

    if (s->has_failed || (!may_create && !is_needed && !is_member(path))) {
        return;
    }
    if (!holder_open(path, may_create || (is_needed && !is_member(path)), false) && (is_needed || may_create)) {
        s->has_failed = true;
    }
    if (unused_is_marked(path)) {
        snprintf(s->unused, sizeof s->unused, "%s", path);
    }
}

static void *import_later(void *unused)
{
    do {
        poll(NULL, 0, IMPORT_AGAIN_MS);
    } while (!run_import());
    return unused;
}

/* With a keeper, its holder has done all that but the opening. */
static bool open_members(struct supervisor *s, const char *patterns)
{
    bool is_new = shared_member() != NULL && !is_member(shared_member());
    pthread_t thread;

    databases_find(patterns, true, open_at_start, s);
    if (s->has_failed || keeper_pid() > 0) {
        return !s->has_failed;
    }
    if (!run_import() && thread_begin(&thread, import_later, NULL) == 0) {
        pthread_detach(thread);
    }
    if (is_new) {
        run_import_await_others();
    }
    return true;
}

static bool open_for_view(const char *path, bool may_create)
{
    return holder_open(path, may_create, false);
}

static bool is_hiding(const struct supervisor *s)
{
    return s->unused[0] != '\0' && holder_keeps_hiding(s->unused);
}

static void reload_member(void *ctx, const char *path, bool may_create)
{
    (void)ctx;
    (void)may_create;
    holder_reload_keys(path);
}

static void *reload_members(void *patterns)
{
    databases_find(patterns, false, reload_member, NULL);
    return NULL;
}

/* On a thread of its own, because a slow disk must not delay the renewal of the lock. The keeper's holder has the archiver. */
static void reload_after_sighup(void)
{
    char *patterns = getenv("DUST_DB");
    pthread_t thread;

    if (!relay_take_sighup() || patterns == NULL) {
        return;
    }
    if (thread_begin(&thread, reload_members, patterns) == 0) {
        pthread_detach(thread);
    }
    if (keeper_pid() > 0) {
        kill(keeper_pid(), SIGHUP);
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
static void lead_if_cheap(struct supervisor *s)
{
    const struct locks_seen *seen = &s->holding.seen;
    pthread_t thread;

    for (unsigned i = 0; i < seen->table.n; i++) {
        if (seen->table.rows[i].member != seen->member && strcmp(seen->table.rows[i].name, WEBHOOK_LOCK) != 0) {
            return;
        }
    }
    if (s->holding.waits && thread_begin(&thread, take_leadership, s->locked) == 0) {
        pthread_detach(thread);
    }
}

static bool is_hopeless(int rv, uint64_t waited_ms)
{
    return rv == DUST_TOOBIG || rv == DUST_CLOSED || (rv == DUST_VERSION && waited_ms >= QUIET_MS);
}

static uint64_t holder_of(struct holding *h)
{
    const struct lock_row *row = lock_table_find(&h->seen.table, h->name);

    return row != NULL ? row->member : 0;
}

/* Returns an exit code. EXIT_OK without a token: a signal came. */
static int await_lock(struct holding *h)
{
    uint64_t began_ms = clock_ms(), failing_ms = began_ms, named = 0;
    int logged = DUST_OK;
    struct err e;

    for (; relay_stop_signal() == 0; poll(NULL, 0, HOLDING_LOOK_MS)) {
        int rv = holding_try(h, &e);
        uint64_t now = clock_ms();
        /* A member that is down has not said which version it runs. */
        bool is_unknown = rv == DUST_VERSION && strstr(e.text, " runs ") == NULL;

        reload_after_sighup();
        failing_ms = rv == DUST_AGAIN ? now : failing_ms;
        if (rv == DUST_OK) {
            break;
        }
        if (rv == DUST_EXISTS) {
            return complain(EXIT_BUSY, "another process holds the lock %s, so the program was not started", h->name);
        }
        if ((!is_unknown && is_hopeless(rv, now - failing_ms)) || (!h->waits && now - began_ms >= NO_WAIT_MS)) {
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

static void keep_lock(struct supervisor *s, struct run *run)
{
    enum holding_news news = run->is_lost ? HOLDING_LOST : holding_renew(&s->holding);
    uint64_t now = clock_boot_ms();

    if (!run->is_lost) {
        guardian_set_deadline(&s->guardian,
            news == HOLDING_LOST ? (struct deadline){now, now + LOST_GRACE_MS} : holding_deadline(&s->holding));
    }
    run->is_lost = news == HOLDING_LOST;
    if (news == HOLDING_ASKED_TO_MOVE && run->moving_ms == 0) {
        complain(EXIT_OK, "stopping the program, because the lock %s is to move to another member", s->holding.name);
        run->moving_ms = now;
        guardian_signal(&s->guardian, SIGTERM);
    } else if (run->moving_ms != 0 && now - run->moving_ms >= MOVE_GRACE_MS) {
        guardian_signal(&s->guardian, SIGKILL);
    } else if (news == HOLDING_KEPT && !run->has_led && now - run->began_ms >= LEAD_AFTER_MS) {
        run->has_led = true;
        lead_if_cheap(s);
    }
}

static void stop_program(void *ctx)
{
    struct supervisor *s = ctx;

    s->was_stopped = true;
    guardian_signal(&s->guardian, SIGKILL);
}

static struct server *launch(struct supervisor *s)
{
    const struct view_settings settings = {.filter = s->program.filter,
        .patterns = getenv("DUST_DB"),
        .open_member = open_for_view,
        .locked_path = s->program.locked_path != NULL ? s->locked : NULL,
        .token = s->holding.token,
        .stop_program = stop_program,
        .ctx = s};
    struct deadline deadline = s->holding.token != 0 ? holding_deadline(&s->holding) : (struct deadline){0, 0};
    int listener = guardian_launch(&s->guardian, s->holding.token, deadline, is_hiding(s));
    struct server *server = listener >= 0 ? server_start(listener, settings) : NULL;

    if (listener >= 0 && server == NULL) {
        complain(EXIT_FAILED, "cannot start a thread: out of memory or processes");
        guardian_signal(&s->guardian, SIGKILL);
    }
    relay_launched();
    return server;
}

/* Returns whether it was stopped because of the lock, and is to run again. */
static bool run_program(struct supervisor *s, struct program_end *end)
{
    struct run run = {.began_ms = clock_boot_ms()};
    struct server *server = launch(s);
    bool is_locked = s->holding.token != 0;

    while (!guardian_await_end(&s->guardian, HOLDING_RENEW_MS, keeper_pid(), end)) {
        reload_after_sighup();
        if (is_locked) {
            keep_lock(s, &run);
        }
        if (s->unused[0] != '\0' && !is_hiding(s)) {
            s->unused[0] = '\0';
        }
    }
    relay_ended();
    if (end->has_lapsed) {
        complain(EXIT_OK, "stopped the program, because %s",
            run.is_lost ? "another member has taken its lock" : "a majority did not confirm its lock in time");
    } else if (end->left_processes && run.moving_ms == 0 && relay_stop_signal() == 0) {
        complain(EXIT_OK, "stopped the processes that the program left behind. With --lock, run it in the foreground");
    }
    server_stop(server);
    if (s->was_stopped) {
        end->status = W_EXITCODE(EXIT_FAILED, 0);
        return false;
    }
    return (end->has_lapsed || run.moving_ms != 0) && s->holding.waits;
}

/* Returns the status to end with, as from waitpid. */
static int run_until_done(struct supervisor *s)
{
    struct program_end end = {.status = 0};
    bool runs_again = true;

    while (runs_again) {
        int rv = s->r->lock != NULL ? await_lock(&s->holding) : EXIT_OK;

        if (rv != EXIT_OK) {
            return W_EXITCODE(rv, 0);
        }
        if (relay_launching()) {
            runs_again = run_program(s, &end) && relay_stop_signal() == 0;
        } else {
            runs_again = false;
            end.status = relay_stop_signal();
        }
        if (s->holding.token != 0 && (!end.has_lapsed || runs_again)) {
            holding_release(&s->holding);
        }
        s->holding.token = 0;
    }
    return end.status;
}

int supervise(const struct request *r, struct guarded_program program)
{
    static struct supervisor s;
    const char *patterns = getenv("DUST_DB");
    struct err e;
    int status;

    s = (struct supervisor){.r = r, .program = program, .holding = {.name = r->lock, .waits = !r->no_wait}};
    if (!guardian_start(&s.guardian, program) || !relay_start(&s.guardian)) {
        return complain(EXIT_FAILED, "cannot start a process or a thread: %s", strerror(errno));
    }
    if (!holder_load_dust()) {
        return EXIT_FAILED;
    }
    if (patterns != NULL && !open_members(&s, patterns)) {
        return EXIT_FAILED;
    }
    if (r->lock != NULL &&
        member_file_open(&s.holding.file, first_database(program.locked_path, s.locked), &e) != DUST_OK) {
        return complain(EXIT_NO_MEMBER, "%s", e.text);
    }
    relay_opened();
    status = run_until_done(&s);
    guardian_stop(&s.guardian);
    member_file_close(&s.holding.file);
    return relay_finish(status);
}
