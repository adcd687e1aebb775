/* A snapshot is uploaded in pieces, straight from a read snapshot of the member, while the shipper goes on with the
 * log.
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
 * member does after a day.
 *   - The target fails: each request is repeated a few times. Then the read snapshot is released, so that the member
 *     does not keep old pages during an outage.
 *   - Two members upload one at once: both snapshots are valid.
 *   - The archive is deleted: the shipper is told to begin again. */
#include "tools/archive/snapshotter.h"

#include <inttypes.h>

#include "tools/archive/destination.h"
#include "tools/archive/expiry.h"
#include "tools/archive/generations.h"
#include "tools/archive/source.h"
#include "vfs/util/clock.h"
#include "vfs/util/wall_clock.h"

#define PIECE_ATTEMPTS 5
#define SURVEY_MS 60000u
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
    struct expiry expiry;

    uint64_t next_survey_ms, due_since_ms;
    uint64_t pieces_seen, pieces_seen_ms; /* of unfinished snapshots, and since when there are that many */
    struct snapshot_id failed;            /* its own last snapshot, if that was not finished */
};

static bool is_thorough(struct snapshotter *s)
{
    bool yes;

    destination_lock(s->d);
    yes = s->d->archiver->is_thorough && destination_has_reached_goal(s->d);
    destination_unlock(s->d);
    return yes;
}

/* While a target is full, no member can upload, so there might be no uploader. Any member whose uploads fail
 * therefore deletes what has expired, to make room. */
static bool log_is_failing(struct snapshotter *s)
{
    bool yes;

    destination_lock(s->d);
    yes = s->d->failures[JOB_LOG] != 0;
    destination_unlock(s->d);
    return yes;
}

static void note_snapshot(struct snapshotter *s, const struct snapshot_id *id)
{
    destination_lock(s->d);
    s->d->has_snapshot = id != NULL;
    s->d->snapshot = id != NULL ? *id : s->d->snapshot;
    s->d->is_settled =
        s->d->is_settled && (id == NULL || !s->progress.is_uploader || s->progress.tip.snapshot > id->index);
    destination_unlock(s->d);
}

/* ---- uploading ---- */

static int upload_pieces(
    struct snapshotter *s, sqlite3 *db, const struct snapshot_id *id, struct header h, struct err *e)
{
    uint32_t per_piece = (uint32_t)(OBJECT_BODY_MAX / h.page_size);
    struct buffer pages = {.data = NULL};
    int rv = buffer_reserve(&pages, OBJECT_BODY_MAX) ? DUST_OK : out_of_memory(e);

    h.kind = OBJECT_PAGES;
    for (uint64_t piece = 0; rv == DUST_OK && piece < snapshot_pieces(&h); piece++) {
        uint32_t done = (uint32_t)piece * per_piece,
                 count = h.n_pages - done < per_piece ? h.n_pages - done : per_piece;

        pages.len = (size_t)count * h.page_size;
        rv = atomic_load(&s->d->archiver->stopping) ? err_set(e, DUST_INTERRUPTED, "interrupted")
                                                    : s->options->api->read_pages(db, done + 1, count, pages.data, e);
        if (rv == DUST_OK) {
            rv = archive_put(
                &s->archive, name_of_piece(s->archive.generation.number, id, piece), &h, &pages, PUT_REPLACE, e);
        }
        if (rv == DUST_OK) {
            destination_lock(s->d);
            s->d->moved_ms = clock_ms();
            destination_unlock(s->d);
        }
    }
    buffer_free(&pages);
    buffer_free(&s->archive.stored);
    return rv;
}

/* Sets *end to the number after the last piece that is there. */
static int count_pieces(
    struct snapshotter *s, const struct snapshot_id *id, uint64_t *pieces, uint64_t *end, struct err *e)
{
    struct snapshot_list all = {.at = NULL};
    int rv = archive_list_pieces(&s->archive, id->index, &all, e);
    const struct listed_snapshot *found = snapshot_list_find(&all, id);

    *pieces = found != NULL ? found->pieces : 0;
    *end = found != NULL ? found->end : 0;
    snapshot_list_free(&all);
    return rv;
}

/* Closes `db`. */
static int upload(struct snapshotter *s, sqlite3 *db, const struct pinned *pinned, struct err *e)
{
    const struct node_version *v = &pinned->version;
    struct snapshot_id id = {v->index, wall_clock_us(), s->member};
    struct header h = {.kind = OBJECT_SNAPSHOT,
        .member = s->member,
        .written_us = id.time_us,
        .to = {{.index = v->index, .head = v->id}, v->index, v->time_us, v->time_us},
        .page_size = pinned->page_size,
        .n_pages = pinned->n_pages};
    uint64_t pieces, end;
    int rv;

    destination_log(s->d, "uploading a snapshot at index %" PRIu64 ", of %" PRIu64 " bytes", id.index,
        (uint64_t)h.n_pages * h.page_size);
    s->failed = id;
    s->next_survey_ms = s->due_since_ms = 0;
    rv = upload_pieces(s, db, &id, h, e);
    sqlite3_close(db);
    rv = rv == DUST_OK ? count_pieces(s, &id, &pieces, &end, e) : rv;
    if (rv == DUST_OK && pieces != snapshot_pieces(&h)) {
        rv = err_set(e, DUST_IO, "pieces of the snapshot were deleted while it was being uploaded");
    }
    if (rv != DUST_OK) {
        if (rv == DUST_FULL && count_pieces(s, &id, &pieces, &end, NULL) == DUST_OK) {
            remove_pieces(&s->archive, &id, end, NULL); /* the log needs the room */
        }
        return rv;
    }
    rv = archive_put(&s->archive, name_of_snapshot(s->archive.generation.number, &id), &h, NULL, PUT_REPLACE, e);
    if (rv == DUST_OK) {
        note_snapshot(s, &id);
        destination_log(s->d, "the snapshot at index %" PRIu64 " is complete", id.index);
    }
    return rv;
}

/* Returns false if the log does not get there, or has a gap there. */
static bool await_log(struct snapshotter *s, struct node_version *v)
{
    uint64_t until = clock_ms() + LOG_WAIT_MS;
    struct header tip;

    do {
        destination_lock(s->d);
        tip = s->d->progress.tip;
        destination_unlock(s->d);
        if (vid_equal(&tip.to.at.head, &v->id)) {
            v->index = tip.to.head_index; /* members can give different indexes for one version */
        }
    } while (tip.to.head_index < v->index && clock_ms() < until && destination_await_tick(s->d, &s->tick));
    return tip.to.head_index >= v->index && tip.chain_start <= v->index;
}

static int take_snapshot(struct snapshotter *s, struct err *e)
{
    struct pinned pinned;
    sqlite3 *db;
    int rv = source_open_pinned(s->options, &db, &pinned, e);

    if (rv == DUST_OK && await_log(s, &pinned.version)) {
        return upload(s, db, &pinned, e);
    }
    sqlite3_close(db);
    return rv;
}

/* ---- deciding ---- */

static bool is_due(const struct snapshotter *s, const struct snapshot_id *newest)
{
    const struct header *tip = &s->progress.tip;

    return newest == NULL || newest->index < tip->chain_start ||
           (tip->to.head_index > newest->index &&
               wall_clock_us() >= newest->time_us + s->options->snapshot_every_ms * 1000);
}

static bool is_unfinished(
    const struct snapshotter *s, const struct snapshot_list *complete, const struct snapshot_id *id)
{
    return snapshot_list_find(complete, id) == NULL && !snapshot_id_equal(id, &s->failed);
}

/* Has an unfinished snapshot grown lately? */
static bool another_is_uploading(
    struct snapshotter *s, const struct snapshot_list *complete, const struct snapshot_list *pieces)
{
    uint64_t count = 0, patience_ms = OWN_STALLED_MS;
    uint64_t newest_us = complete->n != 0 ? complete->at[complete->n - 1].id.time_us : 0;

    for (const struct listed_snapshot *p = pieces->at; p < pieces->at + pieces->n; p++) {
        if (is_unfinished(s, complete, &p->id) && p->id.time_us > newest_us) {
            count += p->pieces;
            patience_ms = p->id.member != s->member ? STALLED_MS : patience_ms;
        }
    }
    if (count != s->pieces_seen) {
        s->pieces_seen = count;
        s->pieces_seen_ms = clock_ms();
    }
    return count != 0 && clock_ms() - s->pieces_seen_ms < patience_ms;
}

static int remove_abandoned(
    struct snapshotter *s, const struct snapshot_list *complete, const struct snapshot_list *pieces, struct err *e)
{
    int rv = DUST_OK;

    for (const struct listed_snapshot *p = pieces->at; rv == DUST_OK && p < pieces->at + pieces->n; p++) {
        if (snapshot_list_find(complete, &p->id) == NULL &&
            (p->id.member == s->member || p->id.time_us + ABANDONED_US < wall_clock_us())) {
            rv = remove_pieces(&s->archive, &p->id, p->end, e);
        }
    }
    return rv;
}

/* The complete snapshots are listed again after the pieces, so that none is taken for an unfinished one. */
static int take_snapshot_unless_another_does(struct snapshotter *s, size_t n_complete, struct err *e)
{
    struct snapshot_list pieces = {.at = NULL}, complete = {.at = NULL};
    bool is_ours = s->progress.is_uploader || is_thorough(s) || clock_ms() - s->due_since_ms >= STALLED_MS;
    int rv = archive_list_pieces(&s->archive, 0, &pieces, e);

    rv = rv == DUST_OK ? archive_list_snapshots(&s->archive, &complete, e) : rv;
    if (rv == DUST_OK && !another_is_uploading(s, &complete, &pieces) && is_ours && complete.n <= n_complete) {
        rv = remove_abandoned(s, &complete, &pieces, e);
        rv = rv == DUST_OK ? take_snapshot(s, e) : rv;
    }
    snapshot_list_free(&pieces);
    snapshot_list_free(&complete);
    return rv;
}

/* Reports a later generation that has transactions. */
static int check_for_successor(struct snapshotter *s, struct err *e)
{
    unsigned own = s->archive.generation.number, successor = 0;
    struct numbers all = {.at = NULL};
    int rv = archive_list_generations(&s->archive, &all, e);
    struct err why;

    for (size_t i = numbers_up_to(&all, own); rv == DUST_OK && i < all.n; i++) {
        struct tip tip;

        rv = generation_tip(&s->archive, (unsigned)all.at[i], &tip, e);
        successor = tip_has_transactions(&tip) ? (unsigned)all.at[i] : successor;
    }
    numbers_free(&all);
    if (rv == DUST_OK) {
        err_set(&why, DUST_EXISTS,
            "another cluster was restored from this archive, and has written to it as generation %u. This one is still "
            "archived, as generation %u, but a restore has to choose. Give each cluster a new URL",
            successor, own);
        destination_note_result(s->d, JOB_GENERATION, successor != 0 ? DUST_EXISTS : DUST_OK, &why);
    }
    return rv;
}

/* DUST_NOTFOUND: the generation is gone. */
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
    return rv == DUST_OK ? check_for_successor(s, e) : rv;
}

static uint64_t survey_pause_ms(const struct archiver_options *o)
{
    uint64_t ms = (o->snapshot_every_ms < o->keep_ms ? o->snapshot_every_ms : o->keep_ms) / 4;

    return ms < SURVEY_MS ? ms : SURVEY_MS;
}

static int survey(struct snapshotter *s, struct err *e)
{
    uint64_t now_us = wall_clock_us(), keep_us = s->options->keep_ms * 1000;
    struct snapshot_list complete = {.at = NULL};
    const struct snapshot_id *newest;
    bool is_last_round = is_thorough(s);
    int rv = check_generation(s, e);

    rv = rv == DUST_OK ? archive_list_snapshots(&s->archive, &complete, e) : rv;
    if (rv != DUST_OK) {
        snapshot_list_free(&complete);
        return rv;
    }
    newest = complete.n != 0 ? &complete.at[complete.n - 1].id : NULL;
    note_snapshot(s, newest);
    if (s->progress.is_uploader || is_last_round || log_is_failing(s)) {
        rv = expiry_run(&s->expiry, &s->archive, &complete, now_us > keep_us ? now_us - keep_us : 0, e);
    }
    if (is_due(s, newest) && (rv == DUST_OK || rv == DUST_CORRUPT)) { /* a new snapshot will replace a damaged base */
        int taken;

        s->due_since_ms = s->due_since_ms != 0 ? s->due_since_ms : clock_ms();
        s->next_survey_ms = clock_ms() + SURVEY_SOON_MS + (clock_ms() - s->due_since_ms) / 20;
        taken = take_snapshot_unless_another_does(s, complete.n, rv == DUST_OK ? e : NULL);
        rv = rv == DUST_OK ? taken : rv;
    } else if (rv == DUST_OK) {
        s->due_since_ms = 0;
        s->next_survey_ms = clock_ms() + survey_pause_ms(s->options);
        destination_lock(s->d);
        s->d->thorough_rounds += is_last_round;
        destination_unlock(s->d);
    }
    snapshot_list_free(&complete);
    return rv;
}

/* ---- the thread ---- */

static bool must_pause(void *ctx)
{
    struct snapshotter *s = ctx;
    bool yes;

    destination_lock(s->d);
    yes = s->d->handed != NULL || atomic_load(&s->d->archiver->stopping);
    destination_unlock(s->d);
    return yes;
}

/* Copies the shared state, and takes a snapshot that was handed over. Returns whether there is anything to do. */
static bool look_around(struct snapshotter *s, sqlite3 **handed, struct pinned *pinned)
{
    struct destination *d = s->d;
    const struct progress *now = &d->progress;
    bool has_changed, is_wanted, is_possible;

    destination_lock(d);
    has_changed = now->attachments != s->progress.attachments || now->tip.chain_start != s->progress.tip.chain_start ||
                  now->is_uploader != s->progress.is_uploader;
    is_wanted = d->archiver->is_thorough && destination_has_reached_goal(d) && d->thorough_rounds == 0;
    is_possible = now->has_tip && !d->is_refused && !d->is_looking;
    s->progress = *now;
    *handed = d->handed;
    *pinned = d->handed_snapshot;
    d->handed = NULL;
    destination_unlock(d);
    if (s->archive.generation.number != s->progress.generation.number) {
        s->expiry = (struct expiry){.must_pause = must_pause, .ctx = s};
    }
    s->archive.generation = s->progress.generation;
    if (has_changed || (is_wanted && s->due_since_ms == 0)) {
        s->next_survey_ms = 0;
    }
    return *handed != NULL || (is_possible && clock_ms() >= s->next_survey_ms);
}

void *snapshotter_run(void *destination)
{
    struct destination *d = destination;
    struct snapshotter s = {.d = d, .options = d->archiver->options};
    uint64_t retry_ms = 0;
    struct err e;
    int rv = archive_open(&s.archive, d->url, &s.options->keys, &d->archiver->stopping, PIECE_ATTEMPTS, &e);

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

        if (look_around(&s, &handed, &pinned) && (handed != NULL || clock_ms() >= retry_ms)) {
            rv = handed != NULL ? upload(&s, handed, &pinned, &e) : survey(&s, &e);
            retry_ms = destination_note_result(d, JOB_SNAPSHOTS, rv, &e);
        }
    }
    archive_close(&s.archive);
    return NULL;
}
