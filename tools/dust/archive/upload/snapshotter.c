/* A snapshot is uploaded in pieces, straight from a read snapshot of the member, while the shipper goes on with the
 * log. If the member has several databases, the shipper hands none over, and copier.c takes them one by one.
 *
 *   waiting ──the shipper hands one over──────────────────────────────▶ uploading ──▶ complete ──▶ waiting
 *      └──one is due, nobody else is uploading one, and this member ───────┘  └──a failure: its pieces are deleted
 *         is the uploader or has waited long enough
 *
 * Invariants
 *   - A snapshot's point is in the archived log before its first piece is written.
 *   - Its object in snapshots/ is written last, after a listing has shown all of its pieces.
 *
 * Failure cases
 *   - The process dies: readers ignore the pieces. The same member deletes them before its next snapshot, and any
 *     member does after a day.
 *   - The target refuses to delete: snapshots go on.
 *   - The target fails: the snapshot waits, and goes on where it was (copier.c). After a long outage the read snapshot is
 *     released, so that the member does not keep old pages without end.
 *   - Two members upload one at once: both snapshots are valid.
 *   - The newest snapshot does not lead to the end of the log any more (checker.c): another one is due.
 *   - The archive is deleted: the shipper is told to begin again. */
#include "tools/dust/archive/upload/snapshotter.h"

#include <inttypes.h>

#include "tools/dust/archive/core/inventory.h"
#include "tools/dust/archive/upload/checker.h"
#include "tools/dust/archive/upload/copier.h"
#include "tools/dust/archive/upload/copy_start.h"
#include "tools/dust/archive/upload/maintenance.h"
#include "vfs/util/clock.h"
#include "vfs/util/wall_clock.h"

#define REPEAT_MS 1500u      /* a request that fails */
#define OUTAGE_MS 5000u      /* is added to the pause after a failure, while the log fails too */
#define SURVEY_SOON_MS 500u  /* while a snapshot is due */
#define STALLED_MS 15000u    /* without a new piece from another member */
#define OWN_STALLED_MS 1000u /* … from an earlier archiver of this one */
#define LOG_WAIT_MS 30000u   /* for the log to reach a snapshot's point */
#define ABANDONED_US ((uint64_t)24 * 3600 * 1000000)

struct snapshotter {
    struct destination *d;
    const struct archiver_options *options;
    struct archive archive;
    uint64_t member, tick;
    struct progress progress; /* a copy */
    bool is_last_round;       /* `--once` waits for a survey, and that copy has reached its goal */
    uint64_t attachments;     /* the last count that it has reacted to */
    struct maintenance maintenance;
    struct checker checker;

    uint64_t next_survey_ms, due_since_ms;
    uint64_t idle_until_ms, surveyed_index; /* until then there is no survey, if the log still ends there */
    bool is_upload_failing;
    uint64_t pieces_seen, pieces_seen_ms; /* of unfinished snapshots, and since when there are that many */
    struct snapshot_id failed;            /* its own last snapshot, if that was not finished */
};

/* Decides whether the shipper's uploads fail. While a target is full, no member can upload, so there might be no
 * uploader. Any member whose uploads fail therefore deletes what has expired, to make room. */
static bool log_is_failing(struct snapshotter *s)
{
    bool yes;

    destination_lock(s->d);
    yes = s->d->failures[JOB_LOG] != 0;
    destination_unlock(s->d);
    return yes;
}

/* Publishes the newest complete snapshot, or NULL for none. An uploader is then not settled until its `latest` names
 * it. */
static void note_snapshot(struct snapshotter *s, const struct snapshot_id *id)
{
    destination_lock(s->d);
    s->d->has_snapshot = id != NULL;
    s->d->snapshot = id != NULL ? *id : s->d->snapshot;
    s->d->is_settled =
        s->d->is_settled && (id == NULL || !s->progress.is_uploader || s->progress.tail.snapshot > id->index);
    destination_unlock(s->d);
}

/* ---- uploading ---- */

/* Deletes the pieces of an unfinished snapshot. A failure is not reported, because the pieces expire with the snapshots
 * around them. */
static void remove_unfinished(struct snapshotter *s, const struct snapshot_id *id, uint64_t end)
{
    if (remove_pieces(&s->archive, id, end, NULL) == DUST_OK) {
        destination_log(s->d, "deleted the pieces of the unfinished snapshot at index %" PRIu64, id->index);
    }
}

/* Has the shipper upload the log up to a version without delay, and waits for that. Returns false if the log does not
 * get there, or has a gap there. */
static bool await_log(struct snapshotter *s, struct node_version *v)
{
    uint64_t until = clock_ms() + LOG_WAIT_MS;
    struct header tail;

    do {
        destination_lock(s->d);
        tail = s->d->progress.tail;
        s->d->awaited = v->is_shared ? v->index : 0;
        s->d->urgent_index = v->index;
        destination_unlock(s->d);
        if (!v->is_shared && vid_equal(&tail.to.at.head, &v->id)) {
            v->index = tail.to.head_index; /* members can give different indexes for one version */
        }
    } while (tail.to.head_index < v->index && clock_ms() < until && destination_await_tick(s->d, &s->tick));
    destination_lock(s->d);
    s->d->urgent_index = 0;
    destination_unlock(s->d);
    return tail.to.head_index >= v->index && tail.chain_start <= v->index;
}

/* Writes the object that makes a snapshot visible, once its pieces and the log that it needs are in the archive. */
static int complete_snapshot(struct snapshotter *s, struct copier *c, struct err *e)
{
    struct manifest *m = &c->manifest;
    struct node_version first = {.index = manifest_first_point(&m->header), .is_shared = true};
    struct inventory pieces = {.at = NULL};
    struct buffer body = {.data = NULL};
    int rv = DUST_OK;

    /* The databases were copied at different indexes, so the snapshot is of no use until the log reaches the last of
     * them. */
    if (m->header.kind == OBJECT_MANIFEST && !await_log(s, &first)) {
        rv = err_set(
            e, log_is_failing(s) ? DUST_AGAIN : DUST_BUSY, "the archive's log has not reached the end of the snapshot");
    } else if (m->header.kind == OBJECT_MANIFEST && !manifest_encode(m, &body)) {
        rv = out_of_memory(e);
    }

    /* Something may have deleted pieces during the upload, so list them first. */
    if (rv == DUST_OK) {
        rv = inventory_load(&s->archive, &pieces, e);
    }
    if (rv == DUST_OK) {
        rv = inventory_check(&s->archive, &pieces, m, e);
    }
    if (rv == DUST_CORRUPT) {
        rv = err_set(e, DUST_IO, "pieces of the snapshot were deleted or damaged while it was being uploaded");
    }
    if (rv == DUST_OK) {
        rv = archive_put(
            &s->archive, name_of_snapshot(s->archive.generation.number, &c->id), &m->header, &body, PUT_REPLACE, e);
    }
    inventory_free(&pieces);
    buffer_free(&body);
    return rv;
}

static int complete_despite_outages(struct snapshotter *s, struct copier *c, struct err *e)
{
    struct err why;
    int rv;

    do {
        rv = complete_snapshot(s, c, &why);
    } while (copier_tries_again(c, rv, &why));
    return rv == DUST_OK ? rv : err_set(e, rv, "%s", why.text);
}

/* Uploads a whole snapshot of what copy_start_take has given, and closes `db`. */
static int upload(struct snapshotter *s, sqlite3 *db, const struct pinned *pinned, const struct source_list *list,
    const struct snapshot_id *previous, struct err *e)
{
    const struct node_version *v = &pinned->version;
    struct copier c = {.d = s->d,
        .archive = &s->archive,
        .id = {v->index, wall_clock_us(), s->member},
        .begun_ms = clock_ms(),
        .doubts_pieces = s->checker.damage == DAMAGE_SNAPSHOT};
    int rv;

    if (previous != NULL && previous->index == c.id.index && previous->time_us >= c.id.time_us) {
        c.id.time_us = previous->time_us + 1; /* a replacement has to be listed last, whatever the clocks say */
    }
    c.manifest.header = (struct header){.kind = v->is_shared ? OBJECT_MANIFEST : OBJECT_SNAPSHOT,
        .member = s->member,
        .written_us = c.id.time_us,
        .to = {{.index = v->index, .head = v->id, .is_shared = v->is_shared}, v->index, v->time_us, v->time_us},
        .page_size = pinned->page_size,
        .n_pages = pinned->n_pages};
    if (!s->is_upload_failing && v->is_shared) {
        destination_log(
            s->d, "uploading a snapshot at index %" PRIu64 ", of the databases that have changed", v->index);
    } else if (!s->is_upload_failing) {
        destination_log(s->d, "uploading a snapshot at index %" PRIu64 ", of %" PRIu64 " bytes", v->index,
            (uint64_t)pinned->n_pages * pinned->page_size);
    }

    /* The snapshot counts as failed until it is complete, so that its pieces are deleted before the next attempt. */
    s->failed = c.id;
    s->is_upload_failing = true;
    s->next_survey_ms = s->idle_until_ms = s->due_since_ms = 0;
    rv = v->is_shared ? copier_add_all(&c, v, list, previous, e) : copier_add_pinned(&c, db, pinned, "", e);
    sqlite3_close(db);
    if (rv == DUST_FULL && c.pieces > 1) {
        remove_unfinished(s, &c.id, c.pieces); /* the log needs the room */
    }
    if (rv == DUST_OK) {
        rv = complete_despite_outages(s, &c, e);
    }
    if (rv == DUST_OK) {
        s->is_upload_failing = false;
        ages_note_newest(&s->maintenance.ages, &c.id, true);
        note_snapshot(s, &c.id);
        destination_log(s->d, "the snapshot at index %" PRIu64 " is complete", c.id.index);
    }
    manifest_free(&c.manifest);
    return rv;
}

/* Takes a snapshot of the member, and uploads it once the archived log has reached its point. */
static int take_snapshot(struct snapshotter *s, const struct snapshot_id *previous, struct err *e)
{
    struct source_list list = {.at = NULL};
    struct pinned pinned;
    sqlite3 *db;
    int rv = copy_start_take(s->options, &db, &pinned, &list, e);

    /* DUST_BUSY says that the member is not ready, whereas DUST_AGAIN would count as an outage of the target. */
    if (rv == DUST_AGAIN) {
        rv = DUST_BUSY;
    }
    if (rv == DUST_OK && await_log(s, &pinned.version)) {
        rv = upload(s, db, &pinned, &list, previous, e);
    } else {
        sqlite3_close(db);
    }
    source_list_free(&list);
    return rv;
}

/* ---- deciding ---- */

/* Decides whether a new snapshot is needed: none leads to the end of the log, or the newest is old and the log has
 * grown since. */
static bool is_due(const struct snapshotter *s, const struct snapshot_id *newest)
{
    const struct header *tail = &s->progress.tail;

    return newest == NULL || newest->index < tail->chain_start || checker_wants_snapshot(&s->checker, tail) ||
           (tail->to.head_index > newest->index &&
               ages_is_due(&s->maintenance.ages, maintenance_snapshot_every_ms(&s->maintenance)));
}

static bool is_unfinished(
    const struct snapshotter *s, const struct snapshot_list *complete, const struct snapshot_id *id)
{
    return snapshot_list_find(complete, id) == NULL && !snapshot_id_equal(id, &s->failed);
}

/* Decides whether another archiver is uploading a snapshot, by whether an unfinished one has grown lately. */
static bool another_is_uploading(
    struct snapshotter *s, const struct snapshot_list *complete, const struct snapshot_list *pieces)
{
    uint64_t count = 0, stalled_after_ms = OWN_STALLED_MS;
    uint64_t least_index = complete->n != 0 ? complete->at[complete->n - 1].id.index + 1 : 0;

    for (const struct listed_snapshot *p = pieces->at; p < pieces->at + pieces->n; p++) {
        if (is_unfinished(s, complete, &p->id) && p->id.index >= least_index) {
            count += p->pieces;
            stalled_after_ms = p->id.member != s->member ? STALLED_MS : stalled_after_ms;
        }
    }
    if (count != s->pieces_seen) {
        s->pieces_seen = count;
        s->pieces_seen_ms = clock_ms();
    }
    return count != 0 && clock_ms() - s->pieces_seen_ms < stalled_after_ms;
}

/* Deletes the pieces of unfinished snapshots: this member's own, and other members' after a day. With several databases
 * it spares older pieces, because those of an expired snapshot may still be in use. */
static void remove_abandoned(
    struct snapshotter *s, const struct snapshot_list *complete, const struct snapshot_list *pieces)
{
    uint64_t least_index =
        s->progress.tail.to.at.is_shared && complete->n != 0 ? complete->at[complete->n - 1].id.index + 1 : 0;

    for (const struct listed_snapshot *p = pieces->at; p < pieces->at + pieces->n; p++) {
        bool is_unused = p->id.index >= least_index || (s->is_upload_failing && snapshot_id_equal(&p->id, &s->failed));

        if (snapshot_list_find(complete, &p->id) == NULL && is_unused &&
            (p->id.member == s->member || p->id.time_us + ABANDONED_US < wall_clock_us())) {
            remove_unfinished(s, &p->id, p->end);
        }
    }
}

/* Takes the snapshot that is due, unless another archiver is doing so, or has completed one since the survey. An idle
 * archiver leaves it to the uploader for a while. */
static int take_snapshot_unless_another_does(struct snapshotter *s, size_t n_complete, struct err *e)
{
    struct snapshot_list pieces = {.at = NULL}, complete = {.at = NULL};
    bool is_ours = s->progress.is_uploader || s->is_last_round || clock_ms() - s->due_since_ms >= STALLED_MS;
    int rv = archive_list_pieces(&s->archive, 0, &pieces, e);

    /* The complete snapshots are listed again after the pieces, so that none is taken for an unfinished one. */
    if (rv == DUST_OK) {
        rv = archive_list_snapshots(&s->archive, &complete, e);
    }
    if (rv == DUST_OK && !another_is_uploading(s, &complete, &pieces) && is_ours && complete.n <= n_complete) {
        remove_abandoned(s, &complete, &pieces);
        rv = take_snapshot(s, complete.n != 0 ? &complete.at[complete.n - 1].id : NULL, e);
    }
    snapshot_list_free(&pieces);
    snapshot_list_free(&complete);
    return rv;
}

/* Checks that the generation still exists. If not, it tells the shipper to attach again, and returns DUST_NOTFOUND. */
static int check_generation(struct snapshotter *s, struct err *e)
{
    struct header h;
    int rv = archive_get(&s->archive, name_of_cluster(s->archive.generation.number), &h, NULL, e);

    if (is_damage(rv)) {
        destination_lock(s->d);
        s->d->must_attach = true;
        s->d->has_snapshot = false;
        destination_unlock(s->d);
        return DUST_NOTFOUND;
    }
    return rv;
}

/* Plans the next survey, after one that has found nothing to do. */
static void plan_next_survey(struct snapshotter *s)
{
    s->due_since_ms = 0;
    s->is_upload_failing = false;
    s->next_survey_ms = clock_ms() + checker_pause_ms(&s->checker, true);
    s->idle_until_ms = clock_ms() + checker_pause_ms(&s->checker, false);
    s->surveyed_index = s->progress.tail.to.at.index;
    destination_lock(s->d);
    s->d->thorough_rounds += s->is_last_round;
    destination_unlock(s->d);
}

/* Looks at the archive, and does what is due: the review of the retention, the check, the expiry and a new snapshot. */
static int survey(struct snapshotter *s, struct err *e)
{
    struct snapshot_list complete = {.at = NULL};
    const struct snapshot_id *newest;
    struct err check_error;
    int checked, rv = check_generation(s, e);

    if (rv == DUST_OK) {
        rv = archive_list_snapshots(&s->archive, &complete, e);
    }
    if (rv == DUST_OK) {
        rv = maintenance_review(&s->maintenance, &complete, e);
    }
    if (rv != DUST_OK) {
        snapshot_list_free(&complete);
        return rv;
    }
    newest = complete.n != 0 ? &complete.at[complete.n - 1].id : NULL;
    note_snapshot(s, newest);
    if (newest != NULL) {
        ages_note_newest(&s->maintenance.ages, newest, false);
    }
    /* A check that cannot be finished must not hold up the expiry or a snapshot. */
    checked = checker_run(&s->checker, &s->progress.tail, newest, &check_error);
    if (checked == DUST_OK && !s->is_last_round) {
        checker_check_history(&s->checker, &complete);
    }
    if (s->progress.is_uploader || s->is_last_round || log_is_failing(s)) {
        rv = maintenance_expire(&s->maintenance, &complete, s->is_last_round, e);
    }
    if (is_due(s, newest) && (rv == DUST_OK || rv == DUST_CORRUPT)) { /* a new snapshot will replace a damaged base */
        int taken;

        /* Look again soon while a snapshot is due, but less often the longer that lasts. */
        if (s->due_since_ms == 0) {
            s->due_since_ms = clock_ms();
        }
        s->next_survey_ms = clock_ms() + SURVEY_SOON_MS + (clock_ms() - s->due_since_ms) / 20;
        s->idle_until_ms = 0;
        taken = take_snapshot_unless_another_does(s, complete.n, rv == DUST_OK ? e : NULL);
        if (rv == DUST_OK) {
            rv = taken;
        }
    } else if (rv == DUST_OK && checked != DUST_OK) {
        rv = err_set(e, checked, "%s", check_error.text);
    } else if (rv == DUST_OK) {
        plan_next_survey(s);
    }
    snapshot_list_free(&complete);
    return rv;
}

/* ---- the thread ---- */

/* Copies the shared state, and takes a snapshot that was handed over. Returns whether there is anything to do. */
static bool copy_shared_state(struct snapshotter *s, sqlite3 **handed, struct pinned *pinned)
{
    struct destination *d = s->d;
    const struct progress *now = &d->progress;
    bool has_changed, is_wanted, is_possible, is_failing;

    destination_lock(d);
    is_failing = d->failures[JOB_LOG] != 0; /* then the shipper attaches again for each attempt */
    has_changed = (now->attachments != s->attachments && !is_failing) ||
                  now->tail.chain_start != s->progress.tail.chain_start || now->is_uploader != s->progress.is_uploader;
    s->is_last_round = d->archiver->is_thorough && destination_has_reached_goal(d);
    is_wanted = s->is_last_round && d->thorough_rounds == 0;
    is_possible = now->has_tail && !d->is_refused && !d->is_looking;
    s->progress = *now;
    s->attachments = is_failing ? s->attachments : now->attachments;
    *handed = d->handed;
    *pinned = d->handed_snapshot;
    d->handed = NULL;
    destination_unlock(d);

    /* What was learned about one generation does not hold for another. */
    if (s->archive.generation.number != s->progress.generation.number) {
        s->maintenance = (struct maintenance){.d = d, .archive = &s->archive, .member = s->member};
        s->checker = (struct checker){.d = d, .archive = &s->archive, .maintenance = &s->maintenance};
        has_changed = true;
    }
    s->archive.generation = s->progress.generation;
    if (has_changed || (is_wanted && s->due_since_ms == 0)) {
        s->next_survey_ms = s->idle_until_ms = 0;
    }

    /* A survey is due after the short pause if the log has grown or is failing, and otherwise after the long one. */
    return *handed != NULL ||
           (is_possible && clock_ms() >= s->next_survey_ms &&
               (clock_ms() >= s->idle_until_ms || is_failing || s->progress.tail.to.at.index != s->surveyed_index));
}

/* Decides whether it is time for another attempt. Each attempt repeats its requests. In an outage, the shipper's single
 * ones are enough to notice the end. */
static bool may_retry(struct snapshotter *s, int last_result, uint64_t retry_ms)
{
    bool is_outage = last_result == DUST_AGAIN && log_is_failing(s);

    return destination_may_retry(s->d, JOB_SNAPSHOTS, is_outage ? retry_ms + OUTAGE_MS : retry_ms);
}

/* The snapshotter's thread: at each tick it uploads a snapshot that the shipper has handed over, or sees whether one is
 * due. */
void *snapshotter_run(void *destination)
{
    struct destination *d = destination;
    struct snapshotter s = {.d = d, .options = d->archiver->options};
    uint64_t retry_ms = 0;
    struct err e;
    int rv = archive_open(
        &s.archive, d->url, &s.options->keys, &d->archiver->stopping, (struct retries){.for_ms = REPEAT_MS}, &e);

    if (rv != DUST_OK) {
        destination_note_result(d, JOB_SNAPSHOTS, rv, &e);
        return NULL;
    }
    destination_lock(d);
    s.member = d->archiver->head.member;
    destination_unlock(d);
    while (destination_await_tick(d, &s.tick)) {
        struct pinned pinned;
        sqlite3 *handed;

        if (copy_shared_state(&s, &handed, &pinned) && (handed != NULL || may_retry(&s, rv, retry_ms))) {
            rv = handed != NULL ? upload(&s, handed, &pinned, NULL, NULL, &e) : survey(&s, &e);
            /* A survey that only waits does not show that snapshots work again. */
            retry_ms = rv != DUST_OK || !s.is_upload_failing ? destination_note_result(d, JOB_SNAPSHOTS, rv, &e) : 0;
        }
    }
    archive_close(&s.archive);
    return NULL;
}
