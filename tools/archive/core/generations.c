#include "tools/archive/core/generations.h"

/* Lists the numbers of the archive's generations. */
int generations_list(struct archive *a, struct numbers *out, struct err *e)
{
    struct generation current = a->generation;
    struct numbers log = {.at = NULL};
    int rv = archive_list_generations(a, out, e);

    /* A log under the next number shows a generation whose object in clusters/ is missing. */
    a->generation.number = out->n != 0 ? (unsigned)out->at[out->n - 1] + 1 : 1;
    if (rv == DUST_OK) {
        rv = archive_list_log(a, 0, UINT64_MAX, 1, &log, e);
    }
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

struct generation generation_described_by(unsigned number, const struct header *h)
{
    return (struct generation){.number = number,
        .cluster = h->cluster,
        .key = h->key,
        .created_us = h->written_us,
        .earlier = h->chain_start < number ? (unsigned)h->chain_start : 0,
        .earlier_end = h->from.at.index,
        .earlier_end_us = h->from.head_time_us,
        .earlier_recorded = h->earlier_recorded};
}

int generation_enter(struct archive *a, unsigned number, struct err *e)
{
    struct header h;
    int rv;

    a->generation = (struct generation){.number = number};
    rv = archive_get(a, name_of_cluster(number), &h, NULL, e);
    if (rv == DUST_OK) {
        a->generation = generation_described_by(number, &h);
    }
    return rv;
}

int generation_tail(struct archive *a, unsigned number, struct log_tail *tail, struct err *e)
{
    struct generation current = a->generation;
    int rv;

    *tail = (struct log_tail){.exists = false};
    a->generation = (struct generation){.number = number};
    rv = log_tail_refresh(a, tail, e);
    a->generation = current;
    tail->exists = tail->exists && rv == DUST_OK;
    return is_damage(rv) ? DUST_OK : rv;
}
