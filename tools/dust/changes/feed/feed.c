/* The feed is a client of its member, like an archiver. One thread follows the log. Another has the member keep the log that the
 * first still needs, however long that is busy, and tells the readers if the member has no leader.
 *
 *   waiting ──no other process runs the feed──▶ starting ──the databases are copied──▶ following ◀──▶ merging
 *                                                  ▲                                       │
 *                                                  └──the member has another history───────┘
 *
 * Invariants
 *   - Every transaction after the floor is in exactly one event, and the events are in the order of the log.
 *   - What is committed while the feed starts has its events too, or else one event for the gap (beginning.h).
 *   - The member never waits for the feed, and the feed never for a reader.
 *
 * Failure cases
 *   - The process is killed, or the power fails: the store has an earlier commit, and the log leads on from there.
 *   - The member has compacted the log that the feed needs: the feed compares its copies with the databases (merging).
 *   - The store is damaged, or the member was restored or joined again: the feed starts again, and the old cursors are refused.
 *   - The disk is full, or the member does not answer: readers are told, and the feed tries again every second.
 *   - A transaction cannot be decoded: its event has an error, and the feed goes on.
 *   - The member has no leader: readers are told after some seconds, so that they can move to another member. */
#include "tools/dust/changes/feed/feed.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>

#include "tools/dust/archive/upload/source.h"
#include "tools/dust/changes/feed/catch_up.h"
#include "tools/dust/changes/feed/feed_status.h"
#include "tools/dust/changes/feed/state.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/member_file.h"
#include "vfs/util/clock.h"
#include "vfs/util/thread.h"

#define START_WAIT_MS 2000u
#define DRAIN_MS 1000u
#define RETRY_MS 1000u
#define LOOK_MS 200u
#define REPORT_MS 500u
#define NO_LEADER_MS 5000u
#define FAILING_MS 3000u /* a shorter failure is not reported to the member */
#define TRIM_MS 60000u

/* A commit of the store costs as much as many small transactions, and a read of the log interrupts the member. */
#define PACE_US 2000

struct feed {
    struct follower_options options;
    struct feed_state *state;
    struct beginning beginning;
    pthread_t following, reporting;
    _Atomic uint64_t needs_after;
    atomic_bool is_stopping, is_ending; /* the second: stop when there is nothing more to read */

    pthread_mutex_t mutex;
    pthread_cond_t changed;
    bool has_tried, has_ended, is_running, has_no_leader;
    struct err failure; /* of the last attempt; its code is DUST_OK while the feed follows */
};

/* Waits for a signal on `changed`, and returns false if the time is up first. The mutex is held. */
static bool wait_until(struct feed *f, uint64_t until_ms)
{
    const struct timespec until = {(time_t)(until_ms / 1000), (long)(until_ms % 1000) * 1000000};

    return pthread_cond_timedwait(&f->changed, &f->mutex, &until) == 0;
}

/* Sleeps for `ms`, or until the feed is told to end. Returns false if the feed is to end. */
static bool pause_for(struct feed *f, unsigned ms)
{
    uint64_t until = clock_ms() + ms;

    pthread_mutex_lock(&f->mutex);
    while (!f->is_ending && wait_until(f, until)) {
    }
    pthread_mutex_unlock(&f->mutex);
    return !f->is_ending;
}

/* Tells the readers whether the feed is in trouble, and wakes the threads that wait for a change. The mutex is held. */
static void publish(struct feed *f)
{
    if (f->is_running) {
        feed_state_set_trouble(f->state, f->failure.code != DUST_OK ? f->failure.text
                                         : f->has_no_leader ? "this member cannot reach a majority of its cluster"
                                                            : NULL);
    }
    pthread_cond_broadcast(&f->changed);
}

static void say(const struct feed *f, const char *label, const char *what, const char *why)
{
    char line[ERR_TEXT_MAX + 160];

    snprintf(line, sizeof line, "%s%s%s", label, what, why);
    f->options.member.log(line);
}

/* Publishes the outcome of an attempt. `failure` is NULL if the feed follows, and `logged` is the failure that was last
 * logged. */
static void note_outcome(struct feed *f, const struct err *failure, struct err *logged)
{
    bool repeats;

    pthread_mutex_lock(&f->mutex);
    repeats = failure != NULL && f->failure.code != DUST_OK;
    f->failure = failure != NULL ? *failure : (struct err){DUST_OK, ""};
    f->has_tried = true;
    publish(f);
    pthread_mutex_unlock(&f->mutex);

    /* A failure is logged only when it repeats, because a member that changes its host fails for a moment. */
    if (repeats && strcmp(logged->text, failure->text) != 0) {
        *logged = *failure;
        say(f, label_of_failure(failure->code), "the change feed cannot go on for now: ", failure->text);
    } else if (failure == NULL && logged->code != DUST_OK) {
        *logged = (struct err){DUST_OK, ""};
        say(f, "", "the change feed goes on", "");
    }
}

/* ---- following ---- */

/* Reads the log once, commits the events, and wakes the readers. *len gets the number of bytes that were read. */
static int step(struct feed *feed, struct follower *f, size_t *len, struct err *e)
{
    int rv = follower_read(f, UINT64_MAX, len, e);

    if (rv == DUST_NOTFOUND) {
        say(feed, "warning: ",
            "the log that the change feed needs is gone, so one merged event stands for those transactions", "");

        /* This length has the caller read again without a pause. */
        *len = LOG_RECORDS_MAX;
        rv = catch_up(f, &feed->beginning, e);
    } else if (rv == DUST_OK) {
        rv = *len == 0 ? follower_note_head(f, e) : DUST_OK;
        if (rv != DUST_OK || !f->is_writing) {
            return rv;
        }
        rv = follower_commit(f, e);
    }
    feed_state_signal(feed->state);
    return rv;
}

/* Gives the store's free space back. Every TRIM_MS it commits instead, so that old events expire in an idle feed
 * too. */
static int maintain_store(struct follower *f, uint64_t *trimmed_ms, struct err *e)
{
    if (clock_ms() - *trimmed_ms < TRIM_MS) {
        return feed_store_shrink(&f->store, e);
    }
    *trimmed_ms = clock_ms();
    return follower_commit(f, e);
}

/* Sleeps until the member has applied another entry, or for LOOK_MS. */
static void await_entry(struct feed *feed, struct member_file *file, uint64_t *applied)
{
    uint64_t before = *applied, began_ms = clock_ms();

    /* A wait that fails at once must not make the caller spin. */
    if (member_api->wait(file->f, applied, LOOK_MS, NULL) != DUST_OK && *applied == before &&
        clock_ms() - began_ms < LOOK_MS / 2) {
        pause_for(feed, LOOK_MS / 2);
    }
}

/* Follows the log until the feed is stopped, or something fails. */
static int follow(struct feed *feed, struct follower *f, struct member_file *file, struct err *logged, struct err *e)
{
    uint64_t applied = 0, maintained_ms = 0, trimmed_ms = clock_ms();
    int rv = DUST_OK;

    for (bool is_first = true; rv == DUST_OK && !feed->is_stopping; is_first = false) {
        /* Read this before the log, so that the last read sees everything that was committed before the stop. */
        bool is_last = feed->is_ending;
        struct timespec next;
        size_t len = 0;

        clock_gettime(CLOCK_MONOTONIC, &next);
        rv = step(feed, f, &len, e);
        if (rv == DUST_OK && is_first) {
            note_outcome(feed, NULL, logged);
        }
        if (rv == DUST_OK && clock_ms() - maintained_ms >= LOOK_MS) {
            maintained_ms = clock_ms();
            rv = maintain_store(f, &trimmed_ms, e);
        }
        if (rv != DUST_OK || len + ENTRY_PART_MAX + LOG_RECORD_HEADER + SHARED_RECORD_OVERHEAD > LOG_RECORDS_MAX) {
            continue; /* the answer may have had no room for the next entry */
        }
        if (is_last && len == 0) {
            break;
        }

        /* While entries keep coming, pause, so that one commit of the store takes in many. Otherwise wait for the
         * next. */
        if (len != 0) {
            next.tv_nsec += PACE_US * 1000L;
            next = (struct timespec){next.tv_sec + next.tv_nsec / 1000000000, next.tv_nsec % 1000000000};
            clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &next, NULL);
        } else {
            await_entry(feed, file, &applied);
        }
    }
    return rv;
}

/* Opens a follower, and runs it until it fails or the feed ends. Returns true if the store was emptied, so that the
 * feed can start again at once. */
static bool attempt(struct feed *feed, struct err *logged, struct err *e)
{
    struct member_file file = {.f = NULL};
    struct follower *f;
    bool is_emptied = false;
    int rv = follower_open(&feed->options, &f, e);

    if (rv == DUST_OK) {
        beginning_note_store(&feed->beginning, f);
        rv = member_file_open(&file, feed->options.member.path, e);
    }
    if (rv == DUST_OK && !follower_has_started(f)) {
        /* Have the member keep its log until the copy knows from which index it needs it. */
        atomic_store(&feed->needs_after, 0);
        rv = catch_up(f, &feed->beginning, e);
        feed_state_signal(feed->state);
    }
    if (rv == DUST_OK) {
        rv = follow(feed, f, &file, logged, e);
    }

    /* Another history or a damaged store will not pass, so the feed can only start again from nothing. */
    if (f != NULL && f->store.db != NULL && (rv == DUST_STALE || (rv == DUST_CORRUPT && f->store.has_failed))) {
        say(feed,
            "warning: ", "the change feed starts again, and its consumers cannot go on from their cursors: ", e->text);
        is_emptied = feed_store_empty(&f->store, e) == DUST_OK;
    }
    member_file_close(&file);
    follower_close(f);
    return is_emptied;
}

/* Tries to become the member's one running feed. */
static bool claim(struct feed *f)
{
    bool is_running;

    /* This comes first, because a reader takes it as soon as the feed runs. */
    if (!feed_state_is_running(f->state)) {
        feed_state_set_run_start(f->state, f->beginning.asked.index);
    }
    is_running = feed_state_claim(f->state);
    pthread_mutex_lock(&f->mutex);
    f->is_running = is_running;

    /* If another process runs the feed, feed_start has nothing to wait for. */
    f->has_tried = f->has_tried || !is_running;
    publish(f);
    pthread_mutex_unlock(&f->mutex);
    return is_running;
}

/* The following thread: waits until no other process runs the feed, and then makes one attempt after another. */
static void *run_following(void *user)
{
    struct feed *f = user;
    struct err logged = {DUST_OK, ""}, e;
    bool was_emptied = false;

    prctl(PR_SET_NAME, "dust-changes");
    while (!claim(f) && pause_for(f, LOOK_MS)) {
    }
    while (!f->is_ending) {
        /* Start again at once after the store was emptied, but not twice in a row, which could spin. */
        bool is_emptied = attempt(f, &logged, &e), retries_at_once = is_emptied && !was_emptied;

        was_emptied = is_emptied;
        if (!f->is_ending && !retries_at_once) {
            note_outcome(f, &e, &logged);
            pause_for(f, RETRY_MS);
        }
    }
    pthread_mutex_lock(&f->mutex);
    f->has_ended = true;
    publish(f);
    pthread_mutex_unlock(&f->mutex);
    return NULL;
}

/* ---- reporting ---- */

/* Tells the member which part of the log the feed still needs. A report that says it is closed keeps the log like any
 * other, but is not listed as an archive. */
static void report(struct feed *f, sqlite3 **db)
{
    const struct archiver_options *o = &f->options.member;
    const struct archiver_report r = {
        .url = "change feed", .state = ARCHIVER_CLOSED, .needs_after = f->needs_after, .is_moving = true};

    if ((*db != NULL || source_open(o, db, NULL) == DUST_OK) && o->api->report(*db, &r, NULL) != DUST_OK) {
        sqlite3_close(*db);
        *db = NULL;
    }
}

/* Of the reporting thread. */
struct checkup {
    struct feed_status status;
    uint64_t sound_ms; /* when the feed last had no failure */
    uint64_t index;    /* of the feed, */
    uint64_t moved_ms; /* and when that last changed or was the member's */
};

/* Publishes whether the feed works, and for how long it has been behind without moving. */
static void report_health(struct feed *f, struct checkup *c, sqlite3 *db, const struct err *failure)
{
    struct feed_report r = {.kind = START_FEED, .state = "working"};
    uint64_t now = clock_ms(), index = f->needs_after;
    struct node_version head;
    struct err e;

    /* The lag starts again whenever the feed has moved, or is not known to be behind. */
    if (index != c->index || db == NULL || f->options.member.api->head(db, &head, &e) != DUST_OK ||
        head.index <= index) {
        c->index = index;
        c->moved_ms = now;
    }
    c->sound_ms = failure->code == DUST_OK ? now : c->sound_ms;
    r.lag_s = (uint32_t)((now - c->moved_ms) / 1000);
    if (now - c->sound_ms >= FAILING_MS) {
        r.state = "failing";
        r.problem = failure->text;
    }
    feed_status_publish(&c->status, f->options.member.path, r);
}

/* The reporting thread: every REPORT_MS it tells the readers whether there is a leader, and the member how the feed
 * is. */
static void *run_reporting(void *user)
{
    struct feed *f = user;
    uint64_t leader_ms = clock_ms();
    struct checkup checkup = {.sound_ms = leader_ms, .moved_ms = leader_ms};
    sqlite3 *db = NULL;

    prctl(PR_SET_NAME, "dust-changes");
    do {
        bool is_running;
        struct err failure;

        leader_ms = source_has_leader(&f->options.member) ? clock_ms() : leader_ms;
        pthread_mutex_lock(&f->mutex);
        is_running = f->is_running;
        failure = f->failure;
        f->has_no_leader = clock_ms() - leader_ms >= NO_LEADER_MS;
        publish(f);
        pthread_mutex_unlock(&f->mutex);

        /* On a full disk the feed no longer asks for the log to be kept, so that the member can free that space. */
        if (is_running && failure.code != DUST_FULL) {
            report(f, &db);
        }
        if (is_running) {
            report_health(f, &checkup, db, &failure);
        }
    } while (pause_for(f, REPORT_MS));
    feed_status_withdraw(&checkup.status);
    sqlite3_close(db);
    return NULL;
}

/* ---- starting and stopping ---- */

static void free_feed(struct feed *f)
{
    feed_state_close(f->state);
    pthread_cond_destroy(&f->changed);
    pthread_mutex_destroy(&f->mutex);
    pthread_mutex_destroy(&f->beginning.mutex);
    free(f);
}

/* Gives the following thread DRAIN_MS to take in the rest of the log, then interrupts it, and joins it. */
static void end_following(struct feed *f)
{
    uint64_t until = clock_ms() + DRAIN_MS;

    pthread_mutex_lock(&f->mutex);
    f->is_ending = true;
    pthread_cond_broadcast(&f->changed);
    while (!f->has_ended && wait_until(f, until)) {
    }
    pthread_mutex_unlock(&f->mutex);
    f->is_stopping = true;
    pthread_join(f->following, NULL);
}

/* Starts both threads, and waits briefly for the outcome of the first attempt. */
static int start_threads(struct feed *f, struct err *e)
{
    uint64_t until = clock_ms() + START_WAIT_MS;
    int errnum = thread_begin(&f->following, run_following, f);

    if (errnum == 0 && (errnum = thread_begin(&f->reporting, run_reporting, f)) != 0) {
        end_following(f);
    }
    pthread_mutex_lock(&f->mutex);
    while (errnum == 0 && !f->has_tried && wait_until(f, until)) {
    }
    pthread_mutex_unlock(&f->mutex);
    return errnum == 0 ? DUST_OK : err_sys(e, errnum, "cannot start a thread");
}

/* Creates the state that the feed shares with its readers, and starts its two threads. */
int feed_start(const struct feed_options *options, struct feed **out, struct feed_cursor *start, struct err *e)
{
    struct feed *f = calloc(1, sizeof *f);
    pthread_condattr_t monotonic;
    int rv;

    if (f == NULL) {
        return out_of_memory(e);
    }
    f->options = (struct follower_options){{.api = options->api, .path = options->path, .log = options->log},
        options->keep_bytes, &f->is_stopping, &f->needs_after};
    pthread_mutex_init(&f->mutex, NULL);
    pthread_mutex_init(&f->beginning.mutex, NULL);
    pthread_condattr_init(&monotonic);
    pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC);
    pthread_cond_init(&f->changed, &monotonic);
    pthread_condattr_destroy(&monotonic);
    rv = feed_state_create(options->path, &f->state, e);
    f->beginning.state = f->state;
    if (rv == DUST_OK && !options->is_late) {
        beginning_note(&f->beginning, &f->options.member);
    }
    if (rv == DUST_OK) {
        rv = start_threads(f, e);
    }
    if (rv != DUST_OK) {
        free_feed(f);
        return rv;
    }
    *start = beginning_fix(&f->beginning);
    *out = f;
    return DUST_OK;
}

void feed_stop(struct feed *f)
{
    end_following(f);
    pthread_join(f->reporting, NULL);
    free_feed(f);
}
