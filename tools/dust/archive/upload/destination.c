#include "tools/dust/archive/upload/destination.h"

#include <sodium.h>
#include <stdarg.h>
#include <stdio.h>

#include "vfs/util/clock.h"
#include "vfs/util/wall_clock.h"

#define MOVING_MS 5000u
#define FIRST_RETRY_MS 100u
#define RETRY_SOON_MS 1000u /* the longest pause early in an outage; later it is a part of the outage so far */
#define RETRY_MAX_MS 30000u
#define RETRY_CLOSING_MS 250u
#define LOG_AGAIN_MS 60000u

/* Does the archived log have everything that the member had at this sample? */
static bool destination_covers(const struct destination *d, const struct sample *sample)
{
    const struct point *end = &d->progress.tail.to;

    return d->progress.has_tail && !d->is_refused &&
           (sample->index < end->head_index ||
               (end->at.is_shared ? sample->index == end->head_index : vid_equal(&sample->id, &end->at.head)));
}

bool destination_is_damaged(const struct destination *d)
{
    return d->problems[PROBLEM_DAMAGE][0] != '\0';
}

bool destination_is_restorable(const struct destination *d)
{
    return d->progress.has_tail && d->has_snapshot && d->snapshot.index >= d->progress.tail.chain_start &&
           !destination_is_damaged(d);
}

bool destination_has_reached_goal(const struct destination *d)
{
    return d->archiver->has_goal && destination_covers(d, &d->archiver->goal);
}

bool destination_is_closing(const struct destination *d)
{
    return d->archiver->wants_goal && !d->archiver->is_thorough;
}

/* Updates the times up to which the member's commits are uploaded and can be restored. The lag comes from them. */
void destination_measure(struct destination *d)
{
    const struct archiver *a = d->archiver;

    /* Find the newest sample that the archive covers. */
    for (uint64_t age = 0; age < a->n_samples && age < SAMPLES_MAX; age++) {
        const struct sample *sample = &a->samples[(a->n_samples - 1 - age) % SAMPLES_MAX];

        if (destination_covers(d, sample)) {
            d->shipped_ms = sample->at_ms > d->shipped_ms ? sample->at_ms : d->shipped_ms;
            break;
        }
    }
    if (destination_is_restorable(d)) {
        d->restorable_ms = d->shipped_ms;
    }
}

void destination_lock(struct destination *d)
{
    pthread_mutex_lock(&d->archiver->mutex);
}

void destination_unlock(struct destination *d)
{
    pthread_cond_broadcast(&d->archiver->changed);
    pthread_mutex_unlock(&d->archiver->mutex);
}

bool destination_await_tick(struct destination *d, uint64_t *last_tick)
{
    struct archiver *a = d->archiver;

    pthread_mutex_lock(&a->mutex);
    while (a->ticks == *last_tick && !atomic_load(&a->stopping)) {
        pthread_cond_wait(&a->ticked, &a->mutex);
    }
    *last_tick = a->ticks;
    pthread_mutex_unlock(&a->mutex);
    return !atomic_load(&a->stopping);
}

/* Returns the state that is reported to the member. A failure of the retention or of the expiry does not count. */
static enum archiver_state state_of(const struct destination *d)
{
    if (d->is_refused) {
        return ARCHIVER_REFUSED;
    }
    for (enum job job = 0; job < JOB_RETENTION; job++) {
        if (d->failures[job] != 0) {
            return ARCHIVER_FAILING;
        }
    }
    if (!destination_is_restorable(d)) {
        return destination_is_damaged(d) ? ARCHIVER_FAILING : ARCHIVER_STARTING;
    }
    return d->progress.is_uploader ? ARCHIVER_UPLOADING : ARCHIVER_STANDBY;
}

/* Gathers a target's state, lag and errors under the mutex, and then sends them to the member. */
int destination_report(struct destination *d, sqlite3 *db, bool is_closing, struct err *e)
{
    struct archiver *a = d->archiver;
    struct archiver_report r;
    uint64_t sampled_ms, now = clock_ms();

    pthread_mutex_lock(&a->mutex);
    destination_measure(d);
    sampled_ms = a->samples[(a->n_samples - 1) % SAMPLES_MAX].at_ms;

    /* `needs_after` tells the member which part of its log to keep. Until a place in the log is chosen, that is all of
     * it. */
    r = (struct archiver_report){.state = is_closing || destination_is_closing(d) ? ARCHIVER_CLOSED : state_of(d),
        .needs_after = d->progress.has_tail && !d->is_looking ? d->progress.tail.to.at.index : 0,
        .is_moving = d->shipped_ms + MOVING_MS > now || d->log_moved_ms + MOVING_MS > now,
        .archived_index = d->progress.has_tail ? d->progress.tail.to.head_index : 0,
        .lag_ms = sampled_ms - d->restorable_ms,
        .snapshot_us = d->has_snapshot ? d->snapshot.time_us : 0,
        .errors = d->errors,
        .error_us = d->error_us,
        .checked_us = d->checked_us};
    memcpy(r.error, d->error, sizeof r.error);
    for (enum problem which = 0; which < PROBLEMS && r.problem[0] == '\0'; which++) {
        memcpy(r.problem, d->problems[which], sizeof r.problem);
    }
    pthread_mutex_unlock(&a->mutex);
    snprintf(r.url, sizeof r.url, "%s", d->url);
    return a->options->api->report(db, &r, e);
}

void destination_log(struct destination *d, const char *fmt, ...)
{
    char line[ARCHIVER_URL_MAX + 2 * ERR_TEXT_MAX];
    size_t n = (size_t)snprintf(line, sizeof line, "archive %s: ", d->url);
    va_list ap;

    va_start(ap, fmt);
    vsnprintf(line + n, sizeof line - n, fmt, ap);
    va_end(ap);
    d->archiver->options->log(line);
}

/* Sets or clears one reason why a restore would fail, and logs it if it has changed. */
void destination_note_problem(struct destination *d, enum problem which, const char *text)
{
    bool has_changed, has_any = false;

    destination_lock(d);
    has_changed = strcmp(d->problems[which], text) != 0;
    snprintf(d->problems[which], sizeof d->problems[which], "%s", text);

    /* Only damage to the archive counts as an error. The other problems are about this machine's files. */
    if (has_changed && which == PROBLEM_DAMAGE && text[0] != '\0') {
        d->errors++;
        d->error_us = wall_clock_us();
        memcpy(d->error, d->problems[which], sizeof d->error);
    }
    for (enum problem other = 0; other < PROBLEMS; other++) {
        has_any = has_any || d->problems[other][0] != '\0';
    }
    destination_unlock(d);
    if (has_changed && text[0] != '\0') {
        destination_log(d, "warning: a restore would fail: %s", text);
    } else if (has_changed && !has_any) {
        destination_log(d, "a restore would work again");
    }
}

/* Returns the pause before the next attempt. It doubles with each failure, but is limited by how long the outage has
 * lasted. A failure that will not pass by itself, such as a full target, is tried again more slowly. */
static uint64_t pause_ms(unsigned failures, uint64_t outage_ms, int rv)
{
    uint64_t part_ms = outage_ms / (rv == DUST_AGAIN || rv == DUST_BUSY ? 10 : 2);
    uint64_t doubled = (uint64_t)FIRST_RETRY_MS << (failures < 16 ? failures - 1 : 15);
    uint64_t longest = part_ms > RETRY_SOON_MS ? part_ms : RETRY_SOON_MS;
    uint64_t ms = doubled < longest ? doubled : longest;

    ms = rv == DUST_REFUSED || ms > RETRY_MAX_MS ? RETRY_MAX_MS : ms;
    return ms - randombytes_uniform((uint32_t)(ms / 4 + 1)); /* so that the members do not all come back at once */
}

/* Clears a job's failures, and logs the recovery if nothing else is failing. */
static void note_success(struct destination *d, enum job job)
{
    bool has_recovered;

    destination_lock(d);
    has_recovered = d->failures[job] != 0 && job < JOB_RETENTION;
    d->failures[job] = 0;
    d->is_refused = d->is_refused && job != JOB_LOG;
    has_recovered = has_recovered && state_of(d) != ARCHIVER_FAILING;
    destination_unlock(d);
    if (has_recovered) {
        destination_log(d, "working again");
    }
}

/* Decides whether a failure means that the member is not ready. No target returns these codes. */
static bool waits_for_member(int rv)
{
    return rv == DUST_BUSY || rv == DUST_NOLEADER;
}

/* Decides whether a failure is worth a line in the log. An outage of the target is logged once, whichever jobs it
 * fails, and again only if its cause changes. */
static bool is_new_failure(const struct destination *d, enum job job, int rv, uint64_t now)
{
    bool is_target_failing = d->failures[JOB_LOG] + d->failures[JOB_SNAPSHOTS] != 0;

    if (job != JOB_LOG && job != JOB_SNAPSHOTS) {
        return d->failures[job] == 0 && (job < JOB_RETENTION || !is_target_failing);
    }
    return !is_target_failing || (rv == DUST_REFUSED && !d->is_refused) ||
           (waits_for_member(d->logged_code) && !waits_for_member(rv)) ||
           (job == JOB_LOG && rv != d->logged_code && now - d->logged_ms >= LOG_AGAIN_MS);
}

bool destination_may_retry(struct destination *d, enum job job, uint64_t retry_ms)
{
    uint64_t now = clock_ms();
    bool yes;

    pthread_mutex_lock(&d->archiver->mutex);
    yes =
        now >= retry_ms || (destination_is_closing(d) && !d->is_refused && now - d->failed_ms[job] >= RETRY_CLOSING_MS);
    pthread_mutex_unlock(&d->archiver->mutex);
    return yes;
}

/* Records how a job's attempt has ended, and chooses when to try again after a failure. */
uint64_t destination_note_result(struct destination *d, enum job job, int rv, const struct err *e)
{
    uint64_t now = clock_ms(), next;
    bool is_news;

    if (rv == DUST_OK) {
        note_success(d, job);
    }

    /* A stop cancels the requests, which is no failure. */
    if (rv == DUST_OK || atomic_load(&d->archiver->stopping)) {
        return 0;
    }
    destination_lock(d);
    is_news = is_new_failure(d, job, rv, now);
    d->failing_ms[job] = d->failures[job]++ == 0 ? now : d->failing_ms[job];
    d->failed_ms[job] = now;
    d->logged_ms = is_news ? now : d->logged_ms;
    d->logged_code = is_news ? rv : d->logged_code;
    d->is_refused = job == JOB_LOG ? rv == DUST_REFUSED : d->is_refused;
    d->errors++;
    d->error_us = wall_clock_us();
    memcpy(d->error, e->text, sizeof d->error);
    next = now + pause_ms(d->failures[job], now - d->failing_ms[job], rv);
    destination_unlock(d);
    if (is_news) {
        destination_log(d, "%s: %s", job < JOB_RETENTION && !waits_for_member(rv) ? "error" : "warning", e->text);
    }
    return next;
}
