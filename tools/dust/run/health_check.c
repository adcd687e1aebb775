#include "tools/dust/run/health_check.h"

#include <assert.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tools/dust/cli/archive_library.h"
#include "tools/dust/cli/short_command.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/local_files.h"
#include "vfs/util/clock.h"
#include "vfs/util/thread.h"

#define PERIOD_MS 1000U
#define AFTER_FAILURE_MS 500U
#define STOP_MS 1000U
#define OUTPUT_SIZE 120

static struct {
    const char *text;
    uint64_t timeout_ms;
    const struct http_client_functions *http; /* NULL: it is a command */
    const char *argv[SHORT_COMMAND_WORDS + 1], **environment;

    bool has_thread;
    pthread_t thread;
    pthread_mutex_t mutex;
    pthread_cond_t changed;
    atomic_uint epoch; /* grows at each begin and end, under the mutex; odd while the program runs */
    atomic_bool is_over;
    struct check_result latest;
} check = {.mutex = PTHREAD_MUTEX_INITIALIZER};

static bool is_cancelled(const void *epoch)
{
    return check.epoch != *(const unsigned *)epoch || check.is_over;
}

/* ---- a URL ---- */

static bool ask_url(unsigned epoch, char why[PROBLEM_SIZE])
{
    struct err e;
    int rv = check.http->get(check.text, (unsigned)check.timeout_ms, is_cancelled, &epoch, &e);

    snprintf(why, PROBLEM_SIZE, "%.*s", (int)PROBLEM_SIZE - 1, rv != DUST_OK ? e.text : "");
    return rv == DUST_OK;
}

/* ---- a command ---- */

static bool run_command(unsigned epoch, char why[PROBLEM_SIZE])
{
    char output[OUTPUT_SIZE];
    const struct short_command command = {.argv = check.argv,
        .environment = check.environment,
        .timeout_ms = check.timeout_ms,
        .is_cancelled = is_cancelled,
        .ctx = &epoch,
        .output = output,
        .output_size = sizeof output};

    while (waitpid(-1, NULL, WNOHANG | __WNOTHREAD) > 0) { /* earlier ones that were slow to die */
    }
    return short_command_run(&command, why, PROBLEM_SIZE);
}

/* ---- the thread ---- */

/* Runs one check, stores its result, and sleeps until the next is due. The caller holds the mutex. */
static void check_once(unsigned epoch)
{
    struct check_result result = {.is_known = true};
    uint64_t began_ms = clock_ms();
    struct timespec next;

    /* A check can take seconds, and the main thread reads the latest result meanwhile. */
    pthread_mutex_unlock(&check.mutex);
    result.passes = check.http != NULL ? ask_url(epoch, result.why) : run_command(epoch, result.why);
    result.took_ms = clock_ms() - began_ms;
    next = deadline_in_ms(result.passes ? PERIOD_MS : AFTER_FAILURE_MS);
    pthread_mutex_lock(&check.mutex);

    /* Drop a result that belongs to an earlier run of the program. */
    if (!is_cancelled(&epoch)) {
        check.latest = result;
    }
    while (!is_cancelled(&epoch) && pthread_cond_timedwait(&check.changed, &check.mutex, &next) == 0) {
    }
}

static void *keep_checking(void *unused)
{
    pthread_mutex_lock(&check.mutex);
    while (!check.is_over) {
        if (check.epoch % 2 == 1) {
            check_once(check.epoch);
        } else {
            pthread_cond_wait(&check.changed, &check.mutex);
        }
    }
    pthread_mutex_unlock(&check.mutex);
    return unused;
}

/* Switches between checking and idling. That cancels the check under way, and discards the last result. */
static void next_epoch(void)
{
    if (!check.has_thread) {
        return;
    }
    pthread_mutex_lock(&check.mutex);
    check.epoch++;
    check.latest = (struct check_result){.is_known = false};
    pthread_cond_signal(&check.changed);
    pthread_mutex_unlock(&check.mutex);
}

void health_check_begin(void)
{
    assert(check.epoch % 2 == 0);
    next_epoch();
}

void health_check_end(void)
{
    assert(!check.has_thread || check.epoch % 2 == 1);
    next_epoch();
}

void health_check_latest(struct check_result *out)
{
    pthread_mutex_lock(&check.mutex);
    *out = check.latest;
    pthread_mutex_unlock(&check.mutex);
}

/* Returns the environment for the check's command, or NULL. The command sees the databases as the program does, but the
 * files that it writes are not noted as the program's. */
static const char **copy_environment(void)
{
    size_t n = 0, kept = 0;
    const char **copy;

    while (environ[n] != NULL) {
        n++;
    }
    copy = (const char **)calloc(n + 1, sizeof *copy);
    for (size_t i = 0; copy != NULL && i < n; i++) {
        if (strncmp(environ[i], LOCAL_FILES_VARIABLE "=", sizeof LOCAL_FILES_VARIABLE) != 0) {
            copy[kept++] = environ[i];
        }
    }
    return copy;
}

bool health_check_start(void)
{
    if (check.text == NULL) {
        return true;
    }
    cond_init_monotonic(&check.changed);
    check.environment = copy_environment();
    check.has_thread = check.environment != NULL && thread_begin(&check.thread, keep_checking, NULL) == 0;
    return check.has_thread;
}

void health_check_stop(void)
{
    if (check.has_thread) {
        check.is_over = true;
        next_epoch();
        thread_join_until(check.thread, NULL, clock_ms() + STOP_MS);
    }
}

/* ---- the flag ---- */

static int configure_url(const char *url)
{
    const struct archive_module *module;
    char origin[URL_ORIGIN_SIZE];
    struct err e;

    if (archive_library_load(NULL, 0, &module) != EXIT_OK) {
        return complain(EXIT_FAILED, "--health needs that library for a URL. Install it, or give a command instead");
    }
    check.http = &module->http;
    return check.http->check_url(url, origin, &e) == DUST_OK ? EXIT_OK : complain(EXIT_USAGE, "--health: %s", e.text);
}

int health_check_configure(const char *text, uint64_t timeout_ms)
{
    check.text = text;
    check.timeout_ms = timeout_ms;
    if (text == NULL) {
        return EXIT_OK;
    }
    if (short_command_is_url(text)) {
        return configure_url(text);
    }
    return short_command_parse("--health", "http://127.0.0.1:8000/health", text, check.argv);
}
