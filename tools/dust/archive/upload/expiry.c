/* The base is the newest snapshot that is older than the retention. Every kept point can be reached from it or from a
 * later snapshot, so only what comes before the base is deleted. An earlier generation goes as a whole, once its
 * cluster has been silent for its own retention and for this one's.
 *
 * Invariants
 *   - Nothing is deleted unless the base has all of its pieces.
 *   - A piece stays while a kept snapshot uses it, however old it is.
 *   - `oldest` names the base before the first deletion, so readers can tell what has expired from what is missing.
 *   - The objects in snapshots/ go first. So every point after a remaining snapshot can be restored.
 *   - Generations go oldest first, because a restore by time finds each through the one after it.
 *   - The log says what is deleted before anything is.
 *
 * Failure cases
 *   - The process ends halfway, or the target refuses to delete: the next run goes on.
 *   - The target is too full for `oldest`: it is written after the deletions.
 *   - Two members expire at once: both delete the same objects. */
#include "tools/dust/archive/upload/expiry.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "tools/dust/archive/core/generations.h"
#include "tools/dust/archive/core/inventory.h"
#include "tools/dust/archive/core/pieces.h"
#include "tools/dust/archive/core/retention.h"
#include "vfs/util/clock.h"
#include "vfs/util/quantity.h"
#include "vfs/util/wall_clock.h"

/* One series of deletions. */
struct removal {
    struct expiry *expiry;
    struct archive *archive;
    char what[256];
    bool is_logged;
    struct snapshot_list snapshots;
    struct inventory pieces;
    uint64_t log_start; /* no log object has an earlier name */
};

static void log_once(struct removal *r)
{
    if (!r->is_logged) {
        r->expiry->log(r->expiry->ctx, r->what);
    }
    r->is_logged = true;
}

/* Deletes one object of a series, unless the expiry has to pause. */
static int remove_one(struct removal *r, struct name name, struct err *e)
{
    int rv;

    if (r->expiry->must_pause(r->expiry->ctx)) {
        return err_set(e, DUST_INTERRUPTED, "interrupted");
    }

    /* The series is logged before it begins. After a failed run it is logged only once a deletion works, so that a
     * target which refuses does not fill the log. */
    if (!r->expiry->is_stuck) {
        log_once(r);
    }
    rv = archive_remove(r->archive, name, e);
    if (rv == DUST_OK) {
        log_once(r);
    }
    return rv;
}

int remove_pieces(struct archive *a, const struct snapshot_id *id, uint64_t end, struct err *e)
{
    int rv = DUST_OK;

    while (rv == DUST_OK && end-- > 0) {
        rv = archive_remove(a, name_of_piece(a->generation.number, id, end), e);
    }
    return rv;
}

static int list_snapshots(struct removal *r, struct err *e)
{
    int rv = archive_list_snapshots(r->archive, &r->snapshots, e);

    return rv == DUST_OK ? inventory_load(r->archive, &r->pieces, e) : rv;
}

static void removal_free(struct removal *r)
{
    snapshot_list_free(&r->snapshots);
    inventory_free(&r->pieces);
}

/* Deletes the snapshots before `index`, and the log objects up to it, except the last `spared` of those. */
static int remove_before(struct removal *r, uint64_t index, size_t spared, struct err *e)
{
    unsigned number = r->archive->generation.number;
    struct numbers log = {.at = NULL};
    int rv = DUST_OK;

    for (size_t i = 0; rv == DUST_OK && i < r->snapshots.n && r->snapshots.at[i].id.index < index; i++) {
        rv = remove_one(r, name_of_snapshot(number, &r->snapshots.at[i].id), e);
    }
    for (size_t i = 0; rv == DUST_OK && i < r->pieces.n && r->pieces.at[i].index < index; i++) {
        rv = r->pieces.at[i].is_needed ? DUST_OK : remove_one(r, r->pieces.at[i].name, e);
    }
    if (rv == DUST_OK) {
        rv = archive_list_log(r->archive, r->log_start, index, SIZE_MAX, &log, e);
    }
    for (size_t i = 0; rv == DUST_OK && i + spared < log.n; i++) {
        rv = remove_one(r, name_of_log(number, log.at[i]), e);
        if (rv == DUST_OK && i + 1 < log.n) {
            r->log_start = log.at[i + 1];
        }
    }
    numbers_free(&log);
    return rv;
}

/* ---- within a generation ---- */

/* Reads a snapshot's header, and marks its pieces as needed. DUST_CORRUPT: it is damaged, or lacks pieces. */
static int get_whole_snapshot(
    struct archive *a, const struct snapshot_id *id, struct inventory *pieces, struct header *h, struct err *e)
{
    struct name name = name_of_snapshot(a->generation.number, id);
    struct manifest m = {.copies = NULL};
    int rv = snapshot_get(a, id, &m, e);

    if (rv == DUST_OK && !inventory_claim_all(pieces, &m)) {
        rv = err_set(e, DUST_CORRUPT, "pieces of %s are missing", name.text);
    }
    *h = m.header;
    manifest_free(&m);
    if (is_damage(rv)) {
        err_add(e, ", so nothing older is deleted for now. Run `dust verify`");
        return DUST_CORRUPT;
    }
    return rv;
}

/* Marks the pieces of the other snapshots that are kept as needed. If two members took snapshots at once, a later one
 * can use old pieces that the base does not. */
static int claim_for_later_snapshots(struct removal *r, const struct snapshot_id *base, struct err *e)
{
    struct header unused;
    int rv = DUST_OK;

    for (size_t i = 0; rv == DUST_OK && i < r->snapshots.n; i++) {
        const struct snapshot_id *id = &r->snapshots.at[i].id;

        if (id->index >= base->index && !snapshot_id_equal(id, base)) {
            rv = get_whole_snapshot(r->archive, id, &r->pieces, &unused, e);

            /* A damaged later snapshot does not hold up the expiry, since the base leads to its points too. */
            if (rv == DUST_CORRUPT) {
                rv = DUST_OK;
            }
        }
    }
    return rv;
}

/* Writes `oldest` for the base, unless it names that snapshot or a later one already. */
static int mark_oldest(struct archive *a, const struct header *base, struct err *e)
{
    struct name name = name_in_generation(a->generation.number, "oldest");
    struct header h;
    int rv = archive_get(a, name, &h, NULL, e);

    if (!is_damage(rv) && (rv != DUST_OK || h.to.at.index >= base->to.at.index)) {
        return rv;
    }
    h = *base;
    h.kind = OBJECT_OLDEST;
    return archive_put(a, name, &h, NULL, PUT_REPLACE, e);
}

/* Lists the first two log objects up to the index. It begins where the last run ended, and so passes over none of the
 * markers that deletions leave in a bucket with versions. If that object has gone, the log may have been begun again. */
static int list_first_objects(struct removal *r, uint64_t index, struct numbers *log, struct err *e)
{
    int rv = archive_list_log(r->archive, r->log_start, index, 2, log, e);

    if (rv == DUST_OK && r->log_start != 0 && (log->n == 0 || log->at[0] != r->log_start)) {
        log->n = 0;
        rv = archive_list_log(r->archive, 0, index, 2, log, e);
    }
    r->log_start = log->n != 0 ? log->at[0] : 0;
    return rv;
}

/* Deletes the snapshots, pieces and log objects of this generation that come before the base. */
static int expire_before(struct expiry *x, struct archive *a, const struct expiry_limits *limits, struct err *e)
{
    const struct snapshot_id *base = limits->base.id;
    struct removal r = {.expiry = x, .archive = a, .log_start = x->log_start};
    struct numbers log = {.at = NULL};
    char time[TIME_TEXT_SIZE], keep[DURATION_TEXT_SIZE];
    struct header h;
    bool has_work;
    int rv = list_snapshots(&r, e);

    if (rv == DUST_OK) {
        rv = list_first_objects(&r, base->index, &log, e);
    }
    snprintf(r.what, sizeof r.what,
        "deleting the snapshots and transactions before index %" PRIu64 " (%s), because the retention is %s",
        base->index, time_text(base->time_us, time), duration_text(limits->keep_ms, keep));

    /* The log object that holds the base stays, so there is work only if a second one was listed, or an older piece. */
    has_work = rv == DUST_OK && (log.n > 1 || (r.pieces.n != 0 && r.pieces.at[0].index < base->index));

    /* Make sure that the base is whole, and mark the pieces that have to stay. */
    if (has_work) {
        rv = get_whole_snapshot(a, base, &r.pieces, &h, e);
    }
    if (has_work && rv == DUST_OK) {
        rv = claim_for_later_snapshots(&r, base, e);
    }
    if (has_work && rv == DUST_OK) {
        int marked = mark_oldest(a, &h, e);

        /* `oldest` is written before the deletions, unless the target is too full for it. */
        rv = marked == DUST_FULL ? DUST_OK : marked;
        if (rv == DUST_OK) {
            rv = remove_before(&r, base->index, 1, e);
        }
        if (rv == DUST_OK && marked == DUST_FULL) {
            rv = mark_oldest(a, &h, e);
        }
    }
    x->log_start = r.log_start;
    numbers_free(&log);
    removal_free(&r);
    return rv;
}

/* ---- earlier generations ---- */

static int remove_generation(struct removal *r, struct err *e)
{
    static const char *const markers[] = {"oldest", "retention", "latest"};
    unsigned number = r->archive->generation.number;
    int rv = remove_one(r, name_of_cluster(number), e); /* first, so that readers do not see it */

    if (rv == DUST_OK) {
        rv = remove_before(r, UINT64_MAX, 0, e);
    }
    for (size_t i = 0; rv == DUST_OK && i < sizeof markers / sizeof markers[0]; i++) {
        rv = remove_one(r, name_in_generation(number, markers[i]), e);
    }
    return rv;
}

/* The generations up to the archiver's own. */
struct ancestry {
    const struct expiry_limits *limits;
    struct generation own;
    struct snapshot_list times; /* when each earlier one began, with its number as the index; then the own snapshots */
    size_t n_earlier;
    struct numbers follows; /* for each earlier one, the generation that was the current one when it began */
};

/* Lists when each earlier generation began and which one it followed, and then the archiver's own snapshots. A damaged
 * generation is left out. */
static int read_ancestry(struct archive *a, struct ancestry *out, struct err *e)
{
    const struct snapshot_list *snapshots = out->limits->snapshots;
    struct numbers all = {.at = NULL};
    int rv = archive_list_generations(a, &all, e);
    size_t n = numbers_up_to(&all, out->own.number - 1);

    out->times.at = calloc(n + snapshots->n, sizeof *out->times.at);
    if (rv == DUST_OK && out->times.at == NULL) {
        rv = out_of_memory(e);
    }
    for (size_t i = 0; rv == DUST_OK && i < n; i++) {
        rv = generation_enter(a, (unsigned)all.at[i], e);
        if (rv == DUST_OK) {
            out->times.at[out->times.n++].id = (struct snapshot_id){all.at[i], a->generation.created_us, 0};
            rv = numbers_add(&out->follows, a->generation.earlier) ? DUST_OK : out_of_memory(e);
        }
        rv = is_damage(rv) ? DUST_OK : rv;
    }
    out->n_earlier = out->times.n;
    for (size_t i = 0; rv == DUST_OK && i < snapshots->n; i++) {
        out->times.at[out->times.n++] = snapshots->at[i];
    }
    numbers_free(&all);
    return rv;
}

/* The place of the last generation that began while this one was current. Those before it may be test copies. */
static size_t successor_of(const struct ancestry *y, size_t place)
{
    uint64_t number = y->times.at[place].id.index;
    size_t last = y->n_earlier;

    while (last > place + 1 && (last == y->n_earlier ? y->own.earlier : y->follows.at[last]) != number) {
        last--;
    }
    return last;
}

/* Has it been followed by another, and silent since `last_us`, for this long? The generations' beginnings confirm the
 * time like snapshots do, so that those of a cluster which is restored at every start expire too. */
static int check_is_old(
    const struct ancestry *y, size_t place, uint64_t last_us, uint64_t keep_ms, bool *is_old, struct err *e)
{
    const struct base *own = &y->limits->base;
    struct base base;
    int rv = ages_find_base(y->limits->ages, &y->times, keep_ms, &base, e);

    *is_old = (base.id != NULL && base.id >= &y->times.at[successor_of(y, place)].id &&
                  last_us + keep_ms * 1000 <= base.now_us) ||
              (own->id != NULL &&
                  (last_us > y->own.created_us ? last_us : y->own.created_us) + keep_ms * 1000 <= own->now_us);
    return rv;
}

/* A generation that was lost before it had recorded its retention gets the longest one of those around it. */
static int borrow_retention(struct archive *a, const struct ancestry *y, uint64_t *keep_ms, struct err *e)
{
    int rv = DUST_OK;

    for (size_t i = 0; rv == DUST_OK && i < y->n_earlier; i++) {
        struct retention other;

        rv = retention_get(a, (unsigned)y->times.at[i].id.index, &other, e);
        *keep_ms = rv == DUST_OK && other.keep_ms > *keep_ms ? other.keep_ms : *keep_ms;
    }
    return rv;
}

/* Reads the retention of the generation that `a` is in. Its `written_us` becomes the time of the generation's last write. */
static int read_retention(struct archive *a, const struct ancestry *y, struct retention *out, struct err *e)
{
    unsigned number = a->generation.number;
    struct header latest = {.written_us = 0};
    int rv = archive_get(a, name_in_generation(number, "latest"), &latest, NULL, e);

    if (rv != DUST_OK && rv != DUST_NOTFOUND) {
        return rv;
    }
    rv = retention_get(a, number, out, e);
    if (rv != DUST_OK) {
        return rv;
    }
    if (latest.written_us > out->written_us) {
        out->written_us = latest.written_us;
    }
    if (out->keep_ms == 0) {
        return borrow_retention(a, y, &out->keep_ms, e);
    }
    return DUST_OK;
}

/* An earlier generation is kept for its own retention or for the archiver's, whichever is longer. */
static uint64_t time_to_keep(const struct expiry_limits *limits, uint64_t own_ms, const struct snapshot_list *snapshots)
{
    if (own_ms == 0 && !limits->is_keep_given) {
        own_ms = retention_infer(snapshots);
    }
    if (own_ms > limits->keep_ms) {
        return own_ms;
    }
    return limits->keep_ms;
}

/* Lists the generation's snapshots in `r`, and sets *is_old. */
static int examine_generation(struct removal *r, const struct ancestry *y, size_t place, bool *is_old, struct err *e)
{
    bool is_rival = r->archive->generation.number == y->limits->rival;
    struct retention retention;
    uint64_t last_us, keep_ms;
    int rv = read_retention(r->archive, y, &retention, e);

    if (rv != DUST_OK) {
        return rv;
    }
    rv = list_snapshots(r, e);
    if (rv != DUST_OK) {
        return rv;
    }
    last_us = retention.written_us;
    if (!is_rival && last_us > wall_clock_us() + CLOCK_TOLERANCE_US) {
        last_us = 0; /* its clock was wrong */
    }
    keep_ms = time_to_keep(y->limits, retention.keep_ms, &r->snapshots);
    return check_is_old(y, place, last_us, keep_ms, is_old, e);
}

/* Deletes an earlier generation if it ended longer ago than the retention. `a` is in the generation at this place. A
 * damaged generation is not deleted, and does not set *is_kept. */
static int expire_generation(
    struct expiry *x, struct archive *a, const struct ancestry *y, size_t place, bool *is_kept, struct err *e)
{
    unsigned number = a->generation.number;
    struct removal r = {.expiry = x, .archive = a};
    bool is_old = false;
    int rv = examine_generation(&r, y, place, &is_old, e);

    *is_kept = rv == DUST_OK && !is_old;
    snprintf(r.what, sizeof r.what, "deleting generation %u, which ended longer ago than the retention", number);
    if (rv == DUST_OK && is_old) {
        rv = remove_generation(&r, e);
    }
    removal_free(&r);
    if (is_damage(rv)) {
        return DUST_OK;
    }
    return rv;
}

/* Can a generation without its object in clusters/ still be restored, and is it within its retention? */
static bool is_worth_keeping(
    const struct removal *r, const struct ancestry *y, const struct retention *retention, uint64_t now_us)
{
    bool had_wrong_clock = retention->written_us > wall_clock_us() + CLOCK_TOLERANCE_US;
    uint64_t keep_ms = time_to_keep(y->limits, retention->keep_ms, &r->snapshots);

    return r->snapshots.n != 0 && !had_wrong_clock && retention->written_us + keep_ms * 1000 > now_us;
}

/* Deletes the rest of a generation that lacks its object in clusters/. If its deletion was interrupted, that object was
 * the first to go, and `latest` is the last. But the object may also have been lost, so a generation that can still be
 * restored stays for its retention. */
static int finish_generation(
    struct expiry *x, struct archive *a, const struct ancestry *y, uint64_t now_us, struct err *e)
{
    struct removal r = {.expiry = x, .archive = a};
    struct retention retention;
    struct header h;
    int rv = archive_get(a, name_in_generation(a->generation.number, "latest"), &h, NULL, e);

    if (rv == DUST_OK && (rv = archive_get(a, name_of_cluster(a->generation.number), &h, NULL, e)) == DUST_NOTFOUND) {
        snprintf(r.what, sizeof r.what, "deleting the rest of generation %u", a->generation.number);
        rv = list_snapshots(&r, e);
        if (rv == DUST_OK) {
            rv = read_retention(a, y, &retention, e);
        }
        if (rv == DUST_OK && !is_worth_keeping(&r, y, &retention, now_us)) {
            rv = remove_generation(&r, e);
        } else {
            x->has_kept_rest = true;
        }
    }
    removal_free(&r);
    return is_damage(rv) ? DUST_OK : rv;
}

/* Does that for each generation before `first`, which is the first that has its object in clusters/. */
static int finish_generations(
    struct expiry *x, struct archive *a, const struct ancestry *y, unsigned first, uint64_t now_us, struct err *e)
{
    struct numbers folders = {.at = NULL};
    int rv = archive_list_folders(a, &folders, e);

    x->has_kept_rest = false;
    for (size_t i = 0; rv == DUST_OK && !x->has_kept_rest && i < folders.n && folders.at[i] < first; i++) {
        a->generation = (struct generation){.number = (unsigned)folders.at[i]};
        rv = finish_generation(x, a, y, now_us, e);
    }
    numbers_free(&folders);
    return rv;
}

/* Deletes the earlier generations that have expired, oldest first, up to the first one that has to stay. */
static int expire_ancestors(struct expiry *x, struct archive *a, const struct ancestry *y, struct err *e)
{
    unsigned first = y->n_earlier != 0 ? (unsigned)y->times.at[0].id.index : y->own.number;
    bool is_kept = false;
    struct base base;
    int rv = ages_find_base(y->limits->ages, &y->times, y->limits->keep_ms, &base, e);

    for (size_t i = 0; rv == DUST_OK && !is_kept && i < y->n_earlier; i++) {
        bool may_be_old = y->limits->base.id != NULL || (base.id != NULL && base.id > &y->times.at[i].id);

        if (!may_be_old || y->times.at[i].id.index > y->limits->last_generation) {
            break;
        }
        a->generation = (struct generation){.number = (unsigned)y->times.at[i].id.index};
        rv = expire_generation(x, a, y, i, &is_kept, e);
    }

    if (rv == DUST_OK && first > 1 && base.id != NULL) {
        rv = finish_generations(x, a, y, first, base.now_us, e);
    }
    return rv;
}

/* Expires the earlier generations, and plans when to look at them again. */
static int expire_predecessors(struct expiry *x, struct archive *a, const struct expiry_limits *limits, struct err *e)
{
    const struct snapshot_id *newest = &limits->snapshots->at[limits->snapshots->n - 1].id;
    struct ancestry y = {.limits = limits, .own = a->generation};
    struct inventory pieces = {.at = NULL};
    struct header h;
    int rv = inventory_load(a, &pieces, e);

    /* No generation is deleted unless this one has a whole snapshot to restore from. */
    if (rv == DUST_OK) {
        rv = get_whole_snapshot(a, newest, &pieces, &h, e);
    }
    if (rv == DUST_OK) {
        rv = read_ancestry(a, &y, e);
    }
    if (rv == DUST_OK) {
        rv = expire_ancestors(x, a, &y, e);
    }
    a->generation = y.own;
    if (rv == DUST_OK) {
        x->generations_after_ms = y.n_earlier != 0 || x->has_kept_rest || limits->base.id == NULL
                                      ? clock_ms() + limits->pause_ms
                                      : UINT64_MAX;
    }
    inventory_free(&pieces);
    snapshot_list_free(&y.times);
    numbers_free(&y.follows);
    return rv;
}

/* Deletes what has expired: first within this generation, and then whole earlier generations. */
int expiry_run(struct expiry *x, struct archive *a, const struct expiry_limits *limits, struct err *e)
{
    const struct snapshot_id *base = limits->base.id;
    int rv = DUST_OK;

    /* Within the generation there is nothing new to delete until the base changes. */
    if (base != NULL && (!x->has_base || !snapshot_id_equal(base, &x->base))) {
        rv = expire_before(x, a, limits, e);
        x->has_base = rv == DUST_OK;
        x->base = *base;
    }
    if (rv == DUST_OK && limits->last_generation != 0 && limits->snapshots->n != 0 &&
        clock_ms() >= x->generations_after_ms) {
        rv = expire_predecessors(x, a, limits, e);
    }
    x->is_stuck = rv != DUST_OK && rv != DUST_INTERRUPTED;
    return rv == DUST_INTERRUPTED ? DUST_OK : rv;
}
