/* A process that only hosts a member, in the foreground, for a service manager or a terminal.
 *
 * Until SIGTERM or SIGINT comes (stop.h), or the member leaves its cluster or fails for good, the member is
 * looked at once a second, and what has changed is said. If another process hosts the member this one is attached, and
 * takes over when that one ends. At the end the member hands over what it leads, its file is completed, and it goes. */
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "ext/util/leaving.h"
#include "tools/common/complain.h"
#include "tools/common/first_database.h"
#include "tools/common/member_path.h"
#include "tools/dust/archiving.h"
#include "tools/dust/cluster_keys.h"
#include "tools/dust/connect.h"
#include "tools/dust/directory.h"
#include "tools/dust/feeding.h"
#include "tools/dust/http.h"
#include "tools/dust/import.h"
#include "tools/dust/query.h"
#include "tools/dust/ready.h"
#include "tools/dust/recovered.h"
#include "tools/dust/stop.h"
#include "tools/dust/subcommands.h"
#include "vfs/util/log_pieces.h"

#define LOOK_S 1
#define HAND_OVER_MS 1000
#define HAND_OVER_MIN_MS 300
#define HAND_OVER_MAX_MS 2000
#define HAND_OVER_LOOK_MS 10
#define LEADERLESS_LOOKS 10 /* without a leader, until nobody is to wait for this member */

static const struct request *request;
static char first[REAL_PATH_SIZE]; /* the member's first database */
static char data_directory[REAL_PATH_SIZE + 8];
static atomic_bool is_open;      /* data_directory is set before */
static atomic_bool has_departed; /* the library has said that the member is out of its cluster by its own wish */

/* ---- saying ---- */

/* When the member leaves, all that still uses it complains. That is no news: end_after_leave says it once. */
static bool is_about_leaving(const char *text)
{
    if (!atomic_load(&is_open)) {
        return false;
    }
    if (strstr(text, "this database has left its cluster") != NULL) {
        atomic_store(&has_departed, true);
        return true;
    }
    return (strstr(text, "was removed from its cluster:") != NULL || strstr(text, "is not a member of a cluster") != NULL ||
               strstr(text, "is shutting down") != NULL) &&
           (leaving_is_under_way(data_directory) || access(data_directory, F_OK) != 0);
}

/* For the HTTP server and the archiver. Any thread. */
static void log_of_module(const char *line)
{
    if (!is_about_leaving(line)) {
        log_line(line);
    }
}

/* Errors in an HTTP client's SQL go to that client. They are not logged, because they may quote its data. Nor is
 * the SQL with which this process looks at a member that has failed: give_up logs the reason. */
static bool is_about_sql(int code, const char *text)
{
    int kind = code & 0xff;

    return (http_is_on() || strstr(text, "temp.dust_") != NULL) && strncmp(text, "dust", 4) != 0 &&
           kind != SQLITE_IOERR && kind != SQLITE_CORRUPT && kind != SQLITE_FULL && kind != SQLITE_CANTOPEN &&
           kind != SQLITE_NOMEM;
}

/* What dust, and SQLite, report. Any thread. */
static void on_log(void *ctx, int code, const char *text)
{
    static __thread struct log_line line;

    (void)ctx;
    text = log_join_pieces(text, &line);
    if (text != NULL && (code & 0xff) != SQLITE_SCHEMA && !is_about_sql(code, text) && /* SQLite retries after SQLITE_SCHEMA */
        !is_about_leaving(text) && !import_is_opening()) {
        log_event("%s%s", (code & 0xff) == SQLITE_NOTICE ? "" : (code & 0xff) == SQLITE_WARNING ? "warning: " : "error: ", text);
    }
}

/* sd_notify(3), if there is somebody to be told. */
static void notify(const char *state)
{
    const char *path = getenv("NOTIFY_SOCKET");
    struct sockaddr_un a = {.sun_family = AF_UNIX};
    size_t n = path != NULL ? strlen(path) : 0;
    int fd;

    if (n == 0 || n >= sizeof a.sun_path || (path[0] != '/' && path[0] != '@')) {
        return;
    }
    memcpy(a.sun_path, path, n);
    if (path[0] == '@') {
        a.sun_path[0] = '\0'; /* an abstract name */
    }
    fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd >= 0) {
        (void)!sendto(fd, state, strlen(state), MSG_NOSIGNAL, (struct sockaddr *)&a,
            (socklen_t)(offsetof(struct sockaddr_un, sun_path) + n));
        close(fd);
    }
}

/* ---- looking ---- */

struct seen {
    int64_t host_pid;
    bool is_leaving, is_half_left, has_left;
    char role[16], leader[320], members[9800];
};

static void copy_text(char *out, size_t size, sqlite3 *db, const char *sql)
{
    char *text = one_text(db, sql, NULL);

    snprintf(out, size, "%s", text != NULL ? text : "");
    sqlite3_free(text);
}

/* dust_role() has no other reason for this error than a database that is no member. */
static bool has_left(sqlite3 *db)
{
    return sqlite3_exec(db, "SELECT dust_role()", NULL, NULL, NULL) == SQLITE_ERROR;
}

static bool is_out(const struct seen *s)
{
    return strcmp(s->role, "failed") == 0 || strcmp(s->role, "stopped") == 0;
}

static void look(sqlite3 *db, struct seen *s)
{
    s->host_pid = one_int(db, "SELECT value FROM temp.dust_status WHERE name = 'host_pid'", 0);
    copy_text(s->role, sizeof s->role, db, "SELECT dust_role()");
    s->is_leaving = is_out(s) && leaving_is_under_way(data_directory);
    s->is_half_left = is_out(s) && !s->is_leaving && atomic_load(&has_departed);
    copy_text(s->leader, sizeof s->leader, db, "SELECT printf('member %d (%s)', id, address) FROM temp.dust_members WHERE is_leader");
    copy_text(s->members, sizeof s->members, db,
        "SELECT group_concat(printf('%d (%s) %s %s', id, address, role, state), ', ') FROM temp.dust_members");
    s->has_left = has_left(db); /* last, because it may leave in between */
}

static void tell(const struct seen *was, const struct seen *now)
{
    if (now->is_leaving && !was->is_leaving) {
        log_event("the member is leaving its cluster");
    }
    if (now->is_leaving) {
        return;
    }
    if (now->is_half_left && !was->is_half_left) {
        log_event("warning: the member is out of its cluster, but its file is not plain yet. Run `dust leave` again");
    }
    if (now->host_pid != was->host_pid && now->host_pid != 0) {
        if (now->host_pid == getpid()) {
            log_event("this process hosts the member");
        } else {
            log_event("process %lld hosts the member; this process takes over if that one exits", (long long)now->host_pid);
        }
    }
    if (strcmp(now->role, was->role) != 0) {
        log_event("role: %s", now->role);
    }
    if (strcmp(now->leader, was->leader) != 0) {
        log_event("leader: %s", now->leader[0] != '\0' ? now->leader : "none");
    }
    if (strcmp(now->members, was->members) != 0 && now->members[0] != '\0') {
        log_event("members: %s", now->members);
    }
}

/* Give the leadership to the voter that is furthest, and see it taken. */
static void *transfer(void *db)
{
    char *to, *said = NULL;

    sqlite3_busy_timeout(db, HAND_OVER_MS);
    /* (In one statement it would be given to each on the way to the last.) */
    to = one_text(db,
        "SELECT id FROM temp.dust_members WHERE NOT is_self AND role = 'voter' AND state = 'up' ORDER BY match_index DESC LIMIT 1",
        NULL);
    if (to != NULL) {
        said = one_text(db, "SELECT dust_transfer(?)", to);
    }
    if (said != NULL) {
        log_event("transferred leadership to member %s", to);
    } else if (sqlite3_errcode(db) != SQLITE_OK && sqlite3_errcode(db) != SQLITE_DONE && sqlite3_errcode(db) != SQLITE_ROW) {
        log_event("could not transfer leadership before stopping: %s", sqlite3_errmsg(db));
    }
    sqlite3_free(said);
    sqlite3_free(to);
    return NULL;
}

/* If the other voters stop at the same time, dust_transfer waits for a new leader that never comes. So it runs in a
 * thread, which is given up once the member is not ready any more. Returns false if that thread still uses `db`. */
static bool hand_over(sqlite3 *db, const char *path, const struct seen *now)
{
    char why[READY_TEXT_MAX];
    pthread_t thread;

    if (strcmp(now->role, "leader") != 0 || now->host_pid != getpid() || pthread_create(&thread, NULL, transfer, db) != 0) {
        return true;
    }
    for (int waited = 0; waited < HAND_OVER_MAX_MS; waited += HAND_OVER_LOOK_MS) {
        sqlite3_sleep(HAND_OVER_LOOK_MS);
        if (pthread_tryjoin_np(thread, NULL) == 0) {
            return true;
        }
        if (waited >= HAND_OVER_MIN_MS && !ready_probe(path, HAND_OVER_MIN_MS, why)) {
            break;
        }
    }
    if (pthread_tryjoin_np(thread, NULL) == 0) {
        return true;
    }
    log_event("no other member has taken over the leadership");
    return false;
}

/* Who waits for this member, as in a rolling restart, may go on when it has caught up; or if it cannot, for want of a leader, which
 * may only come with others that wait for this one. */
static bool is_ready(sqlite3 *db, const struct seen *now, int looks)
{
    return one_int(db, "SELECT value FROM temp.dust_status WHERE name = 'caught_up'", 0) != 0 ||
           (now->leader[0] == '\0' && looks > LEADERLESS_LOOKS);
}

/* A new member may wait for others that are started only after this one has reported. */
static void *report_long_wait(void *unused)
{
    (void)unused;
    sleep(LEADERLESS_LOOKS * LOOK_S);
    if (!atomic_load(&is_open)) {
        notify("READY=1\n");
    }
    return NULL;
}

/* A member that leaves its cluster is "failed" for a moment too, so one look is not enough. */
static bool has_failed(const struct seen *was, const struct seen *now)
{
    return strcmp(was->role, "failed") == 0 && strcmp(now->role, "failed") == 0 && !was->is_leaving && !now->is_leaving;
}

static int give_up(sqlite3 *db)
{
    char why[1024];

    copy_text(why, sizeof why, db, "SELECT value FROM temp.dust_status WHERE name = 'failure'");
    http_stop();
    archiving_stop();
    feeding_stop();
    sqlite3_close(db);
    notify("STOPPING=1\n");
    http_report_lost_queue();
    log_event("error: stopping, because the member has failed: %s", why);
    return EXIT_MEMBER_FAILED;
}

static int end_after_leave(sqlite3 *db, const char *path)
{
    stop_finishing();
    notify("STOPPING=1\n");
    archiving_abandon();
    feeding_stop();
    http_stop();
    sqlite3_close(db);
    stop_wait(LOOK_S * 1000); /* another thread may still have to answer the process that asked for it */
    log_event("stopping, because the member has left its cluster. %s %s again", path,
        names_directory(path) ? "holds plain databases" : "is a plain database");
    return http_report_lost_queue();
}

static bool is_stopped(void)
{
    return stop_requested() != 0;
}

/* Returns false if it has to be tried again. */
static bool import_all(sqlite3 *db, const char *dir)
{
    struct import im = {.first = sqlite3_db_filename(db, "main"), .log = log_line, .is_stopped = is_stopped};

    import_directory(&im, dir);
    return !im.is_postponed;
}

static void reload(void)
{
    log_event("received SIGHUP, reloading");
    http_reload();
    cluster_keys_reload(first, request->keyfile, log_line);
    archiving_reload();
}

int run_serve(struct request *r)
{
    struct seen was = {.host_pid = -1}, now = {0};
    char self[320], real[REAL_PATH_SIZE];
    pthread_t thread;
    bool ready = false, has_imported = !names_directory(r->args[0]);
    int looks = 0;
    sqlite3 *db;
    int rv, number;

    signal(SIGPIPE, SIG_IGN);
    setvbuf(stderr, NULL, _IOLBF, 1 << 12);
    sqlite3_config(SQLITE_CONFIG_LOG, on_log, NULL);
    if ((rv = directory_prepare(r, first)) != EXIT_OK) {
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
    rv = feeding_configure(r);
    rv = rv == EXIT_OK ? archiving_configure(r) : rv;
    rv = rv == EXIT_OK ? recovered_prepare(r, first, NULL, log_line) : rv;
    rv = rv == EXIT_OK ? archiving_prepare(first, log_of_module) : rv;
    rv = rv == EXIT_OK ? http_start(r, log_of_module) : rv;
    if (rv != EXIT_OK) {
        return rv;
    }
    if (!is_member(first) && pthread_create(&thread, NULL, report_long_wait, NULL) == 0) {
        pthread_detach(thread);
    }
    rv = open_to_serve(r, first, &db);
    snprintf(data_directory, sizeof data_directory, "%s-dust", real_path(first, real));
    atomic_store(&is_open, true);
    if (rv != EXIT_OK) {
        http_stop();
        return rv;
    }
    if (sqlite3_db_readonly(db, "main") == 1) { /* attached, it could never take over */
        http_stop();
        sqlite3_close(db);
        return complain(EXIT_FAILED, "cannot serve %s: this user may not write to it or to its directory", r->args[0]);
    }
    request = r;
    stop_on_sighup(reload);
    stop_exit_with(http_report_lost_queue);
    stop_orderly(first);
    copy_text(self, sizeof self, db, "SELECT printf('member %d, at %s', id, address) FROM temp.dust_members WHERE is_self");
    if (self[0] != '\0') { /* a member that has failed lists no members */
        log_event("%s: %s", r->args[0], self);
    }
    archiving_tick(sqlite3_db_filename(db, "main"));
    feeding_tick(sqlite3_db_filename(db, "main"), log_of_module);
    rv = http_attach(sqlite3_db_filename(db, "main"));
    if (rv != EXIT_OK) {
        http_stop();
        archiving_stop();
        feeding_stop();
        sqlite3_close(db);
        return rv;
    }
    sqlite3_busy_timeout(db, 0);
    do {
        http_tick();
        feeding_tick(sqlite3_db_filename(db, "main"), log_of_module);
        rv = archiving_tick(sqlite3_db_filename(db, "main"));
        if (rv != EXIT_OK) {
            http_stop();
            archiving_stop();
            feeding_stop();
            sqlite3_close(db);
            http_report_lost_queue();
            return rv;
        }
        look(db, &now);
        if (now.has_left) {
            return end_after_leave(db, r->args[0]);
        }
        tell(&was, &now);
        if (!has_imported && now.leader[0] != '\0' && is_ready(db, &now, 0)) {
            has_imported = import_all(db, r->args[0]);
        }
        if (!ready && is_ready(db, &now, ++looks)) {
            ready = true;
            notify("READY=1\n");
        }
        if (has_failed(&was, &now)) {
            return give_up(db);
        }
        was = now;
        number = stop_wait(LOOK_S * 1000);
    } while (number == 0);
    log_event("received %s, stopping", number == SIGINT ? "SIGINT" : "SIGTERM");
    notify("STOPPING=1\n");
    http_stop();
    rv = archiving_stop();
    feeding_stop();
    look(db, &now);
    if (now.host_pid == getpid()) {
        stop_finishing();
    }
    if (hand_over(db, first, &now)) {
        sqlite3_close(db);
    }
    return http_report_lost_queue() != EXIT_OK ? EXIT_QUEUE_LOST : rv; /* leaving main() takes the member down */
}
