/* See holder.h. */
#include "tools/dust/holder.h"

#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ext/dust.h"
#include "tools/common/complain.h"
#include "tools/common/first_database.h"
#include "tools/common/json_log.h"
#include "tools/common/member_path.h"
#include "tools/common/unused.h"
#include "tools/dust/archiving.h"
#include "tools/dust/cluster_keys.h"
#include "tools/dust/connect.h"
#include "tools/dust/feeding.h"
#include "tools/dust/http.h"
#include "tools/dust/import.h"
#include "tools/dust/query.h"
#include "tools/dust/run_import.h"
#include "tools/dust/stop.h"
#include "tools/run/keeper.h"
#include "tools/run/shared_member.h"
#include "vfs/util/log_pieces.h"
#include "vfs/util/patterns.h"

#define RETRY_MS 1000
#define LOOK_MS 500
#define HIDING_LOOK_MS 100

static void on_silence(int number)
{
    int null = open("/dev/null", O_WRONLY | O_CLOEXEC);

    (void)number;
    if (null >= 0) {
        dup2(null, STDERR_FILENO);
        close(null);
    }
}

static __thread bool is_opening;
static char open_error[1024]; /* what the log said about the last open */

/* The program has no log for what this process reports. Errors of the open itself are printed by holder_open. */
static void on_log(void *ctx, int code, const char *text)
{
    static __thread struct log_line line;

    (void)ctx;
    text = log_join_pieces(text, &line);
    if (text == NULL || strncmp(text, "dust: ", strlen("dust: ")) != 0 || import_is_opening()) {
        return;
    }
    text += strlen("dust: ");
    if (is_opening && open_error[0] == '\0' && (code & 0xff) != SQLITE_NOTICE && (code & 0xff) != SQLITE_WARNING) {
        snprintf(open_error, sizeof open_error, "%s", text);
    } else if (json_log_is_on() && (code & 0xff) != SQLITE_NOTICE) {
        log_event("%s: %s", (code & 0xff) == SQLITE_WARNING ? "warning" : "error", text);
    } else {
        complain(EXIT_OK, "%s", text);
    }
}

static bool stat_parent(const char *path, struct stat *st)
{
    char parent[REAL_PATH_SIZE + 1];

    snprintf(parent, sizeof parent, "%.*s.", (int)(patterns_file_name(path) - path), path);
    return stat(parent, st) == 0;
}

/* A server that is started as root often opens its database as another user, who then owns the directory. */
static void create_for_owner(const char *path, const struct stat *parent)
{
    int fd = geteuid() == 0 && parent->st_uid != 0 ? open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0644) : -1;

    if (fd >= 0) {
        (void)!fchown(fd, parent->st_uid, parent->st_gid);
        close(fd);
    }
}

static void log_to_stderr(const char *line)
{
    complain(EXIT_OK, "%s", line);
}

void holder_make_directory(const char *path)
{
    char directory[REAL_PATH_SIZE];
    struct stat above = {.st_uid = 0};

    snprintf(directory, sizeof directory, "%s", path);
    for (char *slash = directory; (slash = strchr(slash + 1, '/')) != NULL; *slash = '/') {
        *slash = '\0';
        if (stat(directory, &above) != 0 && mkdir(directory, 0777) == 0 && geteuid() == 0) {
            (void)!lchown(directory, above.st_uid, above.st_gid);
        }
    }
}

static bool has_data(sqlite3 *db)
{
    sqlite3_exec(db, STALE, NULL, NULL, NULL);
    return one_int(db, "PRAGMA page_count", 1) != 0;
}

bool holder_keeps_hiding(const char *path)
{
    sqlite3 *db = NULL;

    if (unused_is_marked(path) && open_to_hold(path, false, &db) == SQLITE_OK && has_data(db)) {
        unused_unmark(path);
    }
    sqlite3_close(db);
    return unused_is_marked(path);
}

bool holder_open(const char *path, bool may_create, bool tries_again)
{
    bool was_missing = may_create && !is_directory_member(path) && access(path, F_OK) != 0;
    static char reported[1024];
    char why[sizeof reported];
    struct stat parent;
    sqlite3 *db = NULL;
    int rc;

    if (!stat_parent(path, &parent)) {
        return false; /* the program may yet create the directory */
    }
    if (may_create && !is_member(path)) {
        create_for_owner(path, &parent);
    }
    open_error[0] = '\0';
    is_opening = true;
    rc = open_to_hold(path, may_create, &db);
    is_opening = false;
    snprintf(why, sizeof why, "%s", sqlite3_errmsg(db));
    if (rc == SQLITE_OK && (was_missing || unused_is_marked(path))) {
        (has_data(db) ? unused_unmark : unused_mark)(path);
    }
    sqlite3_close(db);
    strip_extension_prefix(why);
    if (strstr(why, open_error) == NULL) {
        complain(EXIT_OK, "%s", open_error);
    }
    if (rc != SQLITE_OK && strcmp(why, reported) != 0) {
        complain(EXIT_OK, tries_again ? "%s is not running yet, and will be tried again: %s" : "%s: %s", path, why);
        memcpy(reported, why, sizeof reported);
    }
    return rc == SQLITE_OK;
}

static ino_t data_directory(const char *path)
{
    char dir[REAL_PATH_SIZE + 8];
    struct stat st;

    snprintf(dir, sizeof dir, "%s-dust", path);
    return stat(dir, &st) == 0 ? st.st_ino : 0;
}

bool holder_load_dust(void)
{
    sqlite3_shutdown(); /* SQLite has been used to resolve paths, and the log can only be set before that */
    sqlite3_config(SQLITE_CONFIG_LOG, on_log, NULL);
    if (dust_register() != SQLITE_OK) {
        complain(EXIT_FAILED, CANNOT_REGISTER);
        return false;
    }
    return true;
}

void holder_reload_keys(const char *path)
{
    cluster_keys_reload(path, getenv("DUST_KEYFILE"), log_to_stderr);
}

static const char *held_path;
static const struct request *http_request; /* NULL: no server */

void holder_serve_http(const struct request *r)
{
    http_request = r;
}

bool holder_serves(void)
{
    return archiving_is_on() || feeding_is_on() || http_request != NULL;
}

static void reload(void)
{
    holder_reload_keys(held_path);
    http_reload();
    archiving_reload();
}

static void set_up(pid_t keeper)
{
    prctl(PR_SET_NAME, "dust-member");
    signal(HOLDER_SILENCE, on_silence);
    signal(SIGTERM, SIG_DFL);
    signal(SIGINT, SIG_DFL);
    prctl(PR_SET_PDEATHSIG, SIGTERM);
    stop_only_from(holder_serves() ? keeper : 0);
    if (getppid() != keeper || !stop_init(STOP_SIGHUP_RELOADS) || !holder_load_dust()) {
        _exit(EXIT_FAILED);
    }
}

/* Only the first report is sent. A failure ends this process. */
static void report(int *fd, int code)
{
    if (*fd >= 0) {
        (void)!write(*fd, &(unsigned char){(unsigned char)code}, 1);
        close(*fd);
        *fd = -1;
    }
    if (code != EXIT_OK) {
        exit(code);
    }
}

static void open_until_done(const char *path, bool may_create, int *report_fd)
{
    bool tries_again = *report_fd < 0 || !archiving_restores();

    while (!holder_open(path, may_create, tries_again)) {
        report(report_fd, tries_again ? EXIT_OK : EXIT_FAILED);
        poll(NULL, 0, RETRY_MS);
        if (!may_create && (!is_member(path) || access(path, F_OK) != 0)) {
            exit(EXIT_OK);
        }
    }
}

void holder_run(const char *path, bool may_create, pid_t keeper, pid_t program, int report_fd)
{
    static char first[REAL_PATH_SIZE];
    bool is_archiving = true, has_imported = !shared_member_is(path), is_new = !is_member(path);
    ino_t directory;
    int rv;

    set_up(keeper);
    rv = archiving_prepare(path, log_to_stderr);
    rv = rv == EXIT_OK && http_request != NULL ? http_start(http_request, log_to_stderr) : rv;
    if (rv != EXIT_OK) {
        report(&report_fd, rv);
    }
    open_until_done(path, may_create, &report_fd);
    has_imported = has_imported || run_import();
    if (is_new && report_fd >= 0) {
        run_import_await_others();
    }
    held_path = first_database(path, first);
    directory = data_directory(first);
    stop_on_sighup(reload);
    stop_orderly(first);
    rv = archiving_tick(first);
    feeding_tick(first, log_to_stderr);
    report(&report_fd, rv == EXIT_OK ? http_attach(first) : rv);
    while (stop_wait(holder_keeps_hiding(path) ? HIDING_LOOK_MS : LOOK_MS) == 0 && directory != 0 &&
           data_directory(first) == directory) {
        has_imported = has_imported || run_import();
        http_tick();
        feeding_tick(first, log_to_stderr);
        if (is_archiving && archiving_tick(first) != EXIT_OK) { /* the program would serve the wrong data */
            is_archiving = false;
            if (program != 0) {
                kill(program, SIGTERM);
            }
        }
    }
    http_stop();
    rv = archiving_stop();
    feeding_stop();
    http_report_lost_queue();
    stop_finishing();
    exit(rv); /* libdust hands over the leadership and makes a checkpoint */
}
