/* An archiver has a supervisor thread, and for each target a shipper (shipper.c) and a snapshotter (snapshotter.c). At
 * each tick the supervisor asks the member for its head, wakes the others, and reports their state to the member.
 *
 *   running ──finish: the head becomes the goal──▶ finishing ──▶ stopping: requests are cancelled ──▶ gone
 *
 * Invariants
 *   - The supervisor never touches a target, so the lag is reported even while a request hangs.
 *   - No thread holds the mutex during a request to a target or to the member, so one target cannot delay another.
 *
 * Failure cases
 *   - The member does not answer, as during a takeover: the last head stays, and the next tick asks again.
 *   - A target fails during the last upload: it is tried again and again, until the caller gives up. But it is left to
 *     another member if that goes on archiving to it. An archiver that is finishing does not say so of itself, so of
 *     members that stop together or in turn, at least the last one keeps trying.
 *   - A thread is stuck in a file system at the stop: it is left behind, with the memory that it uses. */
#include "tools/dust/archive/upload/archiver.h"

#include <stdlib.h>

#include "tools/dust/archive/upload/checker.h"
#include "tools/dust/archive/upload/destination.h"
#include "tools/dust/archive/upload/shipper.h"
#include "tools/dust/archive/upload/snapshotter.h"
#include "tools/dust/archive/upload/source.h"
#include "vfs/util/clock.h"
#include "vfs/util/thread.h"

#define TICK_MS 50u
#define REPORT_MS 100u
#define KEY_CHECK_MS 1000u
#define SILENT_MS 5000u /* until a member that does not answer is reported */
#define FINISH_WAIT_MS 50u
#define FINISH_STALLED_MS 1500u /* longer than it takes to hear that the other members are finishing too */
#define FINISH_MOVING_MS 5000u  /* an upload that makes progress is left to another member after this */
#define FINISH_ASKING_MS 250u   /* until the supervisor has looked for a successor */
#define FINISH_NO_GOAL_MS 3000u
#define THOROUGH_FAILURES 5u
#define JOIN_MS 2000u

/* ---- the supervisor ---- */

/* Asks the member for its head, records that as a sample and perhaps as the goal, and wakes the other threads. */
static int take_sample(struct archiver *a, struct err *e)
{
    struct sample sample = {.at_ms = clock_ms()};
    struct node_version head;
    bool wants_goal, is_blank;
    int rv;

    /* Read the wish for a goal before the head, so that the goal includes every commit before that wish. */
    pthread_mutex_lock(&a->mutex);
    wants_goal = a->wants_goal && !a->has_goal;
    pthread_mutex_unlock(&a->mutex);
    rv = a->options->api->head(a->db, &head, e);
    is_blank = wants_goal && rv == DUST_OK && source_is_blank(a->db, &head);
    pthread_mutex_lock(&a->mutex);
    if (rv == DUST_OK) {
        sample.index = head.index;
        sample.id = head.id;
        a->head = head;
        a->samples[a->n_samples++ % SAMPLES_MAX] = sample;
    }
    if (wants_goal && rv == DUST_OK) {
        a->goal = a->samples[(a->n_samples - 1) % SAMPLES_MAX];
        a->has_goal = true;
        a->is_goal_blank = is_blank;
    }

    /* The tick is given even if the member does not answer, so that the other threads keep running. */
    a->ticks++;
    pthread_cond_broadcast(&a->ticked);
    pthread_mutex_unlock(&a->mutex);
    return rv;
}

static int report_all(struct archiver *a, bool is_closing, struct err *e)
{
    int rv = DUST_OK;

    for (unsigned i = 0; rv == DUST_OK && i < a->options->n_urls; i++) {
        rv = destination_report(&a->destinations[i], a->db, is_closing, e);
    }
    return rv;
}

/* During the last upload, asks the member whether another member goes on archiving to this target. */
static void look_for_successor(struct destination *d)
{
    const struct archiver *a = d->archiver;
    bool is_closing, has_successor;

    destination_lock(d);
    is_closing = destination_is_closing(d);
    destination_unlock(d);
    has_successor = is_closing && a->options->api->others_archive(a->db, d->url);
    destination_lock(d);
    d->has_successor = has_successor;
    destination_unlock(d);
}

/* Sleeps until the next tick or the stop. A request for a goal ends the sleep at once, unless the member has just
 * failed to answer, which would make the supervisor spin. */
static void await_next_tick(struct archiver *a, bool is_silent)
{
    struct timespec until =
        deadline_in_ms(a->options->interval_ms < TICK_MS ? (uint32_t)a->options->interval_ms : TICK_MS);

    pthread_mutex_lock(&a->mutex);
    while (!atomic_load(&a->stopping) && (a->wants_goal == a->has_goal || is_silent) &&
           pthread_cond_timedwait(&a->ticked, &a->mutex, &until) == 0) {
    }
    pthread_mutex_unlock(&a->mutex);
}

/* Runs the supervisor's thread, which samples the member's head at each tick until the archiver stops. */
static void *supervise(void *arg)
{
    struct archiver *a = arg;
    uint64_t reported_ms = 0, key_checked_ms = 0, answered_ms = clock_ms();
    struct err e;
    int rv;

    for (await_next_tick(a, false); !atomic_load(&a->stopping); await_next_tick(a, rv != DUST_OK)) {
        rv = take_sample(a, &e);
        answered_ms = rv == DUST_OK ? clock_ms() : answered_ms;

        /* A short silence, as during a takeover, is not reported as a failure. */
        for (unsigned i = 0; (rv == DUST_OK || clock_ms() - answered_ms >= SILENT_MS) && i < a->options->n_urls; i++) {
            destination_note_result(&a->destinations[i], JOB_MEMBER, rv, &e);
        }
        if (clock_ms() - key_checked_ms >= KEY_CHECK_MS) {
            key_checked_ms = clock_ms();
            checker_check_key_file(a);
        }
        if (clock_ms() - reported_ms >= REPORT_MS) {
            reported_ms = clock_ms();
            report_all(a, false, NULL);
            for (unsigned i = 0; i < a->options->n_urls; i++) {
                look_for_successor(&a->destinations[i]);
            }
        }
    }
    return NULL;
}

/* ---- starting and stopping ---- */

static int start_threads(struct archiver *a, struct err *e)
{
    static void *(*const jobs[])(void *) = {shipper_run, snapshotter_run};

    a->has_supervisor = pthread_create(&a->supervisor, NULL, supervise, a) == 0;
    for (struct destination *d = a->destinations; d < a->destinations + a->options->n_urls; d++) {
        for (; d->n_threads < 2; d->n_threads++) {
            if (!a->has_supervisor || pthread_create(&d->threads[d->n_threads], NULL, jobs[d->n_threads], d) != 0) {
                return err_set(e, DUST_NOMEM, "cannot start a thread: out of memory or processes");
            }
        }
    }
    return DUST_OK;
}

/* Connects to the member, registers each target with it, and starts the archiver's threads. */
int archiver_start(const struct archiver_options *options, struct archiver **out, struct err *e)
{
    struct archiver *a = calloc(1, sizeof *a);
    uint64_t now = clock_ms();
    int rv;

    if (a == NULL) {
        return out_of_memory(e);
    }
    a->options = options;
    pthread_mutex_init(&a->mutex, NULL);
    cond_init_monotonic(&a->ticked);
    cond_init_monotonic(&a->changed);
    for (unsigned i = 0; i < options->n_urls; i++) {
        a->destinations[i] = (struct destination){.archiver = a,
            .url = options->urls[i],
            .keep_ms = options->keep_ms,
            .shipped_ms = now,
            .restorable_ms = now};
    }

    /* The threads and the reports rely on there being a sample, so the first one is taken here. */
    rv = source_open(options, &a->db, e);
    if (rv == DUST_OK) {
        rv = take_sample(a, e);
    }
    if (rv == DUST_OK) {
        rv = report_all(a, false, e); /* from here on the member keeps its log */
    }
    if (rv == DUST_OK) {
        rv = start_threads(a, e);
    }
    if (rv != DUST_OK) {
        archiver_stop(a);
        return rv;
    }
    *out = a;
    return DUST_OK;
}

bool archiver_is_refused(struct archiver *a)
{
    bool all = true;

    pthread_mutex_lock(&a->mutex);
    for (unsigned i = 0; i < a->options->n_urls; i++) {
        all = all && a->destinations[i].is_refused;
    }
    pthread_mutex_unlock(&a->mutex);
    return all;
}

bool archiver_is_foreign(struct archiver *a)
{
    bool all = true;

    pthread_mutex_lock(&a->mutex);
    for (unsigned i = 0; i < a->options->n_urls; i++) {
        all = all && a->destinations[i].is_foreign && a->destinations[i].progress.attachments == 0;
    }
    pthread_mutex_unlock(&a->mutex);
    return all;
}

static bool is_complete(const struct destination *d)
{
    return destination_has_reached_goal(d) && destination_is_restorable(d);
}

/* Decides whether a thorough finish is done for a target (DUST_OK), has failed (DUST_IO), or goes on (DUST_AGAIN). */
static int thorough_result(const struct destination *d)
{
    if (is_complete(d) && d->is_settled && d->thorough_rounds != 0) {
        return d->failures[JOB_EXPIRY] + d->failures[JOB_RETENTION] != 0 ? DUST_IO : DUST_OK;
    }
    if (d->is_refused || d->failures[JOB_MEMBER] != 0 || (destination_is_damaged(d) && d->thorough_rounds != 0)) {
        return DUST_IO;
    }
    return d->failures[JOB_LOG] + d->failures[JOB_SNAPSHOTS] >= THOROUGH_FAILURES ? DUST_IO : DUST_AGAIN;
}

static bool has_own_archive(const struct archiver *a)
{
    bool any = false;

    for (unsigned i = 0; i < a->options->n_urls; i++) {
        any = any || !a->destinations[i].is_foreign;
    }
    return any;
}

/* Decides whether the last upload to a target counts as complete. A restore needs neither `latest` nor the record of
 * the stop, so a target that stalls is not waited for to take them. */
static bool needs_nothing_more(const struct destination *d, bool has_stalled)
{
    const struct archiver *a = d->archiver;
    bool has_ended_cleanly = d->is_settled && d->has_signed_off;
    bool accepts_nothing = has_stalled || d->is_refused;

    if (is_complete(d) && (has_stalled || has_ended_cleanly)) {
        return true;
    }

    /* The member has no data that the target could lack. */
    if (a->is_goal_blank && accepts_nothing) {
        return true;
    }
    return d->is_foreign && has_own_archive(a); /* these commits never belonged there */
}

/* Decides whether the last upload cannot succeed: the target refuses it and no other member takes over, or the member
 * does not answer. */
static bool is_hopeless(const struct destination *d, uint64_t elapsed_ms)
{
    if (d->is_refused) {
        return !d->has_successor && elapsed_ms >= FINISH_ASKING_MS;
    }
    if (d->failures[JOB_MEMBER] != 0) {
        return true;
    }
    return !d->archiver->has_goal && elapsed_ms >= FINISH_NO_GOAL_MS;
}

/* Decides whether the last upload to a target is done (DUST_OK), is left to another member (DUST_MOVED), has failed
 * (DUST_IO), or goes on (DUST_AGAIN). */
static int last_upload_result(const struct destination *d)
{
    const struct archiver *a = d->archiver;
    uint64_t now = clock_ms();
    uint64_t begun_ms = a->has_goal ? a->goal.at_ms : a->goal_ms;
    uint64_t moved_ms = d->moved_ms > begun_ms ? d->moved_ms : begun_ms;
    uint64_t elapsed_ms = now - begun_ms;
    bool has_stalled = now - moved_ms >= FINISH_STALLED_MS;
    bool takes_too_long = has_stalled || elapsed_ms >= FINISH_MOVING_MS;

    if (needs_nothing_more(d, has_stalled)) {
        return DUST_OK;
    }
    if (d->has_successor && takes_too_long) {
        return DUST_MOVED;
    }
    if (is_hopeless(d, elapsed_ms)) {
        return DUST_IO;
    }
    return DUST_AGAIN;
}

/* Asks the threads to upload all that is committed, and waits briefly for every target's result. */
int archiver_finish(struct archiver *a, bool is_thorough)
{
    struct timespec until = deadline_in_ms(FINISH_WAIT_MS);
    int rv;

    pthread_mutex_lock(&a->mutex);

    /* The caller repeats this call, and only the first one asks for a goal. */
    if (!a->wants_goal) {
        a->wants_goal = true;
        a->goal_ms = clock_ms();
        pthread_cond_broadcast(&a->ticked);
    }
    a->is_thorough = is_thorough;
    do {
        rv = DUST_OK;
        for (unsigned i = 0; i < a->options->n_urls && rv != DUST_AGAIN; i++) {
            int one = is_thorough ? thorough_result(&a->destinations[i]) : last_upload_result(&a->destinations[i]);

            /* The worst result counts: DUST_AGAIN, then DUST_IO, then DUST_MOVED. */
            rv = one == DUST_OK || (one == DUST_MOVED && rv == DUST_IO) ? rv : one;
        }
    } while (rv == DUST_AGAIN && pthread_cond_timedwait(&a->changed, &a->mutex, &until) == 0);
    pthread_mutex_unlock(&a->mutex);
    return rv;
}

/* Returns false if a thread is still running. */
static bool join_threads(struct archiver *a)
{
    uint64_t until_ms = clock_ms() + JOIN_MS;
    bool all = true;

    for (struct destination *d = a->destinations; d < a->destinations + a->options->n_urls; d++) {
        for (unsigned i = 0; i < d->n_threads; i++) {
            all = thread_join_until(d->threads[i], NULL, until_ms) && all;
        }
    }
    return (!a->has_supervisor || thread_join_until(a->supervisor, NULL, until_ms)) && all;
}

/* Ends the threads, tells the member that the targets are closed, and frees the archiver. */
void archiver_stop(struct archiver *a)
{
    pthread_mutex_lock(&a->mutex);
    atomic_store(&a->stopping, true);
    pthread_cond_broadcast(&a->ticked);
    pthread_mutex_unlock(&a->mutex);

    /* A thread that is stuck still uses the archiver, so nothing can be freed. */
    if (!join_threads(a)) {
        return;
    }
    if (a->n_samples != 0) {
        report_all(a, true, NULL);
    }
    for (unsigned i = 0; i < a->options->n_urls; i++) {
        sqlite3_close(a->destinations[i].handed);
    }
    sqlite3_close(a->db);
    pthread_cond_destroy(&a->ticked);
    pthread_cond_destroy(&a->changed);
    pthread_mutex_destroy(&a->mutex);
    free(a);
}
