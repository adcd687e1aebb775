/* Objects normally follow each other exactly. They overlap only after a race on a server without conditional writes,
 * and then the records that have been seen are skipped. */
#include "tools/dust/archive/core/walk.h"

#include <inttypes.h>

static int fork_at(const struct fetched *object, uint64_t index, struct err *e)
{
    return err_set(e, DUST_CORRUPT,
        "%s is a fork: it has another history at index %" PRIu64 " than the objects before it", object->name.text,
        index);
}

static int in_object(const struct fetched *object, int rv, struct err *e)
{
    struct err why = *e;

    return err_set(e, rv, "%s is %s: %s", object->name.text, rv == DUST_VERSION ? "too new" : "corrupt", why.text);
}

int walk_check_chunk(struct entry_check *check, const struct entry *chunk, struct err *e)
{
    int rv = chunk->part == 0 ? entry_check_begin(check, chunk, e) : DUST_OK;

    if (rv == DUST_OK) {
        rv = entry_check_add(check, chunk, e);
    }
    return rv == DUST_OK && chunk->last ? entry_check_end(check, e) : rv;
}

/* Only a transaction whose first chunk was seen can be hashed. In a shared log the chunks of several are interleaved, so
 * large ones are hashed only by a restore (replay.c). */
static int check_id(struct walk *w, const struct entry *chunk, struct err *e)
{
    return chunk->part == 0 || w->check.begun ? walk_check_chunk(&w->check, chunk, e) : DUST_OK;
}

/* Checks that a record follows the walk's point, gives it to the callback, and moves the point past it. */
static int take_step(struct walk *w, const struct fetched *object, const struct step *step, struct err *e)
{
    struct point next = w->point;
    int rv;

    if (!point_advance(&next, step)) {
        return fork_at(object, w->point.at.index, e);
    }
    rv = !step->is_shared || (step->entry.part == 0 && step->entry.last) ? check_id(w, &step->entry, e) : DUST_OK;
    if (rv != DUST_OK) {
        return in_object(object, DUST_CORRUPT, e);
    }
    rv = w->on_step != NULL ? w->on_step(w, step, e) : DUST_OK;

    /* A callback that ends the walk leaves the point before this record. */
    if (rv == DUST_OK && !w->is_done) {
        w->point = next;
    }
    return rv;
}

/* Goes through the records of a log object, and checks that they lead from its `from` to its `to`. */
static int walk_records(struct walk *w, const struct fetched *object, struct err *e)
{
    struct point own = object->header.from;

    for (size_t offset = 0; offset < object->body.len && !w->is_done;) {
        struct step step;
        int rv = step_read(object->body.data, object->body.len, &offset, object->header.written_us, &step, e);

        if (rv != DUST_OK) {
            return in_object(object, rv, e);
        }

        /* `own` follows every record of the object. The walk's point may be further on, and takes only the new ones. */
        if (!point_advance(&own, &step)) {
            return err_set(e, DUST_CORRUPT, "%s is corrupt: its hash chain is broken at index %" PRIu64,
                object->name.text, step.record.index);
        }
        rv = step.record.index > w->point.at.index ? take_step(w, object, &step, e) : DUST_OK;
        if (rv != DUST_OK) {
            return rv;
        }
    }
    return w->is_done || point_equal(&own, &object->header.to)
               ? DUST_OK
               : err_set(
                     e, DUST_CORRUPT, "%s is corrupt: its records do not end where its header says", object->name.text);
}

static bool contradicts(const struct point *a, const struct point *b)
{
    return a->at.index == b->at.index && !point_agrees(a, b);
}

/* Checks that a log object continues the walk, and moves the walk through it. */
int walk_object(struct walk *w, const struct fetched *object, struct err *e)
{
    const struct header *h = &object->header;
    int rv;

    if (h->kind != OBJECT_START && h->kind != OBJECT_GAP && h->kind != OBJECT_LOG) {
        return err_set(e, DUST_CORRUPT, "%s is corrupt: it is not part of a log", object->name.text);
    }

    /* The walk begins here, or begins again after damage. */
    if (!w->has_point) {
        w->point = h->kind == OBJECT_START ? h->to : h->from;
        w->has_point = true;
        entry_check_drop(&w->check);
    }

    /* The object must join the walk: without a hole before it, and with the same history. */
    if (h->kind != OBJECT_START && h->from.at.index > w->point.at.index) {
        return missing_log_after(w->archive, w->point.at.index, h->from.at.index, e);
    }
    if (h->kind != OBJECT_START && contradicts(&h->from, &w->point)) {
        return fork_at(object, w->point.at.index, e);
    }
    if (h->kind != OBJECT_START && h->from.at.index == w->point.at.index) { /* the times may go back here */
        w->point.head_time_us = h->from.head_time_us;
        w->point.newest_time_us = h->from.newest_time_us;
    }
    rv = w->on_object != NULL ? w->on_object(w, object, e) : DUST_OK;
    if (rv == DUST_OK && h->kind == OBJECT_LOG) {
        rv = walk_records(w, object, e);
    } else if (rv == DUST_OK && h->to.at.index > w->point.at.index) {
        /* A start or a gap has no records, so the point jumps to its end. */
        w->point = h->to;
        entry_check_drop(&w->check);
    }
    return rv == DUST_OK && contradicts(&h->to, &w->point) ? fork_at(object, w->point.at.index, e) : rv;
}

struct range {
    unsigned generation;
    const uint64_t *names;
};

static struct name name_in_range(const void *ctx, uint64_t i)
{
    const struct range *range = ctx;

    return name_of_log(range->generation, range->names[i]);
}

/* Reports damage, unless the object has only expired since the listing, and lets the walk begin again at the next one.
 * `is_missing`: this object is missing, or the one before it. */
static void report(struct walk *w, uint64_t name, bool is_missing, const struct err *damage)
{
    uint64_t oldest = is_missing ? catalog_oldest_now(w->archive) : 0;

    if (oldest == 0 || name > oldest) {
        w->on_damage(w, damage);
    }
    w->has_point = false;
}

/* Walks one fetched object. Damage goes to the walk's callback if it has one, and otherwise ends the walk. */
static int walk_or_report(struct walk *w, const struct fetched *object, uint64_t name, struct err *e)
{
    const struct header *h = &object->header;
    int rv = object->error.code;

    if (rv != DUST_OK) {
        *e = object->error;
    } else {
        bool fits = !w->has_point || (h->from.at.index <= w->point.at.index && !contradicts(&h->from, &w->point));

        rv = walk_object(w, object, e);

        /* An object that does not fit the one before it is still checked by itself. */
        if (!fits && is_damage(rv) && w->on_damage != NULL) {
            report(w, name, h->from.at.index > w->point.at.index, e);
            rv = walk_object(w, object, e);
        }
    }
    if (is_damage(rv) && w->on_damage != NULL) {
        report(w, name, rv == DUST_NOTFOUND, e);
        return DUST_OK;
    }
    return rv == DUST_NOTFOUND ? DUST_CORRUPT : rv;
}

/* Downloads a range of log objects in parallel, and walks through them in order. */
int walk_log(struct walk *w, const struct numbers *log, size_t first, size_t end, struct err *e)
{
    struct range range = {.generation = w->archive->generation.number};
    const struct fetched *object;
    struct fetcher *fetcher;
    int rv;

    if (first >= end) {
        return DUST_OK;
    }
    range.names = log->at + first;
    rv = fetcher_start(w->archive, end - first, name_in_range, &range, LOG_WORKERS, &fetcher, e);
    if (rv != DUST_OK) {
        return rv;
    }
    for (size_t i = first; rv == DUST_OK && !w->is_done && (object = fetcher_next(fetcher)) != NULL; i++) {
        rv = walk_or_report(w, object, log->at[i], e);
    }
    fetcher_stop(fetcher);
    return rv;
}
