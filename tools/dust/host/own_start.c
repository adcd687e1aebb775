#include "tools/dust/host/own_start.h"

#include <glob.h>
#include <pthread.h>
#include <sodium.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "raft/identity/start_file.h"
#include "raft/identity/start_values.h"
#include "tools/dust/cli/config_file.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/processes.h"
#include "tools/dust/common/shell_word.h"
#include "tools/dust/host/cluster_keys.h"
#include "tools/dust/host/command_line.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/clock.h"
#include "vfs/util/wall_clock.h"

#define KEY_LOOK_MS 2000U
#define SHORT_RUN_MS 3000U
#define FAILED_JOB_MS 60000U /* a program that fails later is taken for a server */

static struct {
    pthread_mutex_t mutex;
    _Atomic(const char *) rehearsal; /* NULL: the program has not run in this process */
    const struct request *request;   /* NULL: nothing is to be stored */
    struct start_record record;
    char first[REAL_PATH_SIZE], waiting[ERR_TEXT_MAX], time[TIME_TEXT_SIZE], user[16], given_key[KEY_HINT_TEXT];
    char unit[NAME_MAX + 1], join_flags[CONFIG_BYTES_MAX];
    struct run_fields run;
    uint64_t began_ms, key_looked_ms;
    char values[START_VALUES_SIZE];
    struct start_file file;
    bool is_open, had_record;
} own = {.mutex = PTHREAD_MUTEX_INITIALIZER};

/* It has a mutex of its own, because the other is held while the file is written. */
static struct {
    pthread_mutex_t mutex;
    struct run_fields run;
    char values[START_VALUES_SIZE];
} noted = {.mutex = PTHREAD_MUTEX_INITIALIZER};

/* ---- the file; all under the mutex ---- */

static bool is_as_own(const struct start_record *record, enum start_field field)
{
    return start_record_has(record, field, own.record.field[field]);
}

static bool is_short_run(void)
{
    return start_record_has(&own.record, START_KIND, START_RUN) && clock_ms() - own.began_ms < SHORT_RUN_MS;
}

/* Decides whether this process may replace the former record in its file, and takes over what still holds of that. */
static bool take_over_record(const struct start_record *former)
{
    bool is_same_program = is_as_own(former, START_PROGRAM);

    /* A live process keeps its record, and a short command must not displace another program's. */
    if (start_record_has(former, START_STATE, START_ALIVE) || (is_short_run() && !is_same_program)) {
        return false;
    }
    own.had_record = true;

    /* A passed rehearsal stays valid while the program and its check are the same. */
    if (is_same_program && is_as_own(former, START_PRIVATE_FLAGS) &&
        start_record_has(former, START_REHEARSAL, REHEARSAL_PASSED)) {
        own.record.field[START_REHEARSAL] = REHEARSAL_PASSED;
    }
    return true;
}

/* Returns whether this process may write its record. It also deletes the stopped records of the same program under
 * other names. */
static bool claim_record(void)
{
    static struct start_records stored;
    struct start_record record;
    bool is_free = true;

    start_records_load(DATA_DIR(own.first), &stored);
    for (size_t offset = 0; start_records_next(&stored, &offset, &record);) {
        if (is_as_own(&record, START_KIND) && is_as_own(&record, START_NAME)) {
            is_free = take_over_record(&record);
        } else if (is_as_own(&record, START_PROGRAM)) {
            start_file_remove_if_stopped(DATA_DIR(own.first), &record);
        }
    }
    return is_free;
}

/* Writes the record, without the program's arguments if it is too long with them. */
static void write_record(void)
{
    static struct start_records encoded;
    struct start_record record = own.record;

    encoded.size = 0;
    if (!start_records_add(&encoded, &record)) {
        record.field[START_PROGRAM] = " -- PROGRAM";
    }
    (void)start_file_write(&own.file, DATA_DIR(own.first), &record);
}

static void look_at_key_file(void)
{
    struct keys keys;

    if (keys_read_again(own.request->keyfile, &keys, &(struct err){0}) == DUST_OK) {
        key_hint(&keys, 0, own.given_key);
    }
    sodium_memzero(&keys, sizeof keys);
}

/* Updates the record's --join from the file of flags. The list in the file is the one that the next start gets. `dust
 * setup` and `dust rehearse` add members to it. */
static void look_at_join_list(void)
{
    const char *bootstrap = strstr(own.record.field[START_JOIN_FLAGS], " --bootstrap-expect"); /* it comes last */
    char flags[sizeof own.join_flags], *word;
    struct config config;

    if (config_load(own.request->config_path, &config, NULL) != DUST_OK) {
        return;
    }
    word = config_get(&config, "--join") != NULL ? shell_word(config_get(&config, "--join")) : NULL;
    if (word != NULL &&
        snprintf(flags, sizeof flags, " --join %s%s", word, bootstrap != NULL ? bootstrap : "") < (int)sizeof flags) {
        memcpy(own.join_flags, flags, sizeof flags);
        own.record.field[START_JOIN_FLAGS] = own.join_flags;
    }
    sqlite3_free(word);
    config_free(&config);
}

/* Is there a file with this ending in one of systemd's directories of units? */
static bool systemd_has(const char *before, const char *after)
{
    char pattern[PATH_MAX];
    glob_t found;
    int rv;

    snprintf(pattern, sizeof pattern, "/{etc,usr/lib,lib}/systemd/system/%s%s%s", before, own.unit, after);
    rv = glob(pattern, GLOB_BRACE | GLOB_NOESCAPE | GLOB_NOSORT, NULL, &found);
    globfree(&found);
    return rv == 0;
}

/* `systemctl enable` makes a link. A unit without one counts as disabled only if `dust setup` has had it enabled. One whose
 * drop-in has gone would start without dust. */
static void look_at_boot(void)
{
    static bool had_drop_in;
    bool has_drop_in = systemd_has("", ".d/zz-dust.conf");
    const char *boot = "";

    had_drop_in = had_drop_in || has_drop_in;
    if (had_drop_in == has_drop_in && systemd_has("*.{wants,requires,upholds}/", "")) {
        boot = "enabled";
    } else if (had_drop_in || strncmp(own.unit, "dust-", strlen("dust-")) == 0) {
        boot = "disabled";
    }
    own.record.field[START_BOOT] = boot;
}

static void look_at_files(void)
{
    if (clock_ms() - own.key_looked_ms < KEY_LOOK_MS) {
        return;
    }
    own.key_looked_ms = clock_ms();
    if (own.request->keyfile != NULL) {
        look_at_key_file();
    }
    if (own.request->join_is_from_config) {
        look_at_join_list();
    }
    if (own.unit[0] != '\0') {
        look_at_boot();
    }
}

static void take_noted(void)
{
    pthread_mutex_lock(&noted.mutex);
    own.run = noted.run;
    memcpy(own.values, noted.values, sizeof own.values);
    pthread_mutex_unlock(&noted.mutex);
}

/* Brings the record up to date, and writes it if it has changed. */
static void store(bool hosts_member)
{
    const char *rehearsal = own.rehearsal;

    /* A `dust run` without supervision is recorded only if it hosts the member. */
    if (own.request == NULL ||
        (!own.file.is_open && !hosts_member && start_record_has(&own.record, START_KIND, START_RUN))) {
        return;
    }
    if (rehearsal != NULL) {
        own.record.field[START_REHEARSAL] = rehearsal;
    }
    look_at_files();
    take_noted();
    if (own.file.is_open || claim_record()) {
        write_record();
    }
}

static void forget(void)
{
    start_file_remove(&own.file);
    own.request = NULL;
}

static void set_member(const char *path)
{
    if (own.request != NULL && !command_line_locate(own.request, first_database(path, own.first), &own.record)) {
        own.request = NULL;
    }
    own.waiting[0] = '\0';
}

/* ---- the events ---- */

static const char *kind_of(const struct plan *plan)
{
    const struct request *r = plan->request;

    if (!plan->has_program) {
        return START_SERVE;
    }
    if (r->lock != NULL) {
        return START_LOCK;
    }
    return r->restart || r->health != NULL ? START_SERVICE : START_RUN;
}

/* Only the main process of a system service is started again by restarting that. */
static void find_own_unit(void)
{
    if (own.unit[0] == '\0' && getppid() == 1 && getenv("INVOCATION_ID") != NULL) {
        process_unit(getpid(), own.unit);
    }
}

/* Builds this process's start record in memory. Fields that change later point to buffers in `own`. */
void own_start_describe(const struct plan *plan, struct run_description run)
{
    snprintf(own.user, sizeof own.user, "%u", (unsigned)geteuid());
    own.began_ms = clock_ms();
    own.record = (struct start_record){{[START_KIND] = kind_of(plan),
        [START_NAME] = run.name != NULL ? run.name : "",
        [START_REHEARSAL] = "",
        [START_WAITING] = own.waiting,
        [START_TIME] = time_text(wall_clock_us(), own.time),
        [START_GIVEN_KEY] = own.given_key,
        [START_USER] = own.user,
        [START_FILES] = run.files,
        [START_EXCLUSIONS] = run.exclusions,
        [START_CONFIG] = plan->request->config,
        [START_UNIT] = own.unit,
        [START_BOOT] = "",
        [START_STATUS] = own.values,
        [START_TOKEN] = own.run.token,
        [START_STARTUP_MS] = own.run.startup_ms,
        [START_PORTS] = own.run.ports,
        [START_FAILURES] = own.run.failures,
        [START_PROBLEM] = own.run.problem}};
    if (plan->request->config != NULL) {
        find_own_unit();
    }
    if (!plan->request->no_wait && command_line_describe(plan, &own.record)) {
        own.request = plan->request;
    }
}

void own_start_opening(const char *path)
{
    pthread_mutex_lock(&own.mutex);
    set_member(path);
    pthread_mutex_unlock(&own.mutex);
}

void own_start_waiting(const char *why)
{
    pthread_mutex_lock(&own.mutex);
    if (!own.is_open && own.first[0] != '\0') {
        snprintf(own.waiting, sizeof own.waiting, "%s", why);
        store(true);
    }
    pthread_mutex_unlock(&own.mutex);
}

void own_start_opened(const char *first)
{
    pthread_mutex_lock(&own.mutex);
    own.is_open = true;
    set_member(first);
    store(false);
    pthread_mutex_unlock(&own.mutex);
}

void own_start_tick(bool hosts_member)
{
    pthread_mutex_lock(&own.mutex);
    store(hosts_member);
    pthread_mutex_unlock(&own.mutex);
}

void own_start_stopping(void)
{
    pthread_mutex_lock(&own.mutex);
    if (own.request != NULL && is_short_run() && !own.had_record) {
        forget();
    } else if (own.file.is_open) {
        store(false);
    }
    pthread_mutex_unlock(&own.mutex);
}

void own_start_rehearsed(bool has_passed)
{
    own.rehearsal = has_passed ? REHEARSAL_PASSED : REHEARSAL_FAILED;
}

void own_start_excuse_failure(void)
{
    own.rehearsal = REHEARSAL_EXCUSED;
}

bool own_start_publish(const char *name, const char *value)
{
    bool fits;

    pthread_mutex_lock(&noted.mutex);
    fits = start_values_set(noted.values, name, value);
    pthread_mutex_unlock(&noted.mutex);
    return fits;
}

void own_start_note_run(const struct run_fields *run)
{
    pthread_mutex_lock(&noted.mutex);
    noted.run = *run;
    pthread_mutex_unlock(&noted.mutex);
}

/* Decides whether a program that has ended with this status was a job, and not a server that is expected to run
 * again. */
static bool was_job(int status)
{
    bool has_failed_at_once = WIFEXITED(status) && !own.had_record && clock_ms() - own.began_ms < FAILED_JOB_MS;

    return own.request->health == NULL && (status == 0 || has_failed_at_once);
}

void own_start_finished(int status)
{
    pthread_mutex_lock(&own.mutex);
    if (own.request != NULL && was_job(status)) {
        forget();
    }
    pthread_mutex_unlock(&own.mutex);
}
