/* An archiver may be writing and deleting meanwhile. Whatever shows how far the log has come is read before the log is
 * listed, so the listing reaches at least as far; `oldest` is read last, so it covers whatever was deleted during the
 * listings. */
#include "tools/dust/archive/core/catalog.h"

#include <inttypes.h>

#include "tools/dust/archive/core/generations.h"
#include "tools/dust/archive/format/manifest.h"

/* Reads `latest` or `oldest`. Damage is kept in *damage, and any other failure is returned. */
static int get_marker(struct archive *a, const char *what, struct header *h, struct err *damage, struct err *e)
{
    int rv = archive_get(a, name_in_generation(a->generation.number, what), h, NULL, damage);

    damage->code = rv;
    if (rv == DUST_OK || is_damage(rv)) {
        return DUST_OK;
    }
    *e = *damage;
    return rv;
}

/* Removes from the catalog the log objects and snapshots that come before the oldest snapshot that is kept. */
static void drop_expired(struct catalog *c)
{
    size_t n = numbers_up_to(&c->log, c->oldest), kept = 0;

    if (n > 1) { /* the last of these holds the snapshot's point */
        c->log.n -= n - 1;
        memmove(c->log.at, c->log.at + n - 1, c->log.n * sizeof *c->log.at);
    }
    for (size_t i = 0; i < c->snapshots.n; i++) {
        if (c->snapshots.at[i].id.index >= c->oldest) {
            c->snapshots.at[kept++] = c->snapshots.at[i];
        }
    }
    c->snapshots.n = kept;
}

/* ---- how far the log has come ---- */

static void raise_reach(struct catalog *c, uint64_t index)
{
    c->reach = index > c->reach ? index : c->reach;
}

/* A snapshot is begun only at a point that the log has, and completed only when the log has its first point. */
static int reach_snapshots(struct archive *a, const struct snapshot_list *whole, struct catalog *c, struct err *e)
{
    struct snapshot_list begun = {.at = NULL};
    struct header h;
    int rv = DUST_OK;

    if (whole->n != 0) {
        const struct snapshot_id *newest = &whole->at[whole->n - 1].id;

        rv = archive_get_header(a, name_of_snapshot(a->generation.number, newest), &h, e);
        raise_reach(c, rv == DUST_OK ? manifest_first_point(&h) : newest->index);
    }
    if (rv == DUST_OK || is_damage(rv)) {
        rv = archive_list_pieces(a, c->reach + 1, &begun, e);
    }
    if (begun.n != 0) {
        raise_reach(c, begun.at[begun.n - 1].id.index);
    }
    snapshot_list_free(&begun);
    return rv;
}

/* Each generation that was begun while this one was current has recorded where this one's log ended. */
static int reach_successors(struct archive *a, struct catalog *c, struct err *e)
{
    struct generation own = a->generation;
    int rv = generation_enter(a, own.number + 1, e);

    while (rv == DUST_OK && a->generation.earlier == own.number) {
        raise_reach(c, a->generation.earlier_end);
        rv = generation_enter(a, a->generation.number + 1, e);
    }
    a->generation = own;
    return is_damage(rv) ? DUST_OK : rv;
}

/* ---- the catalog ---- */

/* Sets the catalog's `latest` and `reach`, and gives the name at which the listing of the log can begin. */
static int find_bounds(struct archive *a, struct catalog *c, uint64_t *first, struct err *e)
{
    struct snapshot_list snapshots = {.at = NULL};
    struct header marker;
    int rv = get_marker(a, "oldest", &marker, &c->oldest_error, e);
    uint64_t oldest = c->oldest_error.code == DUST_OK ? marker.to.at.index : 0;

    if (rv == DUST_OK) {
        rv = get_marker(a, "latest", &c->latest, &c->latest_error, e);
    }
    if (rv == DUST_OK) {
        raise_reach(c, c->latest_error.code == DUST_OK ? c->latest.to.at.index : 0);
        rv = archive_list_snapshots(a, &snapshots, e);
    }
    if (rv == DUST_OK) {
        rv = reach_snapshots(a, &snapshots, c, e);
    }
    if (rv == DUST_OK) {
        rv = reach_successors(a, c, e);
    }
    if (snapshots.n != 0 && snapshots.at[0].id.index < oldest) {
        oldest = snapshots.at[0].id.index;
    }
    snapshot_list_free(&snapshots);
    return rv == DUST_OK ? archive_find_log_start(a, oldest, first, e) : rv;
}

/* Reads what a generation has: its log objects, its snapshots, and the markers of its two ends. */
int catalog_read(struct archive *a, struct catalog *c, struct err *e)
{
    struct header oldest;
    uint64_t first;
    int rv;

    *c = (struct catalog){.has_expired = false};

    /* The order of these four steps matters, as the top of this file explains. */
    rv = find_bounds(a, c, &first, e);
    if (rv == DUST_OK) {
        rv = archive_list_log(a, first, UINT64_MAX, SIZE_MAX, &c->log, e);
    }
    if (rv == DUST_OK) {
        rv = archive_list_snapshots(a, &c->snapshots, e);
    }
    if (rv == DUST_OK) {
        rv = get_marker(a, "oldest", &oldest, &c->oldest_error, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    if (c->oldest_error.code == DUST_OK) {
        c->has_expired = true;
        c->oldest = oldest.to.at.index;
        if (c->snapshots.n != 0 && c->snapshots.at[0].id.index < c->oldest) { /* it has not been deleted (expiry.c) */
            c->oldest = c->snapshots.at[0].id.index;
        }
        drop_expired(c);
    } else if (c->oldest_error.code == DUST_NOTFOUND) {
        /* `oldest` does not exist until something has expired. */
        c->oldest_error.code = DUST_OK;
    }
    return DUST_OK;
}

void catalog_free(struct catalog *c)
{
    numbers_free(&c->log);
    snapshot_list_free(&c->snapshots);
}

uint64_t catalog_oldest_now(struct archive *a)
{
    struct header oldest;

    return archive_get(a, name_in_generation(a->generation.number, "oldest"), &oldest, NULL, NULL) == DUST_OK
               ? oldest.to.at.index
               : 0;
}

bool catalog_is_unused(const struct catalog *c)
{
    bool had_snapshot = c->latest_error.code == DUST_OK && c->latest.snapshot != 0;

    return c->snapshots.n == 0 && !had_snapshot && (c->log.n == 0 || (c->log.n == 1 && c->log.at[0] == 0));
}

int missing_log_after(const struct archive *a, uint64_t index, uint64_t until, struct err *e)
{
    struct name name = name_of_log(a->generation.number, index + 1);

    err_set(e, DUST_CORRUPT, "%s is missing, which leaves a gap in the log from index %" PRIu64 " to %" PRIu64,
        name.text, index + 1, until);
    return DUST_CORRUPT;
}

int catalog_check_end(const struct archive *a, const struct catalog *c, const struct point *end, struct err *e)
{
    if (c->latest_error.code != DUST_OK) {
        return err_set(e, DUST_CORRUPT, "%s, so the end of the log cannot be confirmed", c->latest_error.text);
    }
    return c->reach > end->at.index ? missing_log_after(a, end->at.index, c->reach, e) : DUST_OK;
}
