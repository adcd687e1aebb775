#include "tools/dust/run/files/holder.h"

#include <assert.h>
#include <errno.h>
#include <poll.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/common/former_content.h"
#include "tools/dust/doctor/findings/protection.h"
#include "tools/dust/run/files/crash_remains.h"
#include "tools/dust/run/files/database_status.h"
#include "tools/dust/run/files/deferral.h"
#include "tools/dust/run/files/deletions.h"
#include "tools/dust/run/files/follow.h"
#include "tools/dust/run/files/former_files.h"
#include "tools/dust/run/files/kept_edits.h"
#include "tools/dust/run/files/manifest.h"
#include "tools/dust/run/files/packs.h"
#include "tools/dust/run/files/skipped.h"
#include "tools/dust/run/files/store.h"
#include "vfs/util/clock.h"
#include "vfs/util/tree.h"

#define GATHER_MS 100U /* a change that no commit waits for */
#define REST_SHARE 8U  /* of the rest, for one that comes alone */
#define RETRY_MS 200U
#define CHECK_MS 1000U
#define DRAIN_MS 5 /* between two reads of the queue, so that a writer's events are merged */
#define IDLE_MS 250
#define REST_MAX_MS 30000U
#define LONG_WAIT_MS 5000U
#define LOG_AGAIN_MS 30000U
#define MEGABYTE 1000000
#define BURST_GAP_US 500U
#define BURST_STEPS 2U
#define KEEP_ALIVE_US 2000U
#define FORMER_STEP_MS 2U
#define FORMER_LAST_STEP_MS 200U

/* ---- settling ---- */

/* Writes this holder's token into the store. That fenced commit proves that the store is up to date here, so the
 * agreement is checked once more after it. */
static bool take_store(struct sync *s, struct agreement *a, uint64_t token)
{
    sync_store_set_token(s, token);
    sql_begin_write(&s->store);
    crash_remains_note_handover(s);
    sql_run(&s->store, "UPDATE state SET token = ?", "i", (int64_t)token);
    if (sql_end(&s->store) && sync_store_read_state(s) && agreement_judge(s, a) != SYNC_WAIT_NONE) {
        err_set(sync_error(s), DUST_AGAIN, "%s", a->reason);
    }
    return paths_are_in_place(s);
}

static enum tree_step stop_at_first(void *unused, const char *path, enum tree_kind kind)
{
    (void)unused;
    (void)path;
    (void)kind;
    return TREE_STOP;
}

/* Has the first cut store a directory as the operator has left it. */
static void collect_directory(struct sync *s, struct holder *h, struct sync_directory *d)
{
    struct follow f = {
        .out.keeps_local = true, .keeps_deletions = true, .watch = watcher_add, .ctx = &h->cut.capture.watcher};

    follow_assume_stored(s, d);
    follow_scan(s, d, &f);
    manifest_add_directory(s, d);
    watcher_mark(s, f.ctx, d->key, CHANGE_BELOW);
}

/* A directory of --files that is new and empty may be a disk that is not mounted, and never wins. */
static bool is_collected(const struct sync *s, const struct sync_directory *d)
{
    if (!s->is_collecting || !d->is_given || !d->is_seeded) {
        return false;
    }
    return d->is_known || tree_walk(d->path, 1, stop_at_first, NULL);
}

/* Brings one directory to the state in which the program is to find it, and begins to watch it. `offers` says that this
 * member has files to seed, and `compares_all` that the manifest may be behind in any way. */
static void settle_directory(struct sync *s, struct holder *h, struct sync_directory *d, bool offers, bool compares_all)
{
    bool was_last = s->stored.holder == s->member && s->local.seq == s->stored.seq;
    bool has_ended_here = was_last && s->local.is_complete;
    bool keeps_edits = kept_edits_apply(s);
    /* Local changes outrank the store if the directory is being seeded, in the cases of kept_edits.h, and if this
     * member was the last holder and ended in order. In the last case, deletions.h judges what is missing. */
    struct follow f = {.out.keeps_local = !d->is_seeded || keeps_edits || has_ended_here,
        .keeps_unstored = s->stored.holder == s->member,
        .keeps_deletions = d->is_seeded ? keeps_edits && d->is_known : offers && d->is_offered,
        .watch = d->is_given ? watcher_add : NULL,
        .ctx = &h->cut.capture.watcher};

    if (!d->is_seeded && d->is_offered) {
        log_notice("storing the files in %s before the program starts", d->path);
    }

    /* Every file was replaced, perhaps by an installer's defaults. Keep a copy of the stored ones before they are
     * overwritten. */
    if (d->is_doubtful && f.out.keeps_local) {
        follow_save_stored(s, d, &f);
    }
    if (compares_all || !d->is_seeded || !d->is_known) {
        follow_all(s, d, &f);
    } else {
        follow_changes(s, d, &f);
    }
    if (has_ended_here && d->is_seeded && d->is_known && !f.keeps_deletions) {
        f.keeps_deletions = deletions_settle(s, d, &f);
    }
    follow_scan(s, d, &f);
    manifest_add_directory(s, d);

    /* What was kept has no events, so the first cut has to list the directory. */
    if (d->is_given && (f.has_differences || keeps_edits || !agreement_is_in_force(s))) {
        watcher_mark(s, f.ctx, d->key, CHANGE_BELOW);
    }
}

/* What could not be removed is the program's from now on. */
static void forget_left(struct sync *s, const char *key, void *unused)
{
    (void)unused;
    skipped_forget(s, key);
}

/* Settles every directory, and then closes those that --files no longer names. */
static void settle_directories(struct sync *s, struct holder *h, bool offers, bool compares_all)
{
    sql_begin_read(&s->store);
    for (struct sync_directory *d = s->directories; d < s->directories + s->n_directories; d++) {
        if (is_collected(s, d)) {
            collect_directory(s, h, d);
        } else if (d->is_given || d->is_seeded) {
            settle_directory(s, h, d, offers, compares_all);
            skipped_visit(s, d->key, SKIP_LEFT, forget_left, NULL);
        }
    }
    sql_end(&s->store);

    /* The directories that are given come first in the array, so the others can be taken from its end. */
    while (sync_ok(s) && s->n_directories > 0 && !s->directories[s->n_directories - 1].is_given) {
        const struct sync_directory *d = &s->directories[--s->n_directories];

        if (d->is_seeded) {
            log_warning("the files in %s are no longer replicated, because --files does not name it", d->path);
        }
        close(d->fd);
    }
}

/* Has the next cut delete the stored entries that are excluded now. Their records are gone, so it would not notice them
 * by itself. */
static void drop_excluded(struct sync *s)
{
    sqlite3_stmt *row = sql_query(&s->store, "SELECT path FROM entry WHERE mode != 0" NOT_RECURRING, "");

    for (; row != NULL; row = sql_next(&s->store, row)) {
        const char *key = sql_text(row, 0);

        if (paths_directory_of(s, key) != NULL && paths_is_excluded(s, key)) {
            sql_run(&s->manifest, "REPLACE INTO record(path, is_dirty, is_gone) VALUES(?, 1, 1)", "k", key);
        }
    }
}

/* Removes outdated rows from the table of skipped paths. This member's rows go, because it checks its paths again. An
 * earlier holder's row stays only for an unreadable path, because the store may lack that file. */
static void withdraw_skipped(struct sync *s)
{
    sqlite3_stmt *row;

    sql_run(&s->store, "DELETE FROM skipped WHERE member = ? OR (token != 0 AND kind != ?)", "ii", s->member,
        (int64_t)SKIP_UNREADABLE);
    for (row = sql_query(&s->store, "SELECT path FROM skipped", ""); row != NULL; row = sql_next(&s->store, row)) {
        if (paths_directory_of(s, sql_text(row, 0)) == NULL || paths_is_excluded(s, sql_text(row, 0))) {
            sql_run(&s->store, "DELETE FROM skipped WHERE path = ?", "k", sql_text(row, 0));
        }
    }
    s->skipped_may_differ = true;
}

/* Publishes this holder's first version, which also puts its settings in force. */
static void store_first_version(struct sync *s, struct holder *h, bool has_new_files)
{
    if (strcmp(s->stored.exclusions, s->settings->exclusions) != 0) {
        memcpy(s->stored.exclusions, s->settings->exclusions, sizeof s->stored.exclusions);
        drop_excluded(s);
    }
    byte_progress_begin(&s->reading, "storing the files", has_new_files ? s->offered_bytes : 0);

    /* A directory that is seeded is stored whole, with its large files, before the program starts. deferral.h has the exception. */
    h->cut.capture.defers = has_new_files && deferral_is_allowed(s);
    cut_read(s, &h->cut, has_new_files, UINT64_MAX);
    h->cut.capture.defers = false;
    byte_progress_end(&s->reading);

    /* The settings and the entries go into one transaction, so that no directory counts as seeded without its files. */
    sql_begin_write(&s->store);
    sync_store_read_state(s);
    agreement_enact(s);
    withdraw_skipped(s);

    /* An imported file leaves no tombstone if it was never stored. But the cluster has had files (agreement.h). */
    if (large_files_have_deferred(&h->cut.capture.large)) {
        sql_run(&s->store, "UPDATE state SET pruned_seq = max(pruned_seq, 1)", "");
    }
    cut_publish(s, &h->cut, true);
}

/* Warns of the files that earlier holders did not store, which the program will find missing or out of date. */
static void name_lost_files(struct sync *s)
{
    sqlite3_stmt *row = sql_query(&s->store, "SELECT path, member FROM unstored WHERE token != ?", "i", s->local.token);
    char path[FULL_PATH_SIZE];

    for (; row != NULL; row = sql_next(&s->store, row)) {
        log_warning("%s is missing or incomplete: member %s had not finished storing it, because it is larger than "
                    "--files-max, or a large database of the first start. "
                    "Copy it from that machine, which sets it aside when it returns",
            paths_full(s, sql_text(row, 0), path), sql_text(row, 1));
    }
    row = sql_query(
        &s->store, "SELECT reason, member FROM skipped WHERE token NOT IN (0, ?) LIMIT 10", "i", s->local.token);
    for (; row != NULL; row = sql_next(&s->store, row)) {
        log_warning("a path may be missing or out of date, because member %s had to skip it: %s", sql_text(row, 1),
            sql_text(row, 0));
    }
}

/* Begins to listen for commits and flushes. Other programs on this machine wait from now on, because what they write
 * may be stored. */
static void open_sockets(struct sync *s, struct holder *h)
{
    if (s->settings->names[0] != '\0' && waiters_open(s, &h->waiters, h->cut.capture.watcher.fd)) {
        requests_open(s, &h->cut.requests);
    }
}

/* Makes this member the holder before the program starts: it takes the store with its token, corrects the directories,
 * and publishes a first version. */
bool holder_settle(struct sync *s, struct holder *h, struct agreement *a, uint64_t token, bool compares_all)
{
    int64_t epoch = s->stored.epoch;
    struct timespec began;
    bool has_new_files;

    *h = (struct holder){.waiters = {.listener = -1, .busy = {-1, -1}, .is_busy = true},
        .cut.requests.listener = -1,
        .blind_spots.mounts = -1};
    clock_gettime(CLOCK_REALTIME_COARSE, &began);
    if (!watcher_open(s, &h->cut.capture.watcher)) {
        return false;
    }
    if (!take_store(s, a, token)) {
        return false;
    }

    /* The socket of this machine's previous term is named after the token that is about to be replaced. */
    waiters_remove_socket(s, s->local.token);
    s->local.token = (int64_t)token;
    databases_withdraw_imports(s); /* a drop would wait for the sockets' answer */
    deferral_resume(s, &h->cut.capture.large);
    sync_store_upgrade(s);
    open_sockets(s, h);
    blind_spots_open(s, &h->blind_spots);
    has_new_files = agreement_adds_files(s);

    /* The list of recent changes is not enough if the settings have changed, if tombstones that this machine has not
     * seen were pruned, or if the manifest is ahead of the store. */
    settle_directories(s, h, a->has_digest,
        compares_all || epoch != s->stored.epoch || s->local.seq < s->stored.pruned_seq ||
            s->local.seq > s->stored.seq);
    databases_void_entries(s);
    databases_unblock(s);
    if (s->stored.holder != s->member && !s->is_collecting) {
        database_status_apply(s);
    }

    /* The scan has seen every change from before `began`, and later ones have events. The manifest is incomplete until
     * a last cut. */
    s->local.trusted_ns = nanoseconds_of(began);
    s->local.is_complete = false;
    store_first_version(s, h, has_new_files);
    manifest_save(s);
    if (sync_ok(s) && s->n_directories != 0) {
        name_lost_files(s);
    }
    return sync_ok(s);
}

/* ---- watching ---- */

/* Accepts the commits and flushes that have arrived, and notes whether any of them needs a cut. A flush that waits
 * alone for a large file needs no cut yet. */
static void accept_waiters(struct sync *s, struct holder *h)
{
    const struct requests *flushes = &h->cut.requests;
    unsigned n_before = h->waiters.n;

    waiters_accept(&h->waiters);

    /* All that a commit has to wait for is in the queue by now. Emptying that needs the busy sign. */
    if (h->waiters.n != n_before) {
        waiters_set_busy(&h->waiters, true);
        watcher_drain(s, &h->cut.capture.watcher);
        h->awaited_event = h->cut.capture.watcher.n_events;
    }
    requests_receive(s, &h->cut.requests, &h->cut.capture);
    if (!h->cut.is_awaited) {
        h->cut.awaited_ms = clock_ms();
    }
    h->cut.precedes_commit = h->waiters.n != 0;
    h->cut.is_awaited =
        h->waiters.n != 0 || requests_count(flushes, REQUEST_NEW) != 0 || requests_count(flushes, REQUEST_IN_CUT) != 0;
}

uint64_t holder_awaited_ms(const struct holder *h)
{
    if (h->cut.is_awaited) {
        return h->cut.awaited_ms;
    }
    return requests_count(&h->cut.requests, REQUEST_ALONE) != 0 ? h->cut.requests.since_ms : 0;
}

/* Tells the log now and then which file a commit or a flush has been waiting for. */
static void log_long_wait(struct sync *s, struct holder *h)
{
    uint64_t since_ms = holder_awaited_ms(h), now_ms = clock_ms();
    const char *who = h->waiters.n != 0 ? "commit" : "flush";
    char path[FULL_PATH_SIZE];

    if (since_ms == 0 || now_ms - since_ms < LONG_WAIT_MS || now_ms < h->next_log_ms || s->progress.key == NULL) {
        return;
    }
    h->next_log_ms = now_ms + LOG_AGAIN_MS;
    log_notice("a %s has been waiting for %llu s while files are stored. dust is at %s, with %lld of %lld MB read", who,
        (unsigned long long)(now_ms - since_ms) / 1000, paths_full(s, s->progress.key, path),
        (long long)(s->progress.done_bytes / MEGABYTE), (long long)(s->progress.size_bytes / MEGABYTE));
}

/* Accepts new commits and flushes in the middle of long work, and tells the commits that there is progress. */
void holder_keep_alive(struct sync *s, struct holder *h)
{
    if (h->waiters.listener < 0) {
        return;
    }
    log_long_wait(s, h);
    if (clock_us() - h->polled_us < KEEP_ALIVE_US) {
        return;
    }

    /* Keep the kernel's queue from overflowing. That is safe only while the busy sign is set, because a commit takes an
     * empty queue to mean that everything is stored. */
    if (h->waiters.is_busy) {
        watcher_drain(s, &h->cut.capture.watcher);
    }
    accept_waiters(s, h);
    if (h->failure.code == DUST_OK || s->n_commits != h->n_commits_told) { /* a cut that fails again is no progress */
        h->n_commits_told = s->n_commits;
        waiters_tell_progress(&h->waiters);
    }
    h->polled_us = clock_us();
}

/* Fails the waiting commits, and the flushes too unless the failure is DUST_BUSY. That only says that there was no
 * instant to store, and a later cut may find one. */
static void fail_waiters(struct holder *h)
{
    waiters_answer(&h->waiters, h->waiters.n, &h->failure);
    if (h->failure.code != DUST_BUSY || h->is_broken) {
        requests_fail(&h->cut.requests, h->failure.code == DUST_FULL ? ENOSPC : EIO);
    }
}

/* Rolls back after a failure, and prepares for another cut, unless none can succeed any more. */
static void recover(struct sync *s, struct holder *h)
{
    /* Changes may be unpublished, so no commit may pass without asking. */
    waiters_set_busy(&h->waiters, true);
    assert(!sync_is_path_failure(s));
    sql_end(&s->store);

    /* No statement runs while an error is set, so the error is moved aside first. */
    h->failure = s->error;
    s->error.code = DUST_OK;
    cut_recover(s, &h->cut);
    h->is_broken = !sync_ok(s) || s->manifest.has_failed || sync_store_was_dropped(s) ||
                   h->failure.code == DUST_MOVED || h->failure.code == DUST_NOMEM;

    /* If the cluster may answer later, the commits and flushes go on waiting. */
    if (h->failure.code != DUST_AGAIN) {
        fail_waiters(h);
    }
    h->next_cut_ms = clock_ms() + RETRY_MS;
    h->cut.is_awaited = h->has_work = false;
}

/* Stores the pending changes, and lets through the commits and flushes that were waiting when it began. */
static void make_cut(struct sync *s, struct holder *h)
{
    /* A commit that arrives during the cut may follow changes that the cut misses, so it has to wait for the next. */
    unsigned n_waiters = h->waiters.n;
    uint64_t reread_bytes = s->reread_bytes, rest_ms, needed;

    assert(h->waiters.is_busy); /* no commit passes unasked while changes are unpublished */
    requests_mark(s, &h->cut.requests, &h->cut.capture);
    needed = n_waiters != 0 && requests_count(&h->cut.requests, REQUEST_IN_CUT) == 0 && h->failure.code == DUST_OK
                 ? h->awaited_event
                 : UINT64_MAX;
    if (!cut_read(s, &h->cut, false, needed) || !cut_publish(s, &h->cut, false)) {
        return;
    }
    h->failure.code = DUST_OK;
    h->pending_ms = 0;

    /* The more unchanged bytes this cut had to read again, the longer the next one is put off, unless somebody waits
     * for it. */
    rest_ms = (s->reread_bytes - reread_bytes) / REREAD_BYTES_PER_MS;
    if (h->cut.round != 0) {
        h->rest_ms = rest_ms < REST_MAX_MS ? rest_ms : REST_MAX_MS;
    }

    /* Update the busy sign before the answers, which carry it to the committing processes. */
    waiters_set_busy(&h->waiters, h->cut.capture.watcher.pending != NULL);
    waiters_answer(&h->waiters, n_waiters, &h->failure);
    requests_answer(s, &h->cut.requests, &h->cut.capture);
    h->cut.is_awaited = false;
}

/* Does a short step of each kind of background work: the periodic checks, garbage collection, compaction, and large
 * files. */
static void work_between_cuts(struct sync *s, struct holder *h, bool is_finishing)
{
    struct capture *c = &h->cut.capture;

    if (clock_ms() - h->checked_ms >= CHECK_MS) {
        h->checked_ms = clock_ms();
        h->has_garbage = true;
        packs_close_readers(s);
        if (c->watcher.pending == NULL && !h->has_work) {
            packs_seal_if_full(s);
        }

        /* Saving the manifest only spares a returning holder from setting aside what the store had. */
        manifest_save(s);

        /* Another member clears the token when it has the directories seeded again (agreement.h). */
        if (paths_are_in_place(s) && sync_store_read_state(s) && s->stored.token != s->local.token) {
            sync_store_begin_version(s); /* it fails, with the reason */
        }
        if (sync_ok(s) && !is_finishing && sqlite3_get_autocommit(s->store.db)) {
            protection_remember(s->store.db, &h->n_protection_waits);
        }
    }
    former_files_measure(s);
    if (former_files_write(s, is_finishing ? FORMER_LAST_STEP_MS : FORMER_STEP_MS)) {
        h->has_garbage = !former_content_is_paused(s->settings->first); /* the next step follows at once */
    } else if (h->has_garbage && !is_finishing) {
        h->has_garbage = sync_store_collect_garbage(s, large_files_have_chunks(&c->large));
        h->has_garbage = h->has_garbage || compaction_step(s, &h->compaction);
    }
    database_status_store_times(s);
    blind_spots_look(s, &h->blind_spots, c, is_finishing);
    deferral_step(s, &c->large, &c->imports);
    h->has_work = large_files_step(s, &c->large, &c->watcher, is_finishing);
}

/* Sleeps until the run loop wakes this thread, a commit or a flush arrives, or a file changes. It returns at once if
 * there is work. */
static void await_work(struct holder *h, int wake, bool is_finishing)
{
    enum { WAKE, COMMITS, FLUSHES, UNREAD, EVENTS, ALL };
    const struct requests *flushes = &h->cut.requests;
    /* Events can come in bursts: a checkpoint in the same directory has one for each page. During a burst, ignore them
     * for DRAIN_MS, so that the kernel merges them. */
    bool is_batching =
        h->waiters.is_busy || h->n_burst_steps >= BURST_STEPS || requests_count(flushes, REQUEST_UNREAD) > 1;
    bool has_waiters = h->waiters.n != 0 || requests_count(flushes, REQUEST_NEW) != 0;
    struct pollfd fds[ALL] = {[WAKE] = {wake, POLLIN, 0},
        [COMMITS] = {h->waiters.listener, POLLIN, 0},
        [FLUSHES] = {flushes->listener, POLLIN, 0},
        [UNREAD] = {requests_first_unread(flushes), POLLIN, 0},
        [EVENTS] = {h->waiters.events, POLLIN, 0}};

    if (h->failure.code != DUST_OK) {
        /* The last cut failed. Pause, or waiting commits would make this thread spin until the retry. */
        poll(fds, COMMITS, DRAIN_MS);
    } else if (!is_finishing && !h->has_work && !h->has_garbage && !has_waiters) {
        poll(fds, is_batching ? EVENTS : ALL, is_batching ? DRAIN_MS : IDLE_MS);
    }

    /* Detect a burst: count how often in a row an event has ended the sleep almost at once. */
    h->n_burst_steps = fds[EVENTS].revents != 0 && clock_us() - h->polled_us < BURST_GAP_US ? h->n_burst_steps + 1 : 0;
}

/* Decides whether a file has just arrived alone, which is then stored at once. One upload may arrive twice, by a close and a rename. */
static bool has_lone_arrival(struct holder *h)
{
    unsigned n_new = h->cut.capture.watcher.n_arrivals;

    if (n_new == 0) {
        return false;
    }
    if (clock_ms() - h->arrived_ms >= GATHER_MS + h->rest_ms / REST_SHARE) {
        h->n_arrivals = 0;
    }
    h->cut.capture.watcher.n_arrivals = 0;
    h->arrived_ms = clock_ms();
    h->n_arrivals += n_new;
    return h->n_arrivals <= 2;
}

/* Runs one iteration of the holder's loop: waits for work, makes a cut if one is due, and does some background work. */
bool holder_step(struct sync *s, struct holder *h, int wake, bool is_finishing)
{
    struct watcher *w = &h->cut.capture.watcher;
    bool has_failed = h->failure.code != DUST_OK, is_due;

    await_work(h, wake, is_finishing);
    h->polled_us = clock_us();
    if (h->is_broken) {
        s->error.code = DUST_OK; /* the flushes of other files are still answered */
    }
    accept_waiters(s, h);
    if (h->is_broken) {
        fail_waiters(h);
        return false;
    }

    /* Set the busy sign before the queue is emptied. Otherwise a commit could see neither, and overtake the changes. */
    waiters_set_busy(&h->waiters, true);
    watcher_drain(s, w);
    databases_thaw(s, &h->cut.capture.imports, w);
    if (h->pending_ms == 0 && w->pending != NULL) {
        h->pending_ms = clock_ms();
    }

    /* A change that nobody waits for is put off, so that more of them share a cut. With nothing pending, a cut is
     * cheap, and clears the busy sign. */
    is_due = has_lone_arrival(h) || is_finishing || holder_awaited_ms(h) != 0 || w->pending == NULL ||
             clock_ms() - h->pending_ms >= GATHER_MS + h->rest_ms;
    if (has_failed ? clock_ms() >= h->next_cut_ms : is_due) {
        make_cut(s, h);
    }
    if (sync_ok(s) && h->failure.code == DUST_OK) {
        work_between_cuts(s, h, is_finishing);
    }
    if (!sync_ok(s)) {
        recover(s, h);
    } else if (w->pending != NULL) {
        waiters_set_busy(&h->waiters, true);
    }
    return !h->waiters.is_busy && !h->has_work;
}

void holder_end(struct sync *s, struct holder *h, bool is_complete)
{
    former_files_stop(s);
    waiters_close(&h->waiters);
    requests_close(&h->cut.requests);
    blind_spots_close(&h->blind_spots);
    watcher_close(&h->cut.capture.watcher);
    large_files_forget(&h->cut.capture.large, NULL);
    databases_forget_imports(&h->cut.capture.imports);
    sql_end(&s->store);
    s->local.is_complete = is_complete;
    if (is_complete) {
        deletions_note_stop(s);
    }
    manifest_save(s);
}
