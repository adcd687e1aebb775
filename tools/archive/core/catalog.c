/* An archiver may be writing and deleting meanwhile. `latest` is read before the log is listed, so the listing reaches
 * at least as far; `oldest` is read last, so it covers whatever was deleted during the listings. */
#include "tools/archive/core/catalog.h"

#include <inttypes.h>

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

/* Reads what a generation has: its log objects, its snapshots, and the markers of its two ends. */
int catalog_read(struct archive *a, struct catalog *c, struct err *e)
{
    struct header oldest;
    int rv;

    *c = (struct catalog){.has_expired = false};

    /* The order of these four requests matters, as the top of this file explains. */
    rv = get_marker(a, "latest", &c->latest, &c->latest_error, e);
    if (rv == DUST_OK) {
        rv = archive_list_log(a, 0, UINT64_MAX, SIZE_MAX, &c->log, e);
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
    return c->snapshots.n == 0 && (c->log.n == 0 || (c->log.n == 1 && c->log.at[0] == 0));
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
    return c->latest.to.at.index > end->at.index ? missing_log_after(a, end->at.index, c->latest.to.at.index, e)
                                                 : DUST_OK;
}
