/* What `--restore-if-empty` and `dust undo` have to know of an archive before they restore anything. */
#include "tools/dust/archive/core/succession.h"
#include "tools/dust/archive/restore/readers.h"
#include "vfs/format/lineage.h"

/* Sets *admits if the cluster owns one of the generations, or continues one of them. */
static int check_admits(
    struct archive *a, const struct numbers *all, const struct vid *cluster, bool *admits, struct err *e)
{
    const struct vid *owner = &a->generation.cluster;
    int rv = DUST_OK;

    for (size_t i = all->n; rv == DUST_OK && !*admits && i-- > 0;) {
        rv = generation_enter(a, (unsigned)all->at[i], e);
        *admits = rv == DUST_OK && (vid_equal(cluster, owner) || lineage_continues(cluster, owner));
    }
    return rv;
}

/* Fills in the owner and the last transaction of the current generation. */
static int find_end(struct archive *a, const struct numbers *all, struct summary *out, struct err *e)
{
    struct succession s;
    struct log_tail tail;
    int rv = succession_resolve(a, all, &s, e);

    if (rv == DUST_OK) {
        rv = generation_tail(a, s.current, &tail, e); /* the restore will report any damage */
    }
    if (rv == DUST_OK && tail.exists) {
        out->cluster = tail.header.cluster;
        out->index = tail.header.to.head_index;
        out->time_us = tail.header.to.head_time_us;
    }
    return rv;
}

/* Finds out whether there is an archive, and then where it ends or, given a cluster, whether it admits that. */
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

    /* The caller may start an empty database on this answer, so rule out a file system that is not mounted. */
    if (rv == DUST_MOVED || (rv == DUST_OK && all.n == 0)) {
        rv = target_check_absence(a.target, e);
        if (rv == DUST_OK) {
            rv = err_set(e, DUST_NOTFOUND, "there is no archive");
        }
    } else if (rv == DUST_OK && vid_none(cluster) && succession_is_void(&a, &all)) {
        rv = err_set(e, DUST_NOTFOUND,
            "another cluster has begun this archive, but never finished a snapshot, so it counts as empty");
        if (r->retries.warn != NULL) {
            r->retries.warn(e->text);
        }
    } else if (rv == DUST_OK) {
        rv = vid_none(cluster) ? find_end(&a, &all, out, e) : check_admits(&a, &all, cluster, &out->admits, e);

        out->admits = out->admits || (rv == DUST_OK && !vid_none(cluster) && succession_is_void(&a, &all));

        /* A missing object must not be taken for a missing archive. */
        if (rv == DUST_NOTFOUND) {
            rv = DUST_CORRUPT;
        }
    }
    numbers_free(&all);
    archive_close(&a);
    return rv;
}

static int enter_generation_of(struct archive *a, const struct numbers *all, const struct vid *cluster, struct err *e)
{
    for (size_t i = all->n; i-- > 0;) {
        int rv = generation_enter(a, (unsigned)all->at[i], e);

        if (rv != DUST_OK || vid_equal(cluster, &a->generation.cluster)) {
            return rv;
        }
    }
    return err_set(e, DUST_REFUSED,
        "this is the archive of another cluster. `dust status` shows the URLs to which a member is archived");
}

/* Finds the last transaction that the archive has of this cluster. */
int summary_find_end(const struct reader *r, const struct vid *cluster, struct archive_end *out, struct err *e)
{
    struct numbers all = {.at = NULL};
    struct archive a;
    struct log_tail tail;
    int rv = archive_open(&a, r->url, r->keys, NULL, r->retries, e);

    if (rv != DUST_OK) {
        return rv;
    }
    rv = generations_require(&a, &all, e);
    if (rv == DUST_OK) {
        rv = enter_generation_of(&a, &all, cluster, e);
    }
    if (rv == DUST_OK) {
        rv = generation_tail(&a, a.generation.number, &tail, e);
    }
    if (rv == DUST_OK) {
        *out = (struct archive_end){.generation = a.generation.number};
    }
    if (rv == DUST_OK && tail.exists) {
        out->index = tail.header.to.head_index;
        out->head = tail.header.to.at.head;
    }
    numbers_free(&all);
    archive_close(&a);
    return rv;
}
