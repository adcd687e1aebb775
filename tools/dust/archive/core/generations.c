/* A generation is known by its objects. The one in clusters/ is written once, so it is the first that a rule which
 * deletes by age takes, and it cannot be relied on.
 *
 *   its object in clusters/    a later generation    it is a generation
 *   is there                   -                     always
 *   is missing                 does not exist        if it has any object
 *   is missing                 exists                if it has a snapshot; otherwise it is being deleted (expiry.c) */
#include "tools/dust/archive/core/generations.h"

/* Names the first snapshot, or else the first piece of one. DUST_NOTFOUND. */
static int name_first_snapshot(struct archive *a, bool accepts_piece, struct name *out, struct err *e)
{
    struct snapshot_list list = {.at = NULL};
    int rv = archive_list_snapshots(a, &list, e);

    if (rv == DUST_OK && list.n != 0) {
        *out = name_of_snapshot(a->generation.number, &list.at[0].id);
    } else if (rv == DUST_OK && accepts_piece) {
        rv = archive_list_pieces(a, 0, &list, e);
        if (list.n != 0) {
            *out = name_of_piece(a->generation.number, &list.at[0].id, list.at[0].end - 1);
        }
    }
    if (rv == DUST_OK && list.n == 0) {
        rv = DUST_NOTFOUND;
    }
    snapshot_list_free(&list);
    return rv;
}

/* Names the first log object. DUST_NOTFOUND. */
static int name_first_log(struct archive *a, struct name *out, struct err *e)
{
    struct numbers log = {.at = NULL};
    int rv = archive_list_log(a, 0, UINT64_MAX, 1, &log, e);

    if (rv == DUST_OK && log.n == 0) {
        rv = DUST_NOTFOUND;
    } else if (rv == DUST_OK) {
        *out = name_of_log(a->generation.number, log.at[0]);
    }
    numbers_free(&log);
    return rv;
}

/* Names an early object in the generation's folder. DUST_NOTFOUND: it has none at all. */
static int name_any_object(struct archive *a, struct name *out, struct err *e)
{
    static const char *const markers[] = {"latest", "oldest", "retention"};
    int rv = name_first_snapshot(a, true, out, e);

    if (rv == DUST_NOTFOUND) {
        rv = name_first_log(a, out, e);
    }
    for (size_t i = 0; rv == DUST_NOTFOUND && i < sizeof markers / sizeof markers[0]; i++) {
        *out = name_in_generation(a->generation.number, markers[i]);
        rv = target_get(a->target, out->text, OBJECT_HEADER_SIZE, &a->stored, e);

        /* Somebody else's folder 2024 may have a file with such a name too. */
        if (rv == DUST_OK && !object_has_magic(&a->stored)) {
            rv = DUST_NOTFOUND;
        }
    }
    return rv;
}

/* Removes the folders from `all` that are no generations, by the table at the top of this file. */
static int drop_other_folders(struct archive *a, const struct numbers *recorded, struct numbers *all, struct err *e)
{
    for (size_t i = all->n; i-- > 0;) {
        struct name unused;
        int rv;

        if (numbers_contain(recorded, all->at[i])) {
            continue;
        }
        a->generation = (struct generation){.number = (unsigned)all->at[i]};
        rv = i + 1 == all->n ? name_any_object(a, &unused, e) : name_first_snapshot(a, false, &unused, e);
        if (rv == DUST_NOTFOUND) {
            all->n--;
            memmove(all->at + i, all->at + i + 1, (all->n - i) * sizeof *all->at);
        } else if (rv != DUST_OK) {
            return rv;
        }
    }
    return DUST_OK;
}

int generations_list(struct archive *a, struct numbers *out, struct err *e)
{
    struct generation current = a->generation;
    struct numbers recorded = {.at = NULL};
    int rv = archive_list_generations(a, &recorded, e);

    for (size_t i = 0; rv == DUST_OK && i < recorded.n; i++) {
        rv = numbers_add(out, recorded.at[i]) ? DUST_OK : out_of_memory(e);
    }
    if (rv == DUST_OK) {
        rv = archive_list_folders(a, out, e);
    }
    if (rv == DUST_OK) {
        rv = drop_other_folders(a, &recorded, out, e);
    }
    a->generation = current;
    numbers_free(&recorded);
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

struct header generation_description(const struct generation *g, uint64_t member)
{
    return (struct header){.kind = OBJECT_CLUSTER,
        .member = member,
        .written_us = g->created_us,
        .chain_start = g->earlier,
        .from = {.at.index = g->earlier_end, .head_time_us = g->earlier_end_us},
        .earlier_recorded = g->earlier_recorded};
}

int generation_identify(struct archive *a, unsigned number, struct err *e)
{
    struct name name = name_of_cluster(number);
    struct header h;
    int rv;

    a->generation = (struct generation){.number = number};
    rv = name_any_object(a, &name, e);
    if (rv == DUST_OK) {
        rv = archive_get_header(a, name, &h, e);
    }
    if (rv == DUST_OK) {
        a->generation =
            (struct generation){.number = number, .cluster = h.cluster, .key = h.key, .created_us = h.written_us};
    }
    return rv == DUST_NOTFOUND ? err_set(e, rv, "%s is missing", name_of_cluster(number).text) : rv;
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

    /* Following the log ends at a lost object. What comes after that may be all that shows its cluster to be alive. */
    if (rv == DUST_OK) {
        rv = log_tail_search(a, tail, NULL, e);
    }
    a->generation = current;
    tail->exists = tail->exists && rv == DUST_OK;
    return is_damage(rv) ? DUST_OK : rv;
}
