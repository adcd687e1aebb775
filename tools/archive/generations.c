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

int generation_enter(struct archive *a, unsigned number, struct err *e)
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
    a->generation.earlier = h.chain_start < number ? (unsigned)h.chain_start : 0;
    a->generation.earlier_end = h.from.at.index;
    return DUST_OK;
}

int generation_tip(struct archive *a, unsigned number, struct tip *tip, struct err *e)
{
    struct generation current = a->generation;
    int rv;

    *tip = (struct tip){.exists = false};
    a->generation = (struct generation){.number = number};
    rv = tip_refresh(a, tip, e);
    a->generation = current;
    tip->exists = tip->exists && rv == DUST_OK;
    return is_damage(rv) ? DUST_OK : rv;
}

/* If an archive is emptied under a running archiver, the log goes on without its object in clusters/. */
static int reclaim(struct archive *a, const struct vid *cluster, uint64_t member, struct err *e)
{
    struct header h = {.kind = OBJECT_CLUSTER, .member = member, .written_us = wall_clock_us()};
    struct name name = name_of_cluster(a->generation.number);
    struct tip tip;
    int rv = generation_tip(a, a->generation.number, &tip, e);

    if (rv != DUST_OK) {
        return rv;
    }
    if (!tip.exists || !vid_equal(&tip.header.cluster, cluster)) {
        return err_set(e, DUST_NOTFOUND, "%s is missing", name.text);
    }
    a->generation.cluster = *cluster;
    a->generation.key = tip.header.key;
    return archive_put(a, name, &h, NULL, PUT_NEW, e);
}

/* Ends in the cluster's own generation, or with DUST_VOID if it has none and may create the next. */
static int find_own(
    struct archive *a, const struct numbers *all, const struct vid *cluster, uint64_t member, struct err *e)
{
    bool may_create = all->n == 0;

    for (size_t i = all->n; i-- > 0;) {
        int rv = generation_enter(a, (unsigned)all->at[i], e);

        rv = rv == DUST_NOTFOUND ? reclaim(a, cluster, member, e) : rv;
        if (rv != DUST_OK || vid_equal(&a->generation.cluster, cluster)) {
            return rv;
        }
        may_create = may_create || lineage_continues(cluster, &a->generation.cluster);
    }
    if (!may_create || (all->n != 0 && all->at[all->n - 1] >= GENERATION_MAX)) {
        return err_set(e, DUST_REFUSED,
            "the archive belongs to another cluster, and nothing is written to it. Give this cluster a URL of its own");
    }
    return DUST_VOID;
}

static int create_next(
    struct archive *a, const struct numbers *all, const struct vid *cluster, uint64_t member, struct err *e)
{
    struct header h = {.kind = OBJECT_CLUSTER, .member = member, .written_us = wall_clock_us()};
    struct tip tip = {.exists = false};

    for (size_t i = all->n; i-- > 0 && !tip_has_transactions(&tip);) {
        int rv = generation_tip(a, (unsigned)all->at[i], &tip, e);

        if (rv != DUST_OK) {
            return rv;
        }
        h.chain_start = tip.exists ? all->at[i] : 0;
        h.from = tip.header.to;
    }
    a->generation.number = all->n != 0 ? (unsigned)all->at[all->n - 1] + 1 : 1;
    a->generation.cluster = *cluster;
    return archive_put(a, name_of_cluster(a->generation.number), &h, NULL, PUT_NEW, e);
}

static int try_to_attach(struct archive *a, const struct vid *cluster, uint64_t member, struct err *e)
{
    struct numbers all = {.at = NULL};
    int rv = generations_list(a, &all, e);

    rv = rv == DUST_OK ? find_own(a, &all, cluster, member, e) : rv;
    rv = rv == DUST_VOID ? create_next(a, &all, cluster, member, e) : rv;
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
