#include "tools/dust/host/host.h"

#include <assert.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "ext/member/departure.h"
#include "ext/util/leaving.h"
#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/directory.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/cli/ready.h"
#include "tools/dust/cli/stop.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/host/archiving.h"
#include "tools/dust/host/cluster_keys.h"
#include "tools/dust/host/feeding.h"
#include "tools/dust/host/host_log.h"
#include "tools/dust/host/http.h"
#include "tools/dust/host/import.h"
#include "tools/dust/host/own_start.h"
#include "tools/dust/host/promotion.h"
#include "tools/dust/host/shared_folders.h"
#include "tools/dust/restore/recovered.h"
#include "tools/dust/restore/restored.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/hand_out_mark.h"
#include "vfs/util/clock.h"

#define QUIET_MS 3000U /* a program that ends sooner has its stderr to itself */
#define HTTP_PORT_WAIT_MS 3000U
#define HAND_OVER_MS 1000
#define HAND_OVER_MIN_MS 300
#define HAND_OVER_MAX_MS 2000
#define HAND_OVER_LOOK_MS 10

static struct {
    const struct plan *plan;
    char first[REAL_PATH_SIZE]; /* once the member is open, its first database; until then, what is to be opened */
    sqlite3 *db;
    struct member_state now, logged;
    uint64_t quiet_until_ms;
    bool is_starting, has_imported;
    atomic_bool has_refused_import, imports_again;
} host;

/* ---- the services ---- */

static int tick_folders(void)
{
    return host.is_starting && host.plan->patterns != NULL ? shared_folders_check(host.first, host.plan->patterns)
                                                           : EXIT_OK;
}

static int prepare_import(void)
{
    int rv = recovered_prepare(host.plan->request, host.first, host.plan->patterns, host.plan->log);

    restored_drop_if_stale(host.first);
    return rv;
}

static bool is_stopped(void)
{
    return stop_requested() != 0;
}

/* Imports the files that the plan names: once, and again after host_import_again(). Returns an exit code. */
static int tick_import(void)
{
    const struct plan *plan = host.plan;
    struct import im = {.first = host.first, .log = plan->log, .is_stopped = is_stopped};
    bool is_repeated = host.imports_again;

    if (host.is_starting && !restored_complete(host.first, plan->log)) {
        return EXIT_FAILED;
    }

    /* A program has to find its files replicated. Without one, the other services need not wait for the import, which
     * then begins when the member is ready. */
    if ((host.has_imported && !is_repeated) ||
        !(host.is_starting ? plan->has_program : member_state_is_ready(&host.now))) {
        return EXIT_OK;
    }
    if (hand_out_is_marked(host.first)) { /* `dust resume` takes what is there */
        host.has_imported = true;
        host.imports_again = false;
        return EXIT_OK;
    }
    import_replacements(&im);
    if (plan->directory != NULL) {
        import_directory(&im, plan->directory);
    } else if (plan->patterns != NULL) {
        import_matches(&im, plan->patterns, plan->reach);
    }
    host.has_imported = !im.is_postponed;
    host.has_refused_import = im.n_refused != 0 || im.is_postponed;
    if (is_repeated) {
        host.imports_again = false;
    }
    return EXIT_OK;
}

void host_import_again(void)
{
    host.imports_again = host.has_refused_import;
}

bool host_is_importing_again(void)
{
    return host.imports_again;
}

static int tick_promotion(void)
{
    if (!host.is_starting) {
        promotion_tick(host.first, host.plan->log);
    }
    return EXIT_OK;
}

static int tick_feed(void)
{
    feeding_tick(host.first, host_log_of_service);
    return EXIT_OK;
}

static int prepare_archive(void)
{
    return host.plan->archives ? archiving_prepare(host.first, host_log_of_service) : EXIT_OK;
}

static int tick_archive(void)
{
    return host.plan->archives ? archiving_tick(host.first) : EXIT_OK;
}

static int prepare_http(void)
{
    struct http_options options = host.plan->http;

    options.log = host_log_of_service;
    options.has_feed = host.plan->has_feed;
    options.patience_ms = is_member(host.first) ? HTTP_PORT_WAIT_MS : 0;
    return http_start(options, host.plan->request->probe, host.plan->has_program);
}

static int tick_http(void)
{
    if (host.is_starting) {
        return http_attach(host.first);
    }
    http_tick();
    return EXIT_OK;
}

/* Each does nothing unless the plan has it. Those with a result return an exit code. */
static const struct service {
    int (*prepare)(void);
    int (*tick)(void);
    void (*reload)(void);
    int (*stop)(void);
} services[] = {
    {NULL, tick_folders, NULL, NULL},
    {prepare_import, tick_import, NULL, NULL},
    {NULL, tick_promotion, NULL, NULL},
    {NULL, tick_feed, NULL, feeding_stop},
    {prepare_archive, tick_archive, archiving_reload, archiving_stop},
    {prepare_http, tick_http, http_reload, http_stop},
};
#define SERVICES (sizeof services / sizeof services[0])

static int prepare_services(void)
{
    int rv = EXIT_OK;

    for (size_t i = 0; i < SERVICES && rv == EXIT_OK; i++) {
        rv = services[i].prepare != NULL ? services[i].prepare() : EXIT_OK;
    }
    return rv;
}

static int tick_services(void)
{
    int rv = EXIT_OK;

    for (size_t i = 0; i < SERVICES && rv == EXIT_OK; i++) {
        rv = services[i].tick();
    }
    return rv;
}

static int stop_services(void)
{
    int result = EXIT_OK;

    for (size_t i = SERVICES; i > 0; i--) {
        int rv = services[i - 1].stop != NULL ? services[i - 1].stop() : EXIT_OK;

        result = rv != EXIT_OK ? rv : result;
    }
    return result;
}

void host_reload(void)
{
    cluster_keys_reload(host.first, host.plan->request->keyfile, host.plan->log);
    for (size_t i = 0; i < SERVICES; i++) {
        if (services[i].reload != NULL) {
            services[i].reload();
        }
    }
}

static void reload_after_sighup(void)
{
    host.plan->log("received SIGHUP, reloading");
    host_reload();
}

/* ---- handing over ---- */

/* Gives the leadership to the voter that is furthest, and sees it taken. In one statement, it would be given to each on the way
 * to the last. */
static void *transfer(void *db)
{
    char *to, *said = NULL;

    sqlite3_busy_timeout(db, HAND_OVER_MS);
    to = one_text(db,
        "SELECT id FROM temp.dust_members WHERE NOT is_self AND role = 'voter' AND state = 'up' "
        "ORDER BY match_index DESC LIMIT 1",
        NULL);
    if (to != NULL) {
        said = one_text(db, "SELECT dust_transfer(?)", to);
    }
    if (said != NULL) {
        host_log("transferred leadership to member %s", to);
    } else if (sqlite3_errcode(db) != SQLITE_OK && sqlite3_errcode(db) != SQLITE_DONE &&
               sqlite3_errcode(db) != SQLITE_ROW) {
        host_log("could not transfer leadership before stopping: %s", sqlite3_errmsg(db));
    }
    sqlite3_free(said);
    sqlite3_free(to);
    return NULL;
}

/* Gives the leadership away before a stop, if this member has it. If the other voters stop at the same time,
 * dust_transfer waits for a new leader that never comes. So it runs in a thread, which is given up once the member is
 * not ready any more. Returns false if that thread still uses the connection. */
static bool hand_over(void)
{
    char why[READY_TEXT_MAX];
    pthread_t thread;

    if (strcmp(host.now.role, "leader") != 0 || !host.now.has_other_voters) {
        return true;
    }
    if (host.db == NULL && open_to_hold(host.first, false, &host.db) != SQLITE_OK) {
        return true;
    }
    if (pthread_create(&thread, NULL, transfer, host.db) != 0) {
        return true;
    }
    for (int waited = 0; waited < HAND_OVER_MAX_MS; waited += HAND_OVER_LOOK_MS) {
        sqlite3_sleep(HAND_OVER_LOOK_MS);
        if (pthread_tryjoin_np(thread, NULL) == 0) {
            return true;
        }
        if (waited >= HAND_OVER_MIN_MS && !ready_probe(host.first, HAND_OVER_MIN_MS, why)) {
            break;
        }
    }
    if (pthread_tryjoin_np(thread, NULL) == 0) {
        return true;
    }
    host_log("no other member has taken over the leadership");
    return false;
}

/* ---- the host ---- */

/* Opens the member, begins to follow its log and the signals, and starts the services. Returns an exit code. */
static int open_and_attach(const char *path, host_open_fn open_it, void *ctx)
{
    int rv = open_it(ctx, &host.db);

    if (rv != EXIT_OK) {
        return rv;
    }

    /* Only now is the first database certain, because a join can make the path an added database. */
    first_database(path, host.first);
    member_state_init(&host.now, host.first);
    own_start_opened(host.first);
    if (host.plan->has_program && departures_segment() >= 0) {            /* another process may host the member */
        (void)leaving_listen(DATA_DIR(host.first), departures_segment()); /* until this process ends */
    }
    host_log_watch(host.first);
    stop_on_sighup(reload_after_sighup);
    stop_orderly(host.first);
    return tick_services();
}

/* Prepares the services and opens the member. After a failure it stops what it has started. */
int host_start(const struct plan *plan, const char *path, host_open_fn open_it, void *ctx)
{
    char real[REAL_PATH_SIZE];
    int rv;

    host.plan = plan;
    host.is_starting = true;
    snprintf(host.first, sizeof host.first, "%s", real_path(path, real));
    own_start_opening(host.first);

    /* The services come first, so that a restore precedes the open, and a bad flag creates nothing. */
    rv = prepare_services();
    if (rv == EXIT_OK) {
        rv = open_and_attach(path, open_it, ctx);
    }
    if (rv != EXIT_OK) {
        directory_explain_access(host.first);
        stop_services();
        sqlite3_close(host.db);
    }
    host.is_starting = false;
    host.quiet_until_ms = plan->has_program ? clock_ms() + QUIET_MS : 0;
    return rv;
}

/* Beside a program, only the process that has the member logs it. */
static bool logs_events(void)
{
    return !host.plan->has_program || (clock_ms() >= host.quiet_until_ms && host.now.host_pid == getpid());
}

/* Looks at the member, logs what has changed, keeps the services running, and says whether the host can go on. */
enum host_news host_tick(void)
{
    bool had_failed = member_state_has_failed(&host.now);

    assert(host.plan != NULL && !host.is_starting);
    member_state_look(&host.now, host.first, host.db);
    if (host.now.has_left) {
        return HOST_MEMBER_HAS_LEFT;
    }
    if (!host.now.is_leaving) {
        own_start_tick(host.now.host_pid == getpid());
    }

    /* Changes are compared with what was last logged, so that those of a quiet time are logged afterwards. */
    if (logs_events()) {
        member_state_log_changes(
            &host.logged, &host.now, host.plan->has_program ? host.first : host.plan->request->args[0]);
        host.logged = host.now;
    }
    if (tick_services() != EXIT_OK) {
        return HOST_MUST_NOT_RUN;
    }
    /* A member that leaves its cluster is "failed" for a moment too, so one look is not enough. */
    return had_failed && member_state_has_failed(&host.now) ? HOST_MEMBER_HAS_FAILED : HOST_RUNS;
}

const struct member_state *host_member(void)
{
    return &host.now;
}

/* Stops the services, gives the leadership away if this process has it, and closes the member. */
int host_stop(void)
{
    int rv;

    /* A member that has left has no log, so there is no last upload to make. */
    if (host.now.has_left && host.db != NULL) {
        stop_finishing();
        archiving_abandon();
    }
    rv = stop_services();
    if (!host.now.has_left) {
        own_start_stopping();
        member_state_look(&host.now, host.first, host.db);
    }

    /* From here on a signal lets the host process finish, even if the member is no longer ready. */
    if (host.now.host_pid == getpid()) {
        stop_finishing();
    }
    /* The library hands over too when the process exits, but says nothing. */
    if (host.now.has_left || host.now.host_pid != getpid() || !logs_events() || hand_over()) {
        sqlite3_close(host.db);
    }
    http_report_lost_queue();
    return rv;
}
