/* The base is the newest snapshot that was taken before the cutoff. Every kept point can be reached from it or from a
 * later snapshot, so only what comes before the base is deleted. An earlier generation goes as a whole, once it ended
 * before the cutoff.
 *
 * Invariants
 *   - Nothing is deleted unless the base has all of its pieces.
 *   - `oldest` names the base before the first deletion, so readers can tell what has expired from what is missing.
 *
 * Failure cases
 *   - The process ends halfway: readers ignore what is left, and the next run deletes it.
 *   - The target is too full for `oldest`: it is written after the deletions.
 *   - Two members expire at once: both delete the same objects. */
#include "tools/archive/expiry.h"

#include "tools/archive/generations.h"
#include "tools/archive/pieces.h"

static int remove_unless_paused(struct expiry *x, struct archive *a, struct name name, struct err *e)
{
    return x != NULL && x->must_pause(x->ctx) ? err_set(e, DUST_INTERRUPTED, "interrupted")
                                              : archive_remove(a, name, e);
}

static int remove_some_pieces(
    struct expiry *x, struct archive *a, const struct snapshot_id *id, uint64_t end, struct err *e)
{
    int rv = DUST_OK;

    while (rv == DUST_OK && end-- > 0) {
        rv = remove_unless_paused(x, a, name_of_piece(a->generation.number, id, end), e);
    }
    return rv;
}

int remove_pieces(struct archive *a, const struct snapshot_id *id, uint64_t end, struct err *e)
{
    return remove_some_pieces(NULL, a, id, end, e);
}

/* The objects of a generation, up to some index. */
struct contents {
    struct snapshot_list snapshots, pieces;
    struct numbers log;
};

static int list_contents(struct archive *a, uint64_t last_log, struct contents *c, struct err *e)
{
    int rv = archive_list_snapshots(a, &c->snapshots, e);

    rv = rv == DUST_OK ? archive_list_pieces(a, 0, &c->pieces, e) : rv;
    return rv == DUST_OK ? archive_list_log(a, 0, last_log, SIZE_MAX, &c->log, e) : rv;
}

static void free_contents(struct contents *c)
{
    snapshot_list_free(&c->snapshots);
    snapshot_list_free(&c->pieces);
    numbers_free(&c->log);
}

/* Deletes the snapshots before `index`, and the first `n_log` log objects. */
static int remove_contents(
    struct expiry *x, struct archive *a, const struct contents *c, uint64_t index, size_t n_log, struct err *e)
{
    int rv = DUST_OK;

    for (size_t i = 0; rv == DUST_OK && i < c->snapshots.n && c->snapshots.at[i].id.index < index; i++) {
        rv = remove_unless_paused(x, a, name_of_snapshot(a->generation.number, &c->snapshots.at[i].id), e);
    }
    for (size_t i = 0; rv == DUST_OK && i < c->pieces.n && c->pieces.at[i].id.index < index; i++) {
        rv = remove_some_pieces(x, a, &c->pieces.at[i].id, c->pieces.at[i].end, e);
    }
    for (size_t i = 0; rv == DUST_OK && i < n_log; i++) {
        rv = remove_unless_paused(x, a, name_of_log(a->generation.number, c->log.at[i]), e);
    }
    return rv;
}

/* ---- within a generation ---- */

static int get_whole_snapshot(
    struct archive *a, const struct snapshot_id *id, const struct contents *c, struct header *h, struct err *e)
{
    const struct listed_snapshot *pieces = snapshot_list_find(&c->pieces, id);
    struct name name = name_of_snapshot(a->generation.number, id);
    int rv = snapshot_get(a, id, h, e);

    if (rv == DUST_OK && (pieces == NULL || pieces->pieces != snapshot_pieces(h))) {
        rv = err_set(e, DUST_CORRUPT, "pieces of %s are missing", name.text);
    }
    if (is_damage(rv)) {
        err_add(e, ", so nothing older is deleted for now. Run `dust verify`");
        return DUST_CORRUPT;
    }
    return rv;
}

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

static int expire_before(struct expiry *x, struct archive *a, const struct snapshot_id *base, struct err *e)
{
    struct contents c = {.log = {.at = NULL}};
    struct header h;
    int rv = list_contents(a, base->index, &c, e);
    bool has_older = c.log.n > 1 || (c.pieces.n != 0 && c.pieces.at[0].id.index < base->index);

    if (rv == DUST_OK && has_older && (rv = get_whole_snapshot(a, base, &c, &h, e)) == DUST_OK) {
        int marked = mark_oldest(a, &h, e);

        rv = marked == DUST_FULL ? DUST_OK : marked;
        rv = rv == DUST_OK ? remove_contents(x, a, &c, base->index, c.log.n - (c.log.n != 0), e) : rv;
        rv = rv == DUST_OK && marked == DUST_FULL ? mark_oldest(a, &h, e) : rv;
    }
    free_contents(&c);
    return rv;
}

static const struct snapshot_id *base_of(const struct snapshot_list *snapshots, uint64_t cutoff_us)
{
    const struct snapshot_id *base = NULL;

    for (size_t i = 0; i < snapshots->n && snapshots->at[i].id.time_us <= cutoff_us; i++) {
        base = &snapshots->at[i].id;
    }
    return base;
}

/* ---- earlier generations ---- */

static int remove_generation(struct expiry *x, struct archive *a, struct err *e)
{
    struct contents c = {.log = {.at = NULL}};
    int rv = archive_remove(a, name_of_cluster(a->generation.number), e); /* first, so that readers do not see it */

    rv = rv == DUST_OK ? list_contents(a, UINT64_MAX, &c, e) : rv;
    rv = rv == DUST_OK ? remove_contents(x, a, &c, UINT64_MAX, c.log.n, e) : rv;
    rv = rv == DUST_OK ? archive_remove(a, name_in_generation(a->generation.number, "oldest"), e) : rv;
    rv = rv == DUST_OK ? archive_remove(a, name_in_generation(a->generation.number, "latest"), e) : rv;
    free_contents(&c);
    return rv;
}

/* *is_gone stays false if the generation's own cluster has written to it since the cutoff. */
static int expire_generation(
    struct expiry *x, struct archive *a, unsigned number, uint64_t cutoff_us, bool *is_gone, struct err *e)
{
    struct header latest;
    int rv;

    a->generation = (struct generation){.number = number};
    rv = archive_get(a, name_in_generation(number, "latest"), &latest, NULL, e);
    *is_gone = rv == DUST_NOTFOUND || (rv == DUST_OK && latest.written_us <= cutoff_us);
    return *is_gone ? remove_generation(x, a, e) : is_damage(rv) ? DUST_OK : rv;
}

/* The present generation has a sound base, so it began before the cutoff. */
static int expire_predecessors(struct expiry *x, struct archive *a, uint64_t cutoff_us, struct err *e)
{
    struct generation own = a->generation;
    bool are_gone = true;
    int rv = DUST_OK;

    for (unsigned number = 1; rv == DUST_OK && number < own.number; number++) {
        bool is_gone = false;

        rv = expire_generation(x, a, number, cutoff_us, &is_gone, e);
        are_gone = are_gone && is_gone;
    }
    a->generation = own;
    x->has_no_predecessors = rv == DUST_OK && are_gone;
    return rv;
}

static int check_base(struct archive *a, const struct snapshot_id *base, struct err *e)
{
    struct contents c = {.log = {.at = NULL}};
    struct header h;
    int rv = archive_list_pieces(a, base->index, &c.pieces, e);

    rv = rv == DUST_OK ? get_whole_snapshot(a, base, &c, &h, e) : rv;
    free_contents(&c);
    return rv;
}

int expiry_run(
    struct expiry *x, struct archive *a, const struct snapshot_list *snapshots, uint64_t cutoff_us, struct err *e)
{
    const struct snapshot_id *base = base_of(snapshots, cutoff_us);
    int rv = DUST_OK;

    if (base == NULL) {
        return DUST_OK;
    }
    if (!x->has_base || !snapshot_id_equal(base, &x->base)) {
        rv = expire_before(x, a, base, e);
        x->has_base = rv == DUST_OK;
        x->base = *base;
    }
    if (rv == DUST_OK && a->generation.number > 1 && !x->has_no_predecessors) {
        rv = check_base(a, base, e);
        rv = rv == DUST_OK ? expire_predecessors(x, a, cutoff_us, e) : rv;
    }
    return rv == DUST_INTERRUPTED ? DUST_OK : rv;
}
