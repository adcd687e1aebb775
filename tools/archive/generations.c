#include "tools/archive/generations.h"

#include "vfs/format/lineage.h"
#include "vfs/util/wall_clock.h"

#define ATTACH_ATTEMPTS 3

int generations_list(struct archive *a, struct numbers *out, struct err *e)
{
    struct generation current = a->generation;
    struct numbers log = {.at = NULL};
    int rv = archive_list_generations(a, out, e);

    a->generation.number = out->n != 0 ? (unsigned)out->at[out->n - 1] + 1 : 1;
    rv = rv == DUST_OK ? archive_list_log(a, 0, UINT64_MAX, 1, &log, e) : rv;
    if (rv == DUST_OK && log.n != 0 && !numbers_add(out, a->generation.number)) {
        rv = out_of_memory(e);
    }
    a->generation = current;
    numbers_free(&log);
    return rv;
}

int generations_require(struct archive *a, struct numbers *out, struct err *e)
{
    int rv = generations_list(a, out, e);

    if (rv == DUST_OK && out->n == 0) {
        err_set(e, DUST_NOTFOUND, "there is no archive at this URL. Check it against the one that the archiver has");
        return DUST_NOTFOUND;
    }
    return rv == DUST_MOVED ? DUST_NOTFOUND : rv;
}

int generation_enter(struct archive *a, unsigned number, uint64_t *created_us, struct err *e)
{
    struct header h;
    int rv;

    a->generation = (struct generation){.number = number};
    rv = archive_get(a, name_of_cluster(number), &h, NULL, e);
    if (rv != DUST_OK) {
        return rv;
    }
    a->generation.cluster = h.cluster;
    a->generation.key = h.key;
    if (created_us != NULL) {
        *created_us = h.written_us;
    }
    return DUST_OK;
}

/* Ends in the cluster's own generation, or with DUST_VOID if it has none and may create the next. */
static int find_own(struct archive *a, const struct numbers *all, const struct vid *cluster, struct err *e)
{
    bool may_create = all->n == 0, later_has_snapshot = false;

    for (size_t i = all->n; i-- > 0;) {
        struct snapshot_list snapshots = {.at = NULL};
        int rv = generation_enter(a, (unsigned)all->at[i], NULL, e);

        if (rv != DUST_OK || vid_equal(&a->generation.cluster, cluster)) {
            return rv;
        }
        may_create = may_create || (!later_has_snapshot && lineage_continues(cluster, &a->generation.cluster));
        rv = archive_list_snapshots(a, &snapshots, e);
        later_has_snapshot = later_has_snapshot || snapshots.n != 0;
        snapshot_list_free(&snapshots);
        if (rv != DUST_OK) {
            return rv;
        }
    }
    if (!may_create || (all->n != 0 && all->at[all->n - 1] >= GENERATION_MAX)) {
        return err_set(e, DUST_REFUSED,
            "the archive belongs to another cluster, and nothing is written to it. Give this cluster a URL of its own");
    }
    return DUST_VOID;
}

static int try_to_attach(struct archive *a, const struct vid *cluster, uint64_t member, struct err *e)
{
    struct numbers all = {.at = NULL};
    int rv = generations_list(a, &all, e);

    rv = rv == DUST_OK ? find_own(a, &all, cluster, e) : rv;
    if (rv == DUST_VOID) {
        struct header h = {.kind = OBJECT_CLUSTER, .member = member, .written_us = wall_clock_us()};

        a->generation.number = all.n != 0 ? (unsigned)all.at[all.n - 1] + 1 : 1;
        a->generation.cluster = *cluster;
        rv = archive_put(a, name_of_cluster(a->generation.number), &h, NULL, PUT_NEW, e);
    }
    numbers_free(&all);
    return rv;
}

int generation_attach(struct archive *a, const struct vid *cluster, uint64_t member, struct err *e)
{
    int rv = DUST_EXISTS;

    for (unsigned i = 0; i < ATTACH_ATTEMPTS && rv == DUST_EXISTS; i++) { /* another member was faster */
        rv = try_to_attach(a, cluster, member, e);
    }
    if (rv == DUST_CORRUPT || rv == DUST_NOTFOUND) {
        err_add(e, ", so it is not known whose archive this is. Put that object back, or archive to another URL");
    }
    return is_damage(rv) ? DUST_REFUSED : rv;
}
