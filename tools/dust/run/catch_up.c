#include "tools/dust/run/catch_up.h"

#include <poll.h>
#include <unistd.h>

#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/cli/ready.h"
#include "tools/dust/cli/stop.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_file.h"
#include "tools/dust/host/host_log.h"
#include "tools/dust/run/database_file/late_arrivals.h"
#include "tools/dust/run/hosting.h"
#include "vfs/util/clock.h"

#define ASK_MS 1000U /* it has to allow for a round trip */
#define LOOK_MS 100U
#define RETRY_MS 10
#define LEADER_MS 5000U
#define LEADER_ELECTIONS 3U
#define CUT_OFF_MS 400U /* a shorter time without a leader is an election */
#define STALLED_MS 30000U
#define QUIET_MS 3000U /* a shorter wait is not logged */

struct waiting {
    char first[REAL_PATH_SIZE];
    struct name_status status;
    struct member_state state;
    uint64_t began_ms, moved_ms;
    uint64_t leader_ms; /* when it last had a leader */
    bool has_logged;
};

/* Opens the member without logging a failure, whose reason the host has logged already. */
static bool open_quietly(struct member_file *m, const char *first)
{
    char ignored[HOST_LOG_ERROR_SIZE];
    struct err e;
    int rv;

    host_log_divert(ignored);
    rv = member_file_open(m, first, &e);
    host_log_divert(NULL);
    return rv == DUST_OK;
}

/* Returns whether the member knows the names of all the cluster's databases, after a short wait for that. */
static bool has_names(struct dfile *f, const char *first, bool asks_leader, struct name_status *status)
{
    struct err e;
    int rv = member_api->await_names(f, asks_leader, asks_leader ? ASK_MS : LOOK_MS, status, &e);
    bool is_current = rv == DUST_OK && status->is_current;

    /* This gives a placeholder its real name if data has arrived, so that the program finds the file. */
    if (is_current) {
        (void)hosting_awaits_data(first);
    }
    return is_current;
}

static bool may_get_leader(const struct waiting *w)
{
    uint64_t waited_ms = clock_ms() - w->leader_ms;

    return waited_ms < LEADER_MS || waited_ms < (uint64_t)LEADER_ELECTIONS * w->status.election_ms;
}

/* Looks at the member, and decides whether it may still catch up. catch_up.h lists the limits. */
static bool is_worth_waiting(struct waiting *w)
{
    member_state_look(&w->state, w->first, NULL);
    if (w->state.has_left || w->state.was_removed || member_state_has_failed(&w->state)) {
        return false;
    }
    if (w->state.leader[0] == '\0' || w->state.cut_off_ms != 0) {
        return may_get_leader(w);
    }

    /* With a leader, the wait goes on for as long as the member makes progress. */
    w->leader_ms = clock_ms();
    if (!w->has_logged && clock_ms() - w->began_ms >= QUIET_MS) {
        w->has_logged = true;
        log_notice("waiting for the member to catch up before starting the program");
    }
    return clock_ms() - w->moved_ms < STALLED_MS;
}

/* Opens a database whose file is missing, so that the member fetches it. Returns whether to go on with the others. */
static bool fetch(const char *path)
{
    char ignored[HOST_LOG_ERROR_SIZE];
    uint64_t began_ms = clock_ms();
    sqlite3 *db = NULL;
    int rc;

    host_log_divert(ignored);
    rc = open_to_hold(path, false, &db);
    sqlite3_close(db);
    host_log_divert(NULL);

    /* A quick failure concerns only this database, which may have been dropped. A slow one would recur. */
    return rc == SQLITE_OK || clock_ms() - began_ms < LEADER_MS;
}

/* Opens each sleeping database whose file is missing here, which makes the member fetch it from another. */
void catch_up_fetch_deleted(const struct launch_plan *plan)
{
    static const char sql[] = "SELECT path FROM temp.dust_all_databases WHERE state = 'asleep' AND "
                              "(SELECT count(*) FROM temp.dust_members) > 1";
    sqlite3_stmt *paths = NULL;
    sqlite3 *db = NULL;
    bool goes_on = false;

    if (plan->host.patterns != NULL && open_to_hold(plan->member, false, &db) == SQLITE_OK &&
        sqlite3_exec(db, STALE, NULL, NULL, NULL) == SQLITE_OK) {
        goes_on = sqlite3_prepare_v2(db, sql, -1, &paths, NULL) == SQLITE_OK;
    }

    /* The query has no rows in a cluster of one, where no other member could send a file. */
    while (goes_on && stop_requested() == 0 && sqlite3_step(paths) == SQLITE_ROW) {
        const char *path = (const char *)sqlite3_column_text(paths, 0);

        goes_on = path == NULL || access(path, F_OK) == 0 || fetch(path);
    }
    sqlite3_finalize(paths);
    sqlite3_close(db);
}

/* Waits until the member knows the cluster's databases. Returns false if it gives up, or `goes_on` ends the wait. */
static bool await_names(struct waiting *w, struct dfile *f, bool asks_leader, bool (*goes_on)(void *ctx), void *ctx)
{
    for (uint64_t progress = 0; !has_names(f, w->first, asks_leader, &w->status); progress = w->status.progress) {
        if (w->status.progress != progress) {
            w->moved_ms = clock_ms();
        }
        if (!goes_on(ctx)) {
            return false;
        }
        if (!is_worth_waiting(w)) {
            log_notice("starting the program, although the member has not caught up with its cluster");
            return false;
        }
        poll(NULL, 0, RETRY_MS);
    }
    return true;
}

/* Waits until the member knows the cluster's databases, or gives up and records that the program starts behind. */
void catch_up_await(const struct launch_plan *plan, bool has_committed, bool (*goes_on)(void *ctx), void *ctx)
{
    struct waiting w = {.began_ms = clock_ms(), .moved_ms = clock_ms(), .leader_ms = clock_ms()};
    struct member_file m = {.f = NULL};
    bool is_current = true;

    if (plan->member == NULL) {
        return;
    }
    member_state_init(&w.state, first_database(plan->member, w.first));
    if (launch_plan_needs_names(plan)) {
        is_current = open_quietly(&m, w.first) && await_names(&w, m.f, !has_committed, goes_on, ctx);
        member_file_close(&m);
    }

    /* Start each run afresh. If the member is still behind, the databases that arrive later need protection. */
    late_arrivals_remove(w.first, plan->pid);
    if (!is_current) {
        late_arrivals_set_behind(w.first, plan->pid);
    }
}

void catch_up_skip(const struct launch_plan *plan)
{
    char first[REAL_PATH_SIZE];

    if (launch_plan_needs_names(plan)) {
        late_arrivals_set_behind(first_database(plan->member, first), plan->pid);
    }
}

/* Keeps the record of whether the member is behind up to date while the program runs. */
bool catch_up_follow(const struct launch_plan *plan, const char *path, const struct member_state *state)
{
    char first[REAL_PATH_SIZE];
    struct member_file m = {.f = NULL};
    struct name_status status;
    bool is_current;

    first_database(path, first);

    /* A member that is cut off does not hear of the databases that the others create. */
    if (state->cut_off_ms != 0 && clock_ms() - state->cut_off_ms >= CUT_OFF_MS && launch_plan_needs_names(plan)) {
        late_arrivals_set_behind(first, plan->pid);
    }
    if (!late_arrivals_is_behind(first, plan->pid)) {
        return false;
    }

    /* Only the leader can confirm that the member has caught up, so do not ask while it is out of reach. */
    if (!member_state_is_ready(state) || state->cut_off_ms != 0) {
        return true;
    }
    is_current = open_quietly(&m, first) && has_names(m.f, first, true, &status);
    member_file_close(&m);
    if (is_current) {
        late_arrivals_set_caught_up(first, plan->pid);
    }
    return !is_current;
}

void catch_up_end(const struct launch_plan *plan, const char *path)
{
    char first[REAL_PATH_SIZE];

    late_arrivals_remove(first_database(path, first), plan->pid);
}
