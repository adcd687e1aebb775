/* See deadline.h. */
#include "tools/dust/cli/deadline.h"

#include <pthread.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "tools/dust/cli/output.h"
#include "tools/dust/cli/progress.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/cli/unfinished.h"
#include "tools/dust/common/complain.h"

#define GRACE_MS 500     /* lets the library report its own, more exact reason first */
#define SHORTEST_MS 1500 /* starting a member takes time too, even if nothing has to be waited for */
#define PROGRESS_STEPS 100

static struct {
    pthread_mutex_t mutex;
    pthread_cond_t changed;
    pthread_t thread;
    bool running, cancelled;
    const char *path, *why;
    int timeout_ms;
    bool json;
} timer = {.mutex = PTHREAD_MUTEX_INITIALIZER, .changed = PTHREAD_COND_INITIALIZER};

static void wait_one_period(void)
{
    int64_t ms = (int64_t)timer.timeout_ms + GRACE_MS;
    struct timespec until;

    clock_gettime(CLOCK_MONOTONIC, &until);
    ms = (ms > SHORTEST_MS ? ms : SHORTEST_MS) + until.tv_nsec / 1000000;
    until.tv_sec += ms / 1000;
    until.tv_nsec = ms % 1000 * 1000000;
    while (!timer.cancelled && pthread_cond_clockwait(&timer.changed, &timer.mutex, CLOCK_MONOTONIC, &until) == 0) {
    }
}

/* Is the timer's thread. It ends the process when a whole period passes in which the database's files have not grown,
 * unless it is cancelled. */
static void *expire(void *unused)
{
    int64_t bytes;

    (void)unused;
    pthread_mutex_lock(&timer.mutex);
    do {
        bytes = progress_bytes(timer.path);
        wait_one_period();
    } while (!timer.cancelled && progress_bytes(timer.path) > bytes);
    if (!timer.cancelled) { /* the mutex stays locked, so the main thread cannot go on to a commit */
        if (timer.json) {
            print_json_end();
        }
        unfinished_abandon();
        _exit(complain(EXIT_BUSY,
            "timed out after %d ms: %s. Check that a majority of the voters is running and reachable", timer.timeout_ms,
            timer.why));
    }
    pthread_mutex_unlock(&timer.mutex);
    return NULL;
}

void deadline_begin(const struct request *r, const char *path, const char *why)
{
    if (!r->timeout_given || timer.running) {
        return;
    }
    timer.path = path;
    timer.why = why;
    timer.timeout_ms = r->timeout_ms;
    timer.json = r->json && !r->follow;
    timer.cancelled = false;
    timer.running = pthread_create(&timer.thread, NULL, expire, NULL) == 0;
}

void deadline_end(void)
{
    if (!timer.running) {
        return;
    }
    pthread_mutex_lock(&timer.mutex);
    timer.cancelled = true;
    pthread_cond_signal(&timer.changed);
    pthread_mutex_unlock(&timer.mutex);
    pthread_join(timer.thread, NULL);
    timer.running = false;
}

static int on_progress(void *unused)
{
    (void)unused;
    deadline_end();
    return 0;
}

static bool needs_leader(sqlite3 *db, sqlite3_stmt *stmt)
{
    char *level;
    bool needs;

    if (stmt == NULL || !sqlite3_stmt_readonly(stmt)) {
        return true;
    }
    level = one_text(db, "PRAGMA dust_consistency", NULL);
    needs = level != NULL && (strcmp(level, "current") == 0 || strcmp(level, "linearizable") == 0);
    sqlite3_free(level);
    return needs;
}

void deadline_begin_statement(const struct request *r, sqlite3 *db, sqlite3_stmt *stmt)
{
    char *leader;

    if (!r->timeout_given || !needs_leader(db, stmt)) {
        return;
    }
    leader = one_text(db, "SELECT dust_leader()", NULL);
    if (leader == NULL) {
        /* Either hook stops the timer, so that it cannot end the process during a long query or a commit. */
        sqlite3_commit_hook(db, on_progress, NULL);
        sqlite3_progress_handler(db, PROGRESS_STEPS, on_progress, NULL);
        deadline_begin(r, sqlite3_db_filename(db, "main"),
            "no leader is known, and the statement has changed nothing. A query works with --consistency local, but "
            "its "
            "result may be out of date");
    }
    sqlite3_free(leader);
}
