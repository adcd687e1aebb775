/* What `--restore-if-empty` has to know of an archive before it restores anything. */
#include "tools/archive/readers.h"
#include "tools/archive/succession.h"
#include "vfs/format/lineage.h"

static int read_summary(
    struct archive *a, const struct numbers *all, const struct vid *cluster, struct summary *out, struct err *e)
{
    struct succession s;
    struct tip tip;
    int rv = DUST_OK;

    for (size_t i = all->n; rv == DUST_OK && !out->admits && i-- > 0;) {
        rv = generation_enter(a, (unsigned)all->at[i], e);
        out->admits =
            rv == DUST_OK && !vid_none(cluster) &&
            (vid_equal(cluster, &a->generation.cluster) || lineage_continues(cluster, &a->generation.cluster));
        rv = is_damage(rv) && i + 1 != all->n && vid_none(cluster) ? DUST_OK : rv; /* a restore may not need it */
    }
    if (rv != DUST_OK || !vid_none(cluster)) {
        return rv == DUST_NOTFOUND ? DUST_CORRUPT : rv;
    }
    rv = succession_resolve(a, all, &s, e);
    rv = rv == DUST_OK ? generation_tip(a, s.current, &tip, e) : rv; /* the restore will report any damage */
    if (rv == DUST_OK && tip.exists) {
        out->cluster = tip.header.cluster;
        out->index = tip.header.to.head_index;
        out->time_us = tip.header.to.head_time_us;
    }
    return rv;
}

int summary_read(const struct reader *r, const struct vid *cluster, struct summary *out, struct err *e)
{
    struct numbers all = {.at = NULL};
    struct archive a;
    int rv = archive_open(&a, r->url, r->keys, NULL, r->retries, e);

    if (rv != DUST_OK) {
        return rv;
    }
    *out = (struct summary){.admits = false};
    rv = generations_list(&a, &all, e);
    if (rv == DUST_MOVED || (rv == DUST_OK && all.n == 0)) {
        rv = target_check_absence(a.target, e);
        rv = rv == DUST_OK ? err_set(e, DUST_NOTFOUND, "there is no archive") : rv;
    } else if (rv == DUST_OK) {
        rv = read_summary(&a, &all, cluster, out, e);
    }
    numbers_free(&all);
    archive_close(&a);
    return rv;
}
