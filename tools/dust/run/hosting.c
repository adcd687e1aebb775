#include "tools/dust/run/hosting.h"

#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "raft/identity/database_name.h"
#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/directory.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/cli/stop.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/put_back.h"
#include "tools/dust/common/shell_word.h"
#include "tools/dust/doctor/findings/refusal_texts.h"
#include "tools/dust/doctor/findings/retired_member.h"
#include "tools/dust/host/cluster_keys.h"
#include "tools/dust/host/host.h"
#include "tools/dust/host/host_log.h"
#include "tools/dust/run/catch_up.h"
#include "tools/dust/run/database_file/settle.h"
#include "tools/dust/run/former_expiry.h"
#include "tools/dust/run/outsiders.h"
#include "tools/dust/run/reload_watch.h"
#include "vfs/paths/data_scope.h"
#include "vfs/paths/placeholder.h"
#include "vfs/paths/refusals.h"
#include "vfs/util/clock.h"

#define LOOK_MS 500
#define DATA_LOOK_MS 100
#define ARRIVAL_LOOK_MS 50
#define BOOTSTRAPPING_MS 2000U /* in a new cluster, for the machine that has files to begin its next import */
#define STALLED_MS 30000U

bool hosting_awaits_data(const char *path)
{
    char real[REAL_PATH_SIZE];
    sqlite3 *db = NULL;

    path = real_path(path, real);
    if (!placeholder_exists(path)) {
        return false;
    }

    /* The open renames the placeholder if data has arrived (ext/member/first_use.h). */
    open_to_hold(path, false, &db);
    sqlite3_close(db);
    return placeholder_exists(path);
}

static bool has_directory(const char *path)
{
    char parent[REAL_PATH_SIZE + 1];

    snprintf(parent, sizeof parent, "%.*s.", (int)(patterns_file_name(path) - path), path);
    return access(parent, F_OK) == 0;
}

static bool has_found_copy;

bool hosting_has_found_copy(void)
{
    return has_found_copy;
}

/* Starts a member by opening a connection to it and closing that again. It logs why that has failed, but does not
 * repeat itself. */
static bool open_and_close(const char *path, bool may_create)
{
    static char reported[HOST_LOG_ERROR_SIZE];
    char why[sizeof reported], logged[sizeof reported];
    sqlite3 *db = NULL;
    int rc;

    if (!has_directory(path)) {
        return false; /* the program may yet create it */
    }
    if (may_create && is_directory_member(path) && !is_member(path)) {
        directory_create_for_owner(path);
    }

    /* The library's error is held back, so that it is not logged again at each try. */
    host_log_divert(logged);

    /* With --data, a file in the directory is added to that directory's member, and gets none of its own. */
    if (data_scope_has(path) && !is_directory_member(path) && !is_member(path)) {
        rc = open_in_member(data_scope_member(), path, &db);
    } else {
        rc = open_to_hold(path, may_create, &db);
    }
    host_log_divert(NULL);
    snprintf(why, sizeof why, "%s", sqlite3_errmsg(db));
    sqlite3_close(db);
    strip_extension_prefix(why);
    has_found_copy =
        rc != SQLITE_OK && (strstr(logged, OLDER_COPY_TEXT) != NULL || strstr(why, OLDER_COPY_TEXT) != NULL);

    /* A copy of a running member may be torn. */
    has_found_copy = has_found_copy || ((rc & 0xff) == SQLITE_CORRUPT && put_back_has_copied_files(path));

    /* Log the library's error if SQLite's message lacks it, and that message only when it changes. */
    if (rc != SQLITE_OK && strstr(why, logged) == NULL) {
        log_notice("%s", logged);
    }
    if (rc != SQLITE_OK && strcmp(why, reported) != 0) {
        if (!complain_of_key_file(why)) {
            log_notice("%s: %s", path, why);
        }
        memcpy(reported, why, sizeof reported);
    }
    return rc == SQLITE_OK;
}

bool hosting_open(const char *path, bool may_create)
{
    static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
    bool is_open;

    pthread_mutex_lock(&mutex);
    is_open = open_and_close(path, may_create);
    pthread_mutex_unlock(&mutex);
    return is_open;
}

/* Waits after a join until the cluster's databases have stopped arriving. Nobody can tell whether another member is
 * about to import a file. If one comes later than this waits, its import is refused, and the file stays as it is. */
void hosting_await_databases(const struct launch_plan *plan)
{
    const struct request *r = plan->host.request;
    uint64_t quiet_ms = r->may_bootstrap ? BOOTSTRAPPING_MS : 0, changed_ms = clock_ms();
    int64_t progress = -1;
    sqlite3 *db = NULL;

    if (plan->host.patterns == NULL || r->join == NULL) {
        return;
    }
    for (bool goes_on = open_to_hold(plan->member, false, &db) == SQLITE_OK; goes_on;) {
        /* This sum grows when a database is listed, and again when it has a head. Each change restarts the wait. */
        int64_t now = one_int(db, "SELECT count(*) + count(head) FROM temp.dust_databases", 0);
        bool is_arriving =
            one_int(db, "SELECT count(*) FROM temp.dust_databases WHERE state IN ('importing', 'catching up')", 0) != 0;

        changed_ms = now != progress ? clock_ms() : changed_ms;
        progress = now;
        goes_on = clock_ms() - changed_ms < (is_arriving ? STALLED_MS : quiet_ms) && stop_requested() == 0;
        poll(NULL, 0, goes_on ? ARRIVAL_LOOK_MS : 0);
    }
    sqlite3_close(db);
}

struct key_reloading {
    const struct plan *plan;
    bool has_member;
};

static void reload_keys(void *ctx, const char *path, bool may_create)
{
    struct key_reloading *k = ctx;

    (void)may_create;
    k->has_member = true;
    cluster_keys_reload(path, k->plan->request->keyfile, k->plan->log);
}

void hosting_reload_keys(const struct launch_plan *plan)
{
    struct key_reloading k = {.plan = &plan->host};

    if (plan->host.request->keyfile == NULL) {
        return;
    }
    launch_plan_visit_members(plan, REACH_NEAR, reload_keys, &k);
    if (!k.has_member) {
        log_warning("no member was found for the cluster keys, because --db names no directory with one. "
                    "Run `dust serve --keyfile` on it beside the program, and send that SIGHUP");
    }
}

/* Brings the cluster up to date with database files that the program has written and closed where dust could not see
 * it. */
static void settle_files(const char *path)
{
    char first[REAL_PATH_SIZE];
    const struct file_rules rules = {.patterns = getenv("DUST_DB"), .member = first_database(path, first)};

    settle_unwatched(&rules, first);
}

/* Warns of each kind of refused write, once each time that it begins. */
static void log_refusals(const struct launch_plan *plan, const char *first)
{
    static bool is_logged[REFUSAL_KINDS];
    struct refusal refusal;

    for (enum refusal_kind kind = REFUSAL_CONFLICT; kind < REFUSAL_OUTSIDER; kind++) {
        const struct refusal_text *text = refusal_find(first, kind, &refusal);

        if (text != NULL && !is_logged[kind] && refusal.run == plan->pid) {
            char problem[2 * sizeof refusal.database];

            sqlite3_snprintf(sizeof problem, problem, text->problem, refusal.database);
            log_warning("%s. %s", problem, text->remedy);
        }
        is_logged[kind] = text != NULL;
    }
}

/* Names the first program that has got each of the two modes of --data. */
static void log_modes(const struct launch_plan *plan, const char *first)
{
    static struct {
        enum refusal_kind kind;
        const char *text;
        bool is_logged;
    } modes[] = {
        {NOTE_EXTENSION, "has the extension in the system's SQLite", false},
        {NOTE_VIEW, "gets its databases through the view, so dust records none of its SQL", false},
    };
    struct refusal note;

    for (size_t i = 0; i < sizeof modes / sizeof modes[0]; i++) {
        if (!modes[i].is_logged && refusals_read(first, modes[i].kind, &note) && note.run == plan->pid) {
            log_notice("%s %s", note.database, modes[i].text);
            modes[i].is_logged = true;
        }
    }
}

static void log_notes(const struct launch_plan *plan, const char *path)
{
    const struct request *r = plan->host.request;
    char first[REAL_PATH_SIZE];

    log_refusals(plan, first_database(path, first));
    if (r->data != NULL && r->command->id == COMMAND_RUN) {
        log_modes(plan, first);
    }
}

/* Says once how to go on if the member finds no cluster after its start. Its directory may be a backup, and all that is left. */
static void log_lone_start(const char *directory)
{
    static bool is_settled;
    char first[REAL_PATH_SIZE], voters[ABSENT_VOTERS_SIZE];
    char *word;

    is_settled = is_settled || member_state_is_ready(host_member());
    if (is_settled || !host_member()->stays_cut_off) {
        return;
    }
    is_settled = true;
    word = shell_word(directory);
    log_notice("waiting for the other members%s. Start them. If they are lost for good, or this copy is to run without "
               "them, stop "
               "this command, run `dust recover --in-place %s`, and start again",
        member_state_absent_voters(first_database_named(directory, first), voters), word != NULL ? word : directory);
    sqlite3_free(word);
}

/* Sleeps until the next tick, which comes sooner while data is awaited. Returns whether a signal has asked this process
 * to stop. */
static bool await_next_tick(const char *path, bool is_behind)
{
    bool awaits_data = hosting_awaits_data(path);
    int pause_ms = LOOK_MS;

    if (awaits_data || is_behind) {
        pause_ms = DATA_LOOK_MS;
    }
    return stop_wait(pause_ms) != 0;
}

/* Does the periodic work of the host and of `dust run` for one member, and returns how the member is. *is_behind is set
 * while it has to catch up. */
static enum host_news tick(const struct launch_plan *plan, const char *path, bool *is_behind)
{
    bool has_changed_file = reload_watch_is_due();
    enum host_news news;

    if (has_changed_file) {
        host_reload();
    }
    settle_files(path);
    log_notes(plan, path);
    news = host_tick();

    /* A recovered cluster has replaced a retired member's, so its data is no longer the right one. */
    if (news == HOST_MEMBER_HAS_FAILED && is_retired_member(path)) {
        log_warning("stopping, because %s", host_member()->failure);
        news = HOST_MUST_NOT_RUN;
    }
    if (news == HOST_MUST_NOT_RUN) { /* the program would serve the wrong data */
        kill(getpid(), SIGTERM);
    }
    if (news != HOST_RUNS) {
        *is_behind = false;
        return news;
    }
    if (plan->host.request->data != NULL) {
        log_lone_start(plan->host.request->data);
        outsiders_watch(plan);
    }
    *is_behind = catch_up_follow(plan, path, host_member());
    if (plan->files != NULL && member_state_is_ready(host_member())) {
        former_expiry_start(plan->files, first_database(path, (char[REAL_PATH_SIZE]){0}));
    }
    return news;
}

/* Does the host's periodic work until this process is to stop or the member has left, and then stops the host. A member
 * that has failed is left running unless it is retired, because the program may be able to do without it. */
int hosting_run(const struct launch_plan *plan)
{
    const char *path = plan->member;
    enum host_news news = HOST_RUNS;
    bool is_behind = false;

    while (news != HOST_MEMBER_HAS_LEFT) {
        bool is_asked_to_stop = await_next_tick(path, is_behind);

        if (is_asked_to_stop) {
            break;
        }

        /* A member that must not run only waits for the end of the program, which tick() has signalled. */
        if (news != HOST_MUST_NOT_RUN) {
            news = tick(plan, path, &is_behind);
        }
    }
    if (news != HOST_MEMBER_HAS_LEFT && news != HOST_MUST_NOT_RUN) {
        settle_files(path);
    }
    if (news != HOST_MEMBER_HAS_LEFT && plan->files != NULL) { /* what the program has deleted just before its end */
        former_expiry_collect(first_database(path, (char[REAL_PATH_SIZE]){0}), time(NULL));
    }
    outsiders_stop();
    catch_up_end(plan, path);
    return host_stop();
}
