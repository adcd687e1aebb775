/* The last upload is made once, by the main thread or by the thread that is about to end the process (stop.h).
 *
 *   not started ──▶ running ──a stop──▶ uploading the rest ──complete, left to another member, or out of time──▶ ended
 *                      └──the member has left, the keys change, or a target gets replicated──▶ abandoned, or running again
 *
 * Invariants
 *   - `archiver` is changed, and the last upload is made, only with the mutex.
 *   - A process whose archiver should have run ends with status 0 only if nothing is left for it to upload.
 *
 * Failure case: the main thread hangs with the mutex, in a call to the member. The other thread reports a failure when
 * the time is up. */
#include "tools/dust/host/archiving.h"

#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "tools/dust/cli/archive_library.h"
#include "tools/dust/cli/archive_settings.h"
#include "tools/dust/cli/behind_log.h"
#include "tools/dust/cli/checkpoint_status.h"
#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/cli/ready.h"
#include "tools/dust/cli/stop.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/host/archive_history.h"
#include "tools/dust/host/cluster_keys.h"
#include "tools/dust/host/subcommands.h"
#include "tools/dust/restore/known_archives.h"
#include "tools/dust/restore/restore_if_empty.h"
#include "tools/dust/restore/restored.h"
#include "tools/dust/run/database_file/deferred_files.h"
#include "tools/dust/run/files/overlap.h"
#include "vfs/util/clock.h"

#define LAST_UPLOAD_MIN_MS 2000U /* however long other things have taken since the signal */
#define NOT_ENDED (-1)
#define LOOK_MS 200

static const struct request *request;
static const struct archive_module *module;
static struct archive_settings *settings;
static struct archiver *archiver;
static void (*say)(const char *line);
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static atomic_int last_upload = NOT_ENDED; /* then an exit code */

int archiving_configure(const struct request *r)
{
    int rv = archive_settings_read(r, &settings);
    const struct archiver_options *o = &settings->archiver;

    request = r;
    return rv == EXIT_OK && o->n_urls != 0 ? archive_library_load(o->urls, o->n_urls, &module) : rv;
}

bool archiving_is_on(void)
{
    return module != NULL;
}

bool archiving_restores(void)
{
    return module != NULL && settings->restore_if_empty;
}

/* A key that came through a pipe or a descriptor is not expected to stay there. */
static bool is_lasting_file(const char *path)
{
    struct stat st;

    return path != NULL && stat(path, &st) == 0 && S_ISREG(st.st_mode) && strcmp(path, "/dev/stdin") != 0 &&
           strstr(path, "/dev/fd/") != path && strstr(path, "/proc/") != path;
}

/* Refuses a target that overlaps with a directory of the member's replicated files. A service may be about to replace
 * a stopped `dust run`, so that counts only for `dust archive`. */
static int check_overlaps(const char *path, struct err *e)
{
    bool counts_stopped = request->command->id == COMMAND_ARCHIVE;
    char first[REAL_PATH_SIZE];
    int rv = DUST_OK;

    first_database_named(path, first);
    for (unsigned i = 0; i < settings->archiver.n_urls && rv == DUST_OK; i++) {
        rv = overlap_check_archive(first, settings->archiver.urls[i], counts_stopped, e);
    }
    return rv;
}

int archiving_prepare(const char *path, void (*log)(const char *line))
{
    struct err e;
    int rv;

    say = log;
    if (module == NULL) {
        return EXIT_OK;
    }
    if (check_overlaps(path, &e) != DUST_OK) {
        return complain(EXIT_USAGE, "%s", e.text);
    }
    settings->archiver.log = log;
    settings->archiver.key_path = is_lasting_file(settings->key_path) ? settings->key_path : NULL;
    settings->archiver.read_keys = keys_read_again;
    settings->archiver.wants_history = settings->once ? NULL : archive_history_is_wanted;
    settings->archiver.note_history = archive_history_note;
    settings->archiver.restores = archiving_restores();
    rv = archive_library_api(&settings->archiver.api);
    return rv == EXIT_OK && archiving_restores() ? restore_if_empty_arrange(request, path, module, &settings->archiver)
                                                 : rv;
}

/* ---- the last upload ---- */

static uint64_t last_upload_deadline_ms(void)
{
    uint64_t now = clock_ms(), until = (stop_requested_ms() != 0 ? stop_requested_ms() : now) + LAST_UPLOAD_MS;

    return until > now + LAST_UPLOAD_MIN_MS ? until : now + LAST_UPLOAD_MIN_MS;
}

static int report_missing(void)
{
    say("error: stopping before the last transactions are in every archive. Keep this member's files. When the target "
        "works, start the member again or run `dust archive --once`");
    return EXIT_INCOMPLETE;
}

/* Uploads the remaining transactions until the deadline, and logs if any are left. Returns an exit code. The caller
 * holds the mutex. */
static int upload_rest(uint64_t until_ms)
{
    int rv = archiver != NULL ? DUST_AGAIN : DUST_IO;

    while (rv == DUST_AGAIN && clock_ms() < until_ms) {
        rv = module->finish(archiver, false);
    }
    if (rv == DUST_MOVED) {
        say("the last transactions are not in every archive yet. Another member goes on archiving, and uploads them");
    }
    if (rv == DUST_OK || rv == DUST_MOVED) {
        return EXIT_OK;
    }

    /* A removed member gets other advice, because starting it again would not help. */
    if (!ready_was_removed(settings->archiver.path)) {
        return report_missing();
    }
    say("warning: a removed member cannot archive the last transactions. Check that another member archives them");
    return EXIT_INCOMPLETE;
}

/* Makes the last upload once, or waits for the thread that is making it. Returns its exit code. Any thread. */
static int make_last_upload(void)
{
    uint64_t until_ms = last_upload_deadline_ms();

    /* Do not block on the mutex, because the main thread may hang with it. */
    while (pthread_mutex_trylock(&mutex) != 0) {
        if (last_upload != NOT_ENDED) {
            return last_upload;
        }
        if (clock_ms() > until_ms + LOOK_MS) {
            return report_missing();
        }
        sqlite3_sleep(1);
    }
    if (last_upload == NOT_ENDED) {
        last_upload = upload_rest(until_ms);
    }
    pthread_mutex_unlock(&mutex);
    return last_upload;
}

/* ---- running ---- */

static int start_archiver(const char *path, struct err *e)
{
    char first[REAL_PATH_SIZE];
    int rv;

    settings->archiver.path = path;
    if (!settings->once) {
        stop_save_with(make_last_upload);
    }
    rv = check_overlaps(path, e);
    if (rv != DUST_OK) {
        return rv;
    }
    deferred_files_await(first_database_named(path, first)); /* its first snapshot is to have every file */
    known_archives_note(&settings->archiver, settings->key_path, !settings->once);
    pthread_mutex_lock(&mutex);
    rv = module->start(&settings->archiver, &archiver, e);
    pthread_mutex_unlock(&mutex);
    return rv;
}

static void stop_archiver(void)
{
    pthread_mutex_lock(&mutex);
    if (archiver != NULL) {
        module->stop(archiver);
    }
    archiver = NULL;
    pthread_mutex_unlock(&mutex);
}

static void log_error(const char *what, const struct err *e)
{
    char line[ERR_TEXT_MAX + 64];

    snprintf(line, sizeof line, "error: %s: %s", what, e->text);
    say(line);
}

/* Starts the archiver if it is not running, and fails if --restore-if-empty finds that the archive is another
 * cluster's. */
int archiving_tick(const char *path)
{
    static struct err logged;
    struct err e;

    if (archiver != NULL && archiving_restores() && module->is_foreign(archiver)) {
        restore_if_empty_refusal(settings->archiver.urls[0], &e);
        log_error("stopping", &e);
        return EXIT_FAILED;
    }

    /* A `dust run` that has started since may replicate a target. The attempt to start again logs that. */
    if (archiver != NULL && check_overlaps(path, &e) != DUST_OK) {
        stop_archiver();
    }
    if (module == NULL || archiver != NULL) {
        return EXIT_OK;
    }

    /* The member is open by now, so other programs need no longer be kept away. */
    restore_if_empty_done();
    if (start_archiver(path, &e) != DUST_OK && strcmp(e.text, logged.text) != 0) {
        logged = e;
        log_error("cannot archive yet", &e);
    }
    return EXIT_OK;
}

void archiving_abandon(void)
{
    last_upload = EXIT_OK;
    stop_archiver();
}

/* Checks that the new keys open every target. It asks whether each admits an arbitrary cluster, because that reads the
 * first object of each generation, which needs its key. */
static int check_keys_fit(const struct keys *keys, struct err *e)
{
    for (unsigned i = 0; i < settings->archiver.n_urls; i++) {
        const struct reader reader = {.url = settings->archiver.urls[i], .keys = keys};
        struct summary summary;
        struct err why;
        int rv = module->summarize(&reader, &(struct vid){{1}}, &summary, &why);

        if (rv != DUST_OK && rv != DUST_NOTFOUND) {
            return err_set(e, rv, "%s: %s. %s", reader.url, why.text,
                rv == DUST_REFUSED ? "To change the key, begin a new archive at another URL"
                                   : "Reload again when the target works");
        }
    }
    return DUST_OK;
}

const char *archiving_key_path(void)
{
    return settings->key_path;
}

/* Reads the key file again, and restarts the archiver if the keys have changed. The next archiving_tick starts the new
 * archiver if this cannot. */
void archiving_reload(void)
{
    struct keys keys;
    struct err e;
    int rv;

    if (module == NULL || settings->key_path == NULL) {
        return;
    }
    rv = keys_read_again(settings->key_path, &keys, &e);
    if (rv == DUST_OK && keys_equal(&keys, &settings->archiver.keys)) {
        return;
    }
    if (rv != DUST_OK || check_keys_fit(&keys, &e) != DUST_OK) {
        log_error("keeping the old archive keys", &e);
        return;
    }

    /* The archiver's threads use the keys, so it has to stop before they change. */
    stop_archiver();
    settings->archiver.keys = keys;
    if (settings->archiver.path != NULL) {
        archiving_tick(settings->archiver.path);
    }
    settings->archiver.log("reloaded the archive keys");
}

/* Returns whether the member has left its cluster. Its files are plain databases then, or gone if it stood for a
 * directory. `dust leave` has waited for the archives. */
static bool has_left(const char *path)
{
    return !is_member(path) && !has_marks(path, false);
}

/* Makes the last upload, and stops the archiver. */
int archiving_stop(void)
{
    struct err e;
    int rv;

    if (module == NULL) {
        return EXIT_OK;
    }

    /* There is nothing to upload if the member was never opened for the archiver, or has left its cluster. */
    if (settings->archiver.path == NULL || has_left(settings->archiver.path)) {
        archiving_abandon();
        return EXIT_OK;
    }

    /* An archiver that could not start earlier gets one more try, because an upload is still owed. */
    if (archiver == NULL && start_archiver(settings->archiver.path, &e) != DUST_OK) {
        log_error("cannot archive", &e);
    }
    rv = make_last_upload();
    stop_archiver();
    return rv;
}

/* ---- dust archive ---- */

/* Starts the archiver, and retries until the timeout while the member restarts its Raft instance or changes its host
 * process. */
static int start_when_possible(const struct request *r, const char *path)
{
    uint64_t until = clock_ms() + (uint64_t)r->timeout_ms;
    struct err e;
    int rv;

    while ((rv = start_archiver(path, &e)) == DUST_AGAIN && clock_ms() < until && stop_wait(LOOK_MS) == 0) {
    }
    return rv == DUST_OK ? EXIT_OK : complain(EXIT_FAILED, "cannot archive %s: %s", r->args[0], e.text);
}

static int archive_once(sqlite3 *db, const char *path)
{
    int rv, completeness = behind_log_warn(db, path);

    while ((rv = module->finish(archiver, true)) == DUST_AGAIN && stop_requested() == 0) {
    }
    stop_archiver();
    return rv == DUST_OK ? completeness
                         : complain(EXIT_FAILED, "not every archive is up to date%s",
                               rv == DUST_AGAIN ? ", because the command was stopped" : ": see the errors above");
}

static bool has_failed(sqlite3 *db)
{
    char *role = one_text(db, "SELECT dust_role()", NULL);
    bool failed = role == NULL ? sqlite3_errcode(db) == SQLITE_MISUSE : strcmp(role, "failed") == 0;

    sqlite3_free(role);
    return failed;
}

static void reload(void)
{
    log_event("received SIGHUP, reloading");
    archiving_reload();
}

/* Keeps the archiver running until a signal comes, every target refuses it, or the member is gone. Returns an exit
 * code. */
static int archive_until_stopped(sqlite3 *db, const char *path)
{
    unsigned failed_looks = 0;

    stop_on_sighup(reload);
    while (stop_wait(LOOK_MS) == 0) {
        archiving_tick(settings->archiver.path);
        if (archiver != NULL && module->is_refused(archiver)) {
            stop_archiver();
            return complain(EXIT_FAILED, "stopping, because no target accepts this member: see the errors above");
        }

        /* Give up only when the member has been failed or missing for a second without a break. */
        failed_looks = has_failed(db) || !is_member(path) ? failed_looks + 1 : 0;
        if (failed_looks > 1000 / LOOK_MS) {
            archiving_abandon();
            if (ready_was_removed(path)) {
                log_warning("stopping, because the member was removed from its cluster");
                return EXIT_MEMBER_FAILED;
            }
            return complain(EXIT_MEMBER_FAILED, "stopping, because the member has failed or has left its cluster");
        }
    }
    return archiving_stop();
}

/* Runs `dust archive`: archives a member once, or until a signal stops it. */
int run_archive(struct request *r)
{
    static char *first; /* the archiver's threads may outlast this function */
    char real[REAL_PATH_SIZE];
    const char *path;
    sqlite3 *db;
    int rv;

    signal(SIGPIPE, SIG_IGN);
    restored_drop_if_stale(real_path(r->args[0], real));
    rv = archiving_configure(r);
    if (rv == EXIT_OK) {
        rv = archiving_prepare(r->args[0], log_line);
    }
    if (rv == EXIT_OK && module == NULL) {
        rv = complain(
            EXIT_USAGE, "`dust archive` needs a target: add --archive file:///PATH or --archive s3://BUCKET/PREFIX");
    }
    if (rv == EXIT_OK) {
        rv = open_to_read(r, r->args[0], true, &db);
    }
    if (rv != EXIT_OK) {
        return rv;
    }
    if (is_checkpoint_only(db)) {
        sqlite3_close(db);
        return complain(EXIT_FAILED, "cannot archive %s: run this as a user who may write to it", r->args[0]);
    }

    /* The archive is of the whole member, so find its first database. A stale read needs no leader. */
    sqlite3_exec(db, "PRAGMA dust_consistency = stale", NULL, NULL, NULL);
    first = one_text(db, "SELECT value FROM temp.dust_status WHERE name = 'first_database'", NULL);
    path = first != NULL ? first : sqlite3_db_filename(db, "main");
    stop_orderly(path);

    /* An interrupted restore is finished first, so that the archive does not get only some of the databases. */
    rv = restored_complete(path, log_line) ? start_when_possible(r, path) : EXIT_FAILED;
    if (rv == EXIT_OK) {
        rv = settings->once ? archive_once(db, r->args[0]) : archive_until_stopped(db, path);
    }
    stop_finishing();
    sqlite3_close(db);
    return rv;
}
