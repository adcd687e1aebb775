#include "tools/dust/run/files/cut.h"

#include <assert.h>
#include <time.h>

#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/files/former_files.h"
#include "tools/dust/run/files/overwrites.h"
#include "tools/dust/run/files/skipped.h"
#include "tools/dust/run/files/store.h"
#include "vfs/file/sqltext.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/bug.h"
#include "vfs/util/clock.h"
#include "vfs/util/numbers.h"

#define STRICT_ROUNDS 3U /* they end only with an empty queue, because a write is visible a moment before its event */
#define BUSY_ROUNDS 8U
#define BUSY_AFTER_MS 100U
#define BUSY_FOR_MS 2000U
#define COSTLY_BYTES (16U << 20) /* a file that is read again for so many is busy at once, if it goes on changing */
#define ACCEPT_NEW_AFTER_MS 1000U
#define SLOW_ROUND_MS 20U
#define GIVE_UP_ROUNDS 30U
#define GIVE_UP_MS 5000U
#define TIME_STEP_NS (2 * NS_PER_S) /* the coarsest of a file system */
#define REMOVALS (IN_DELETE | IN_MOVED_FROM)
#define WRITES_IN_PLACE (IN_MODIFY | IN_CLOSE_WRITE | IN_ATTRIB)

/* ---- busy paths ---- */

static bool is_busy(const struct cut *c, const struct change *change)
{
    uint64_t hash = names_hash(change->key), now_ms = clock_ms();

    for (size_t i = 0; i < BUSY_PATHS_MAX; i++) {
        if (c->busy[i].hash == hash) {
            return now_ms < c->busy[i].until_ms;
        }
    }
    return false;
}

/* Makes a path busy, or keeps it so, if it has changed again after this round read it. */
static void note_if_busy(struct cut *c, const struct change *change)
{
    bool has_lasted = change->streak >= BUSY_ROUNDS && clock_ms() - c->began_ms >= BUSY_AFTER_MS;
    bool has_become_busy = has_lasted || (change->is_costly && change->streak > 1);
    uint64_t hash = names_hash(change->key);
    size_t slot = 0;

    if ((change->mask & CHANGE_BELOW) != 0 || change->round != c->round || !(has_become_busy || is_busy(c, change))) {
        return;
    }

    /* Use the path's own slot if it has one, and otherwise the one that expires first. */
    for (size_t i = 0; i < BUSY_PATHS_MAX && c->busy[slot].hash != hash; i++) {
        if (c->busy[i].hash == hash || c->busy[i].until_ms < c->busy[slot].until_ms) {
            slot = i;
        }
    }
    c->busy[slot].hash = hash;
    c->busy[slot].until_ms = clock_ms() + BUSY_FOR_MS;
}

/* ---- rounds ---- */

/* What a round has listed. The changes in a directory before it is watched have no events, so any other may be older. A
 * file with hard links counts too, because any event may be about it. */
enum listing { LISTED_NOTHING, LISTED_NEW, LISTED_OLD };

/* Notes that this round reads the path, and updates whether it is new and for how many rounds it has been changing. */
static void enter_round(struct change *change, unsigned round)
{
    bool is_first_read = change->round == 0;
    bool was_in_previous_round = change->round == round - 1;

    /* The first round has the events from before the cut, so only a later creation makes a path new. */
    if (is_first_read) {
        change->is_new = round > 1 && (change->taken_mask & IN_CREATE) != 0;
    }

    /* A file that is renamed into place may refer to other files, as a git ref does. It must never be ahead of them, so
     * it gets none of the allowances for new paths. */
    if ((change->taken_mask & IN_MOVED_TO) != 0) {
        change->is_new = false;
    }
    if (was_in_previous_round) {
        change->streak++;
    } else {
        change->streak = 1;
    }
    change->round = round;
}

/* Reads one changed path into the manifest. Returns whether the path was found. */
static bool read_path(struct sync *s, struct capture *capture, const char *key, uint32_t mask)
{
    bool may_go_on;

    capture->has_listed = false;
    capture->has_read_link = false;
    may_go_on = sync_keep_alive(s);
    if (!may_go_on) {
        return false;
    }
    return capture_path(s, capture, key, mask);
}

static void mark_for_retry(struct sync *s, struct capture *capture, const char *key, uint32_t mask)
{
    if (capture->has_listed) {
        mask |= CHANGE_BELOW;
    }
    watcher_mark(s, &capture->watcher, key, mask);
}

static bool counts_as_listing(const struct cut *c, const struct change *change)
{
    if (c->capture.has_listed) {
        return true;
    }
    return c->capture.has_read_link && !is_busy(c, change);
}

/* Reads the pending paths up to the horizon once, and returns the most serious kind of listing that this took. */
static enum listing read_round(struct sync *s, struct cut *c, uint64_t horizon)
{
    enum listing listing = LISTED_NOTHING;

    c->round++;
    for (struct change *change = watcher_take(&c->capture.watcher, horizon); change != NULL;
         change = change->next_taken) {
        uint64_t reread_bytes = s->reread_bytes;
        uint32_t mask = change->taken_mask;

        enter_round(change, c->round);
        change->was_found = read_path(s, &c->capture, change->key, mask);
        change->is_costly = s->reread_bytes - reread_bytes >= COSTLY_BYTES;
        if (counts_as_listing(c, change) && listing != LISTED_OLD) {
            listing = change->is_new ? LISTED_NEW : LISTED_OLD;
        }

        /* Taking the change has cleared its events. Put them back, so that the next cut reads the path. */
        if (!sync_ok(s)) {
            mark_for_retry(s, &c->capture, change->key, mask);
        }
    }
    return listing;
}

/* Returns whether the change is only a write to a large file that this cut leaves out, and so cannot spoil the
 * round. */
static bool is_not_waited_for(const struct cut *c, const struct change *change)
{
    const struct large_file *f = large_files_find(&c->capture.large, change->key);

    if (f == NULL || f->kind != LARGE_UNSTORED || (c->capture.omits_nothing && large_file_can_be_stored(f))) {
        return false;
    }
    return (change->mask & ~(uint32_t)WRITES_IN_PLACE) == 0;
}

/* Do its events say that the round may have read a later state? A directory that has moved takes other paths with it. */
static bool conflicts(const struct cut *c, const struct change *change)
{
    /* A close changes no content. If the path was still there after it was read, its removal came later than the
     * read. */
    uint32_t harmless = IN_CLOSE_WRITE | (change->was_found ? REMOVALS : 0);
    bool is_mkdir_or_rmdir = (change->mask & IN_ISDIR) != 0 && (change->mask & IN_MOVE) == 0;

    if ((change->mask & CHANGE_BY_LINK) != 0 || ((change->mask & CHANGE_BELOW) != 0 && !is_mkdir_or_rmdir)) {
        return true;
    }
    return change->round == c->round && (change->mask & ~harmless) != 0;
}

struct verdict {
    uint64_t first_other, last_conflict; /* the numbers of events; the first is of a path that is not busy */
    bool has_new_conflict;               /* of a new path */
    const struct change *obstacle;       /* a conflict that is never accepted beside other changes */
};

static bool is_busy_under_either_name(const struct cut *c, const struct change *change)
{
    if (is_busy(c, change)) {
        return true;
    }
    return change->renamed_to != NULL && is_busy(c, change->renamed_to);
}

/* Adds one path that has changed since the round began to the round's verdict. */
static void judge_change(const struct cut *c, const struct change *change, enum listing listing, struct verdict *v)
{
    bool is_busy_path = is_busy_under_either_name(c, change);
    /* A listing reads paths that had no event, so after one of an old directory any change may have been read. */
    bool is_conflict = listing == LISTED_OLD || conflicts(c, change);
    bool may_have_been_read = is_conflict || listing == LISTED_NEW;
    bool is_new_path = change->is_new && (change->mask & IN_MOVED_TO) == 0;
    bool is_written_in_place = (change->mask & ~(uint32_t)WRITES_IN_PLACE) == 0;

    if (!is_busy_path && change->first_event < v->first_other) {
        v->first_other = change->first_event;
    }
    if (may_have_been_read && change->last_event > v->last_conflict) {
        v->last_conflict = change->last_event;
    }
    if (!is_conflict) {
        return;
    }

    /* Two kinds of conflict can be accepted when a commit waits: on a new path, and a write in place to a busy file.
     * Any other is an obstacle. */
    if (is_new_path && listing != LISTED_OLD) {
        v->has_new_conflict = true;
    } else if (!is_busy_path || !is_written_in_place) {
        v->obstacle = change;
    }
}

/* Sums up the changes that have arrived since the round began, and notes which paths are busy. */
static struct verdict judge_round(struct cut *c, enum listing listing)
{
    struct verdict v = {.first_other = UINT64_MAX, .has_new_conflict = listing == LISTED_NEW};

    for (const struct change *change = c->capture.watcher.pending; change != NULL; change = change->next) {
        if (is_not_waited_for(c, change)) {
            continue;
        }
        note_if_busy(c, change);
        judge_change(c, change, listing, &v);
    }
    return v;
}

static bool accepts_new_paths(const struct cut *c)
{
    return clock_ms() - c->began_ms >= ACCEPT_NEW_AFTER_MS || clock_ms() < c->accepts_new_until_ms;
}

/* Decides whether the manifest may be published as this round has left it, or another round is needed. This is what
 * keeps a stored file from being ahead of the files that were written before it. It fails the cut if no such round is
 * in sight. */
static bool is_last_round(struct sync *s, struct cut *c, enum listing listing)
{
    struct verdict v = judge_round(c, listing);
    uint64_t now_ms = clock_ms();
    bool is_urgent = c->is_awaited && c->round >= BUSY_ROUNDS;
    char path[FULL_PATH_SIZE];

    /* The round shows one instant if nothing has changed since it began, except for busy paths. It also does if every
     * conflict came before the first change of any other path: what was read too late then depends on nothing that is
     * missing. The first rounds do not rely on that, because a write is visible a moment before its event. */
    if (v.first_other == UINT64_MAX || (c->round >= STRICT_ROUNDS && v.last_conflict < v.first_other)) {
        return true;
    }

    /* A commit or a flush has waited for many rounds, so accept that busy files are newer than the rest. New files are
     * accepted too, but only once they have held up this cut, or a recent one, for long. That is remembered, so that
     * the next cuts do not wait as long again. */
    if (is_urgent && v.obstacle == NULL && (!v.has_new_conflict || accepts_new_paths(c))) {
        c->accepts_new_until_ms = v.has_new_conflict ? now_ms + BUSY_FOR_MS : c->accepts_new_until_ms;
        return true;
    }

    /* An obstacle is never accepted. Fail the waiting commits rather than hold them for ever. */
    if (c->is_awaited && v.obstacle != NULL && c->round >= GIVE_UP_ROUNDS && now_ms - c->awaited_ms >= GIVE_UP_MS) {
        err_set(sync_error(s), DUST_BUSY,
            "files such as %s change faster than they can be read. Leave them out with --files-exclude",
            paths_full(s, v.obstacle->key, path));
    }
    return false;
}

/* May the path be newer than the rest, as in is_last_round? */
static bool may_be_ahead(const struct cut *c, const struct change *change)
{
    if (!c->is_awaited || c->round < BUSY_ROUNDS || (change->mask & ~(uint32_t)(WRITES_IN_PLACE | IN_CREATE)) != 0) {
        return false;
    }
    return is_busy(c, change) || (change->is_new && accepts_new_paths(c));
}

/* Returns the last event that the next round has to take in, so that it shows the instant of that event. That is no earlier than
 * `needed`, a conflict, or any event of a path that is read. Paths that have first changed later are left to the next cut. */
static uint64_t choose_horizon(struct sync *s, const struct cut *c, uint64_t needed)
{
    const uint32_t leavable = WRITES_IN_PLACE | IN_CREATE | IN_DELETE | IN_MOVE | IN_ISDIR;
    uint64_t horizon = needed;

    for (const struct change *change = c->capture.watcher.pending; change != NULL; change = change->next) {
        /* Any other bit is for a change whose time is not known. */
        uint32_t implied =
            ((change->mask & IN_ISDIR) != 0 ? CHANGE_BELOW : 0) | ((change->mask & IN_MOVED_TO) != 0 ? CHANGE_DUE : 0);
        bool changes_paths_below = (change->mask & IN_ISDIR) != 0 && (change->mask & (IN_MOVE | IN_DELETE)) != 0;
        bool is_conflict = c->round != 0 && conflicts(c, change);

        if (is_file_store(change->key) || strstr(change->key, FILE_STORE_SUFFIX DATA_SUFFIX) != NULL) {
            continue; /* storing the files causes these */
        }
        if (changes_paths_below || (change->mask & ~(leavable | implied)) != 0) {
            return UINT64_MAX;
        }
        horizon = is_conflict && change->first_event > horizon ? change->first_event : horizon;
    }
    for (const struct change *change = c->capture.watcher.pending; change != NULL && change->first_event <= horizon;
         change = change->next) {
        uint64_t last = most(change->last_event, change->last_paired_event);

        horizon = last > horizon && !may_be_ahead(c, change) && !paths_is_dusts(s, change->key) ? last : horizon;
    }
    return horizon;
}

/* Reads rounds until one may be published, or there is a failure. The first takes in the events up to `needed`. */
static void read_rounds(struct sync *s, struct cut *c, uint64_t needed)
{
    struct watcher *w = &c->capture.watcher;
    bool is_done = w->pending == NULL;

    while (!is_done && sync_ok(s)) {
        uint64_t began_ms = clock_ms();
        enum listing listing;

        requests_receive(
            s, &c->requests, &c->capture); /* the notice of an open comes before the events of its writes */
        listing = read_round(s, c, began_ms < c->is_slow_until_ms ? choose_horizon(s, c, needed) : UINT64_MAX);

        /* A listing reads paths that have had no event. */
        needed = listing == LISTED_NOTHING ? 0 : UINT64_MAX;
        if (clock_ms() - began_ms >= SLOW_ROUND_MS) {
            c->is_slow_until_ms = clock_ms() + BUSY_FOR_MS;
        }

        /* While `dust setup` stores files ahead, the former service still changes them, so one round has to do. */
        if (s->settings->is_ahead || BUG(DRAIN)) {
            break;
        }
        watcher_drain(s, w);
        is_done = is_last_round(s, c, listing);
    }
}

static void mark_unstored(struct sync *s, struct capture *capture)
{
    for (const struct large_file *f = capture->large.first; f != NULL; f = f->next) {
        if (large_file_can_be_stored(f) && !f->is_deferred) {
            watcher_mark(s, &capture->watcher, f->key, CHANGE_DUE);
        }
    }
}

static bool has_unstored(const struct capture *capture)
{
    const struct large_file *f = capture->large.first;

    while (f != NULL && (!large_file_can_be_stored(f) || f->is_deferred)) {
        f = f->next;
    }
    return f != NULL;
}

/* Reads the changed paths into the manifest, in rounds, until it shows the directories at one instant. */
bool cut_read(struct sync *s, struct cut *c, bool omits_nothing, uint64_t needed)
{
    struct watcher *w = &c->capture.watcher;

    c->round = 0;
    c->began_ms = clock_ms();
    clock_gettime(CLOCK_REALTIME, &c->began);
    c->capture.omits_nothing = omits_nothing;
    watcher_drain(s, w);
    read_rounds(s, c, needed);

    /* If the cut takes stored content away, that content may now be in a large file, as after git has packed its
     * objects. So the large files have to be in this cut too. */
    if (has_unstored(&c->capture) && !BUG(OMIT) && overwrites_stored_content(s)) {
        c->capture.omits_nothing = true;
        mark_unstored(s, &c->capture);
        read_rounds(s, c, UINT64_MAX);
    }
    watcher_reset(s, w);

    /* What was read counts only if no directory has been moved or unmounted meanwhile. */
    return c->round == 0 ? sync_ok(s) : paths_are_in_place(s);
}

/* ---- publishing ---- */

/* Moves the time before which fingerprints are trusted to just before this cut's start. It moves back only if the clock
 * was set back. */
static void advance_trust(struct sync *s, const struct cut *c)
{
    int64_t trusted_ns = nanoseconds_of(c->began) - TIME_STEP_NS;

    if (trusted_ns > s->local.trusted_ns || nanoseconds_of(c->began) < s->local.trusted_ns) {
        s->local.trusted_ns = trusted_ns;
    }
}

/* Commits the manifest's dirty records as one new version of the store, and then marks them as clean. */
bool cut_publish(struct sync *s, struct cut *c, bool is_forced)
{
    sqlite3_stmt *row =
        sql_query(&s->manifest, "SELECT " ENTRY_COLUMNS ", is_gone, path FROM record WHERE is_dirty", "");

    assert(!sync_is_path_failure(s));

    /* No entry has changed, so there is no new version. Chunks or a database's status may still have to be
     * committed. */
    if (row == NULL && !is_forced && !c->capture.large.has_news && !skipped_has_news(s, s->local.token)) {
        if (sync_ok(s) && c->round != 0) {
            advance_trust(s, c);
        }
        return sql_end(&s->store);
    }
    sync_store_begin_version(s);
    if (!is_forced &&
        sync_ok(s)) { /* for tools/dust/archive/restore/awaited.h, which must not pass a holder's first version */
        const char *mark = c->precedes_commit ? AWAITED_FILES_MARK : FILES_MARK;

        sqlite3_file_control(s->store.db, "main", SQLTEXT_FCNTL_ADD, (void *)mark);
    }
    for (; row != NULL; row = sql_next(&s->manifest, row)) {
        struct file_entry e = file_entry_from_row(s, sqlite3_column_int(row, ENTRY_N_COLUMNS) ? NULL : row);

        former_files_list(s, sql_text(row, ENTRY_N_COLUMNS + 1), &e);
        sync_store_put(s, sql_text(row, ENTRY_N_COLUMNS + 1), &e);
        file_entry_clear(&e);
        sync_keep_alive(s);
    }
    large_files_publish(s, &c->capture.large);
    skipped_publish(s, s->local.token);
    if (!sync_store_commit_version(s)) {
        return false;
    }

    /* The records become clean only after the commit, so that cut_recover finds them after a failure. */
    c->capture.large.has_news = false;
    sql_run(&s->manifest, "DELETE FROM record WHERE is_dirty AND is_gone", "");
    sql_run(&s->manifest, "UPDATE record SET is_dirty = 0 WHERE is_dirty", "");
    s->local.seq = s->stored.seq;
    advance_trust(s, c);
    return sync_ok(s);
}

/* The chunks of a dirty record may have been rolled back. */
void cut_recover(struct sync *s, struct cut *c)
{
    sqlite3_stmt *row = sql_query(&s->manifest, "SELECT path FROM record WHERE is_dirty AND NOT is_gone", "");

    for (; row != NULL; row = sql_next(&s->manifest, row)) {
        watcher_mark(s, &c->capture.watcher, sql_text(row, 0), CHANGE_DUE);
    }
    sql_run(&s->manifest, "UPDATE record SET fingerprint = 0, inode = 0 WHERE is_dirty", "");
    large_files_restart(&c->capture.large);
}
