#include "tools/dust/run/files/reporting.h"

#include <stdio.h>
#include <string.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/run/files/set_aside.h"
#include "vfs/util/clock.h"
#include "vfs/util/tree.h"

#define QUIET_MS 3000U /* a problem that may pass by itself is not told sooner */
#define REPORT_MS 500U
#define COSTS_HALVE_MS 60000U
#define COSTLY_TIMES 30U
#define SET_ASIDE_DEPTH 32U

static void copy_path(char out[SYNC_STATUS_PATH_SIZE], const char *path)
{
    snprintf(out, SYNC_STATUS_PATH_SIZE, "%.*s", SYNC_STATUS_PATH_SIZE - 1, path);
}

static enum tree_step find_file(void *out, const char *path, enum tree_kind kind)
{
    if (kind == TREE_FILE || kind == TREE_LINK) {
        copy_path(out, path);
        return TREE_STOP;
    }
    return TREE_ENTER;
}

/* Writes this member's problem, and a file that it has set aside, into the store. A failure of that is dropped, because
 * it is not a failure of the files. */
static void tell_members(struct sync *s, const struct sync_status *now)
{
    struct err before = s->error;

    if (s->store.db == NULL || before.code == DUST_AGAIN) {
        return;
    }
    s->error.code = DUST_OK;
    if (sql_run(&s->store, "SELECT (problem, set_aside) != (?, ?) FROM member WHERE id = ?", "tti", now->problem,
            now->set_aside, s->member)) {
        sql_run(&s->store, "UPDATE member SET problem = ?, set_aside = ? WHERE id = ?", "tti", now->problem,
            now->set_aside, s->member);
    }
    s->error = before;
}

static void write_status(struct sync *s, struct reporting *r)
{
    snprintf(r->status.lock, sizeof r->status.lock, "%s", s->settings->lock);
    snprintf(r->status.directories, sizeof r->status.directories, "%s", s->settings->paths);
    r->status.n_files = (uint64_t)s->stored.n_files;
    r->status.bytes = (uint64_t)s->stored.bytes;
    sync_status_write(&r->file, s->settings->first, &r->status);
}

static void log_if_new(struct reporting *r, const char *problem)
{
    if (problem[0] == '\0' || strcmp(problem, r->logged) == 0) {
        return;
    }
    if (r->status.is_holder) {
        log_warning("cannot store the program's files: %s", problem);
    } else {
        log_warning("this member leaves the lock to others because of its files: %s", problem);
    }
    snprintf(r->logged, sizeof r->logged, "%s", problem);
}

/* The status names one file that was set aside, and keeps that name while the file exists. */
static void find_set_aside(struct sync *s, struct sync_status *status)
{
    char path[FULL_PATH_SIZE];
    struct stat st;

    if (lstat(status->set_aside, &st) != 0) {
        status->set_aside[0] = '\0';
    }
    for (unsigned i = 0; i < s->n_directories && status->set_aside[0] == '\0'; i++) {
        const char *root = set_aside_path(s, &s->directories[i], path);

        tree_walk(root, SET_ASIDE_DEPTH, find_file, status->set_aside);
    }
}

/* Publishes the current problem, or that there is none, to the log, the start record and the other members. `may_pass`
 * says that it may end by itself. */
static void report(struct sync *s, struct reporting *r, enum sync_wait wait, const char *problem, bool may_pass)
{
    uint64_t now_ms = clock_ms();
    bool holder_will_retry = r->status.is_holder && may_pass;
    bool is_too_early, is_due;

    /* `problem_ms` stands still while there is a problem, so it tells how long that has lasted. */
    if (wait == SYNC_WAIT_NONE || r->problem_ms == 0) {
        r->problem_ms = now_ms;
    }
    is_too_early = may_pass && now_ms - r->problem_ms < QUIET_MS;
    if (wait == SYNC_WAIT_NONE || is_too_early) {
        problem = "";
    }

    /* The same wait is news when it begins again. A failure is not, because that may come and go all the time. */
    if (wait == SYNC_WAIT_NONE && r->status.wait != SYNC_WAIT_NONE && r->status.wait != SYNC_WAIT_FAILURE) {
        r->logged[0] = '\0';
    }
    log_if_new(r, problem);
    r->status.wait = wait;
    snprintf(r->status.problem, sizeof r->status.problem, "%s", problem);
    is_due = now_ms - r->written_ms >= REPORT_MS || problem[0] != '\0';
    if (!is_due) {
        return;
    }
    r->written_ms = now_ms;
    find_set_aside(s, &r->status);

    /* If the cluster does not answer, a write to the store would only delay the holder's next cut. */
    if (!holder_will_retry) {
        tell_members(s, &r->status);
    }
    write_status(s, r);
}

void reporting_begin_following(struct sync *s, struct reporting *r)
{
    if (r->status.behind_since_ms == 0 && s->local.seq != s->stored.seq) {
        r->status.behind_since_ms = clock_ms();
        write_status(s, r);
    }
}

void reporting_follower(struct sync *s, struct reporting *r, enum sync_wait wait, const char *reason)
{
    if (s->error.code == DUST_CLOSED) {
        return;
    }
    r->status.is_holder = false;
    r->status.costliest[0] = '\0';
    if (wait == SYNC_WAIT_FAILURE) {
        report(s, r, wait, s->error.text, s->error.code == DUST_AGAIN);
    } else {
        r->status.behind_since_ms = 0;
        report(s, r, wait, reason, true);
    }
    write_status(s, r);
}

/* Names in the status the file that costs most to store again and again, if there is one. */
static void find_costliest(struct sync *s, struct reporting *r, struct costly_file all[COSTLY_FILES_MAX])
{
    unsigned halves = clock_ms() - r->costs_ms >= COSTS_HALVE_MS;
    char path[FULL_PATH_SIZE];
    uint64_t highest = 0;

    r->status.costliest[0] = '\0';
    for (struct costly_file *f = all; f < all + COSTLY_FILES_MAX; f++) {
        if (f->times >= COSTLY_TIMES && f->cost > highest) {
            highest = f->cost;
            copy_path(r->status.costliest, paths_full(s, f->key, path));
        }

        /* The counts are halved at intervals, so that a file which has stopped changing drops out. */
        f->times >>= halves;
        f->cost >>= halves;
    }
    if (halves) {
        r->costs_ms = clock_ms();
    }
}

void reporting_holder(struct sync *s, struct reporting *r, struct holder *h)
{
    bool has_failed = h->failure.code != DUST_OK && h->failure.code != DUST_CLOSED;

    r->status.is_holder = true;
    r->status.behind_since_ms = h->pending_ms;
    for (const struct large_file *f = h->cut.capture.large.first; f != NULL; f = f->next) {
        if (f->kind == LARGE_UNSTORED) {
            r->status.behind_since_ms = f->since_ms; /* the last is the oldest */
        }
    }
    find_costliest(s, r, h->cut.capture.costly);
    report(s, r, has_failed ? SYNC_WAIT_FAILURE : SYNC_WAIT_NONE, h->failure.text,
        h->failure.code == DUST_AGAIN && !h->is_broken);
}

void reporting_end(struct reporting *r)
{
    start_file_remove(&r->file);
}
