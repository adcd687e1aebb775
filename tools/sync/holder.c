#include "tools/sync/holder.h"

#include <poll.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "tools/common/complain.h"
#include "tools/sync/follow.h"
#include "tools/sync/manifest.h"
#include "tools/sync/store.h"
#include "vfs/util/clock.h"

#define GATHER_MS 100U /* a change that no commit waits for */
#define RETRY_MS 200U
#define CHECK_MS 1000U
#define DRAIN_MS 5 /* between two reads of the queue, so that a writer's events are merged */
#define IDLE_MS 250
#define LISTING_REST_MS 3U /* for each entry */
#define HASTY_US 500U
#define HASTY_STEPS 2U
#define TEND_US 2000U

/* ---- settling ---- */

static bool take_store(struct sync *s, struct agreement *a, uint64_t token)
{
    sync_store_set_token(s, token);
    sql_begin_write(&s->store);
    sql_run(&s->store, "UPDATE state SET token = ?", "i", (int64_t)token);
    if (sql_end(&s->store) && sync_store_read_state(s) && agreement_judge(s, a) != SYNC_WAIT_NONE) {
        err_set(sync_error(s), DUST_AGAIN, "%s", a->reason);
    }
    return paths_are_in_place(s);
}

static void settle_directory(struct sync *s, struct holder *h, struct sync_directory *d, bool offers, bool compares_all)
{
    bool was_last = s->stored.holder == s->member && s->local.seq == s->stored.seq;
    struct follow f = {.out.keeps_local = !d->is_seeded || (was_last && s->local.is_complete),
        .keeps_unstored = s->stored.holder == s->member,
        .keeps_deletions = !d->is_seeded && offers && d->is_offered,
        .watch = d->is_given ? watcher_add : NULL,
        .ctx = &h->cut.capture.watcher};

    if (!d->is_seeded && d->is_offered) {
        log_notice("storing the files in %s before the program starts", d->path);
    }
    if (compares_all || !d->is_seeded || !d->is_known) {
        follow_all(s, d, &f);
    } else {
        follow_changes(s, d, &f);
    }
    follow_scan(s, d, &f);
    manifest_add_directory(s, d);
    if (d->is_given && (f.has_differences || !agreement_is_in_force(s))) {
        watcher_mark(s, f.ctx, d->key, CHANGE_BELOW);
    }
}

/* The directories that are given come first. The others are no longer replicated from here on. */
static void settle_directories(struct sync *s, struct holder *h, bool offers, bool compares_all)
{
    sql_begin_read(&s->store);
    for (struct sync_directory *d = s->directories; d < s->directories + s->n_directories; d++) {
        if (d->is_given || d->is_seeded) {
            settle_directory(s, h, d, offers, compares_all);
        }
    }
    sql_end(&s->store);
    while (sync_ok(s) && s->n_directories > 0 && !s->directories[s->n_directories - 1].is_given) {
        const struct sync_directory *d = &s->directories[--s->n_directories];

        if (d->is_seeded) {
            log_warning("the files in %s are no longer replicated, because --files does not name it", d->path);
        }
        close(d->fd);
    }
}

/* Their records are gone, so the cut has to be told. */
static void drop_excluded(struct sync *s)
{
    sqlite3_stmt *row = sql_query(&s->store, "SELECT path FROM entry WHERE mode != 0", "");

    for (; row != NULL; row = sql_next(&s->store, row)) {
        const char *key = sql_text(row, 0);

        if (paths_directory_of(s, key) != NULL && paths_is_excluded(s, key)) {
            sql_run(&s->manifest, "REPLACE INTO record(path, is_dirty, is_gone) VALUES(?, 1, 1)", "k", key);
        }
    }
}

static void store_first_version(struct sync *s, struct holder *h)
{
    if (strcmp(s->stored.exclusions, s->settings->exclusions) != 0) {
        memcpy(s->stored.exclusions, s->settings->exclusions, sizeof s->stored.exclusions);
        drop_excluded(s);
    }
    cut_read(s, &h->cut);
    sql_begin_write(&s->store);
    sync_store_read_state(s);
    agreement_enact(s);
    cut_publish(s, &h->cut, true);
}

static void name_lost_files(struct sync *s)
{
    sqlite3_stmt *row = sql_query(&s->store, "SELECT path, member FROM unstored WHERE token != ?", "i", s->local.token);
    char path[FULL_PATH_SIZE];

    for (; row != NULL; row = sql_next(&s->store, row)) {
        log_warning(
            "%s is missing or incomplete: it is larger than --files-max, and member %s had not finished storing it. "
            "Copy "
            "it from that machine, which sets it aside when it returns",
            paths_full(s, sql_text(row, 0), path), sql_text(row, 1));
    }
}

bool holder_settle(struct sync *s, struct holder *h, struct agreement *a, uint64_t token, bool compares_all)
{
    int64_t epoch = s->stored.epoch;
    struct timespec began;

    *h = (struct holder){.waiters = {.listener = -1, .busy = {-1, -1}, .is_busy = true}};
    clock_gettime(CLOCK_REALTIME_COARSE, &began);
    if (!watcher_open(s, &h->cut.capture.watcher) || !take_store(s, a, token)) {
        return false;
    }
    waiters_remove_socket(s, s->local.token);
    s->local.token = (int64_t)token;
    settle_directories(s, h, a->has_digest,
        compares_all || epoch != s->stored.epoch || s->local.seq < s->stored.pruned_seq ||
            s->local.seq > s->stored.seq);
    s->local.trusted_ns = nanoseconds_of(began);
    s->local.is_complete = false;
    store_first_version(s, h);
    manifest_save(s);
    if (sync_ok(s) && s->n_directories != 0) {
        name_lost_files(s);
        waiters_open(s, &h->waiters, h->cut.capture.watcher.fd);
    }
    return sync_ok(s);
}

/* ---- watching ---- */

static void accept_waiters(struct holder *h)
{
    waiters_accept(&h->waiters);
    if (!h->cut.is_awaited) {
        h->cut.awaited_ms = clock_ms();
    }
    h->cut.is_awaited = h->waiters.n != 0;
}

void holder_tend(struct sync *s, struct holder *h)
{
    if (clock_us() - h->tended_us < TEND_US || h->waiters.listener < 0) {
        return;
    }
    if (h->waiters.is_busy) {
        watcher_drain(s, &h->cut.capture.watcher);
    }
    accept_waiters(h);
    if (h->failure.code == DUST_OK) {
        waiters_tell_progress(&h->waiters);
    }
    h->tended_us = clock_us();
}

static void recover(struct sync *s, struct holder *h)
{
    waiters_set_busy(&h->waiters, true);
    sql_end(&s->store);
    h->failure = s->error;
    s->error.code = DUST_OK;
    cut_recover(s, &h->cut);
    h->is_broken = !sync_ok(s) || s->manifest.has_failed || sync_store_was_dropped(s) ||
                   h->failure.code == DUST_MOVED || h->failure.code == DUST_NOMEM;
    if (h->failure.code != DUST_AGAIN) {
        waiters_answer(&h->waiters, h->waiters.n, &h->failure);
    }
    h->next_cut_ms = clock_ms() + RETRY_MS;
    h->cut.is_awaited = h->has_work = false;
}

static void make_cut(struct sync *s, struct holder *h)
{
    unsigned n_waiters = h->waiters.n;

    if (!cut_read(s, &h->cut) || !cut_publish(s, &h->cut, false)) {
        return;
    }
    h->failure.code = DUST_OK;
    h->pending_ms = 0;
    waiters_set_busy(&h->waiters, h->cut.capture.watcher.pending != NULL);
    waiters_answer(&h->waiters, n_waiters, &h->failure);
    h->cut.is_awaited = false;
}

/* Most such names are temporary files, so the more entries there are, the rarer this is. A listing would restart a large file. */
static void look_for_missed_writes(struct sync *s, struct holder *h, bool hurries)
{
    struct capture *c = &h->cut.capture;

    if (!c->may_have_missed || c->large.first != NULL || (!hurries && clock_ms() < h->next_listing_ms)) {
        return;
    }
    c->may_have_missed = false;
    h->next_listing_ms = clock_ms() + CHECK_MS + LISTING_REST_MS * (uint64_t)s->stored.n_entries;
    for (unsigned i = 0; i < s->n_directories; i++) {
        watcher_mark(s, &c->watcher, s->directories[i].key, CHANGE_BELOW);
    }
}

/* Saving the manifest only spares a returning holder from setting aside what the store had. */
static void work_between_cuts(struct sync *s, struct holder *h, bool hurries)
{
    struct capture *c = &h->cut.capture;

    if (clock_ms() - h->checked_ms >= CHECK_MS) {
        h->checked_ms = clock_ms();
        h->has_garbage = true;
        manifest_save(s);
        if (paths_are_in_place(s) && sync_store_read_state(s) && s->stored.token != s->local.token) {
            sync_store_begin_version(s); /* it fails, with the reason */
        }
    }
    if (h->has_garbage && !hurries) {
        h->has_garbage = sync_store_collect_garbage(s, large_files_have_chunks(&c->large));
    }
    look_for_missed_writes(s, h, hurries);
    h->has_work = large_files_step(s, &c->large, &c->watcher, hurries);
}

/* A checkpoint of a database in the same directory has an event for each page. */
static void await_work(struct holder *h, int wake, bool hurries)
{
    bool gathers = h->waiters.is_busy || h->n_hasty_steps >= HASTY_STEPS;
    struct pollfd fds[] = {{wake, POLLIN, 0}, {h->waiters.listener, POLLIN, 0}, {h->waiters.events, POLLIN, 0}};

    if (h->failure.code != DUST_OK) {
        poll(fds, 1, DRAIN_MS);
    } else if (!hurries && !h->has_work && !h->has_garbage && h->waiters.n == 0) {
        poll(fds, gathers ? 2 : 3, gathers ? DRAIN_MS : IDLE_MS);
    }
    h->n_hasty_steps = fds[2].revents != 0 && clock_us() - h->tended_us < HASTY_US ? h->n_hasty_steps + 1 : 0;
}

bool holder_step(struct sync *s, struct holder *h, int wake, bool hurries)
{
    struct watcher *w = &h->cut.capture.watcher;
    bool has_failed = h->failure.code != DUST_OK, is_due;

    await_work(h, wake, hurries);
    h->tended_us = clock_us();
    accept_waiters(h);
    if (h->is_broken) {
        waiters_answer(&h->waiters, h->waiters.n, &h->failure);
        return false;
    }
    waiters_set_busy(&h->waiters, true);
    watcher_drain(s, w);
    if (h->pending_ms == 0 && w->pending != NULL) {
        h->pending_ms = clock_ms();
    }
    is_due = hurries || h->waiters.n != 0 || w->pending == NULL || clock_ms() - h->pending_ms >= GATHER_MS;
    if (has_failed ? clock_ms() >= h->next_cut_ms : is_due) {
        make_cut(s, h);
    }
    if (sync_ok(s) && h->failure.code == DUST_OK) {
        work_between_cuts(s, h, hurries);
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
    waiters_close(&h->waiters);
    watcher_close(&h->cut.capture.watcher);
    large_files_forget(&h->cut.capture.large, NULL);
    sql_end(&s->store);
    s->local.is_complete = is_complete;
    manifest_save(s);
}
