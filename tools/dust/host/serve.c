/* A process that only hosts a member (host.h), in the foreground, for a service manager or a terminal. It runs until SIGTERM or
 * SIGINT comes (stop.h), or the member leaves its cluster or fails for good. */
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ext/member/misspelled.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/container_layer.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/directory.h"
#include "tools/dust/doctor/findings/retired_member.h"
#include "tools/dust/host/host.h"
#include "tools/dust/host/host_log.h"
#include "tools/dust/host/http.h"
#include "tools/dust/host/own_start.h"
#include "tools/dust/cli/stop.h"
#include "tools/dust/host/subcommands.h"
#include "tools/dust/host/service_manager.h"

#define LOOK_S 1
#define LEADERLESS_LOOKS 10 /* without a leader, until nobody is to wait for this member */

static char first[REAL_PATH_SIZE]; /* the member's first database */
static atomic_bool is_open;

/* A new member may wait for others that are started only after this one has reported. */
static void *report_long_wait(void *unused)
{
    (void)unused;
    sleep(LEADERLESS_LOOKS * LOOK_S);
    if (!atomic_load(&is_open)) {
        service_manager_notify("READY=1\n");
    }
    return NULL;
}

static int open_served(void *request, sqlite3 **db)
{
    const struct request *r = request;
    pthread_t thread;
    int rv;

    if (!is_member(first)) {
        directory_create_for_owner(first);
        if (pthread_create(&thread, NULL, report_long_wait, NULL) == 0) {
            pthread_detach(thread);
        }
    }
    rv = open_to_serve(r, first, db);
    atomic_store(&is_open, true);
    if (rv != EXIT_OK) {
        return is_retired_member(first) ? EXIT_MEMBER_FAILED : rv;
    }
    if (sqlite3_db_readonly(*db, "main") == 1) { /* attached, it could never take over */
        return complain(EXIT_FAILED, "cannot serve %s: this user may not write to it or to its directory", r->args[0]);
    }
    sqlite3_busy_timeout(*db, 0);
    return EXIT_OK;
}

static int start(struct request *r)
{
    static struct plan plan;
    int rv = directory_prepare(r, first);

    if (rv != EXIT_OK) {
        return rv;
    }
    if (r->bind != NULL && r->join_is_empty && !is_member(first)) {
        log_event("DUST_JOIN is empty, so a new cluster is started for %s", r->args[0]);
    }
    if (!is_member(first) && r->bind == NULL) {
        return complain(EXIT_USAGE,
            "%s is not a member of a cluster yet. Add --bind HOST:PORT to start a new cluster, or --bind HOST:PORT and "
            "--join HOST:PORT to join an existing one",
            r->args[0]);
    }
    rv = plan_make(&plan, r);
    if (rv != EXIT_OK) {
        return rv;
    }
    own_start_describe(&plan, (struct run_description){.name = NULL});
    for (const char *const *name = service_variables; *name != NULL; name++) {
        unsetenv(*name); /* the plan has it, and the library would warn that it has no effect */
    }
    plan.directory = names_directory(r->args[0]) ? r->args[0] : NULL;
    container_layer_warn(first, plan.log);
    rv = host_log_begin(&plan);
    return rv == EXIT_OK ? host_start(&plan, first, open_served, r) : rv;
}

/* Who waits for this member, as in a rolling restart, may go on when it has caught up; or if it cannot, for want of a leader, which
 * may only come with others that wait for this one. */
static enum host_news serve(void)
{
    const struct member_state *member = host_member();
    bool is_ready = false;

    for (int looks = 1;; looks++) {
        enum host_news news = host_tick();

        if (news != HOST_RUNS) {
            return news;
        }
        if (!is_ready && (member->is_caught_up || (member->leader[0] == '\0' && looks > LEADERLESS_LOOKS))) {
            is_ready = true;
            service_manager_notify("READY=1\n");
        }
        if (stop_wait(LOOK_S * 1000) != 0) {
            log_event("received %s, stopping", stop_requested() == SIGINT ? "SIGINT" : "SIGTERM");
            return HOST_RUNS;
        }
    }
}

int run_serve(struct request *r)
{
    enum host_news news;
    int rv;

    service_manager_begin();
    signal(SIGPIPE, SIG_IGN);
    setvbuf(stderr, NULL, _IOLBF, 1 << 12);
    stop_exit_with(http_report_lost_queue);
    rv = start(r);
    if (rv != EXIT_OK) {
        return rv;
    }
    news = serve();
    service_manager_notify("STOPPING=1\n");
    rv = host_stop();
    if (news == HOST_MEMBER_HAS_FAILED) {
        log_event("%s %s",
            host_member()->was_removed ? "warning: stopping, because"
                                       : "error: stopping, because the member has failed:",
            host_member()->failure);
        return EXIT_MEMBER_FAILED;
    }
    if (news == HOST_MUST_NOT_RUN) {
        return EXIT_FAILED;
    }
    if (news == HOST_MEMBER_HAS_LEFT) {
        stop_wait(LOOK_S * 1000); /* another thread may still have to answer the process that asked for it */
        log_event("stopping, because the member has left its cluster. %s %s again", r->args[0],
            names_directory(r->args[0]) ? "holds plain databases" : "is a plain database");
    }
    return http_report_lost_queue() != EXIT_OK ? EXIT_QUEUE_LOST : rv; /* leaving main() takes the member down */
}
