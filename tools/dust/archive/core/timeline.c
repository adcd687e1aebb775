/* Commit times grow along the log, except beside transactions that were written with a wrong clock. An object in which
 * they go back is a jump. Every log object names the last jump up to itself, so a reader finds all jumps from the end,
 * and can search between them by halving.
 *
 * A time that the log passes more than once is taken where the two neighbouring transactions are closest in time. The
 * step to or from a wrong time is as wide as the clock was wrong, so that is the place where both clocks were right. */
#include "tools/dust/archive/core/timeline.h"

#include "tools/dust/archive/core/walk.h"
#include "vfs/util/wall_clock.h"

#define JUMP_LEAST_US ((uint64_t)10 * 1000000) /* upload times that stand in for commit times can be a little late */
#define JUMPS_MAX 200                          /* that a reader follows */

void timeline_note_step(struct header *h, const struct step *step)
{
    if (!step->is_dated || step->time_us + JUMP_LEAST_US >= h->to.newest_time_us) {
        return;
    }
    h->last_jump = h->from.at.index + 1;
    if (h->to.at.index == h->from.at.index) { /* within an object, a point's time cannot go back */
        h->from.head_time_us = h->from.newest_time_us = step->time_us;
        h->to = h->from;
    }
}

static int get_header(struct archive *a, const struct catalog *c, size_t place, struct header *h, struct err *e)
{
    return archive_get_header(a, name_of_log(a->generation.number, c->log.at[place]), h, e);
}

/* ---- the jumps ---- */

static void reverse(struct numbers *list)
{
    for (size_t i = 0; i < list->n / 2; i++) {
        uint64_t kept = list->at[i];

        list->at[i] = list->at[list->n - 1 - i];
        list->at[list->n - 1 - i] = kept;
    }
}

/* Collects the log objects in which the commit times go back, oldest first. */
int timeline_load(struct archive *a, const struct catalog *c, struct timeline *out, struct err *e)
{
    *out = (struct timeline){.end_time_us = 0};

    /* Go backwards. Each header names the last jump up to itself, and the object before that jump names the next
     * one. */
    for (size_t end = c->log.n; end != 0 && out->jumps.n < JUMPS_MAX; end--) {
        struct header h;
        int rv = get_header(a, c, end - 1, &h, e);
        size_t found;

        if (is_damage(rv)) {
            continue;
        }
        if (rv != DUST_OK) {
            return rv;
        }
        out->end_time_us = end == c->log.n ? h.to.newest_time_us : out->end_time_us;
        found = h.last_jump != 0 ? numbers_up_to(&c->log, h.last_jump) : 0;

        /* Stop if there is no jump, or it has expired, or the header names a later object. */
        if (found == 0 || found > end) {
            break;
        }
        end = found;
        if (!numbers_add(&out->jumps, end - 1)) {
            return out_of_memory(e);
        }
    }
    reverse(&out->jumps);
    return DUST_OK;
}

void timeline_free(struct timeline *t)
{
    numbers_free(&t->jumps);
}

/* ---- between two jumps ---- */

/* Advances *low, by bisection, to the first object before `high` that has a time after `time_us`. */
static int search(struct archive *a, const struct catalog *c, size_t *low, size_t high, uint64_t time_us, struct err *e)
{
    while (*low < high) {
        size_t middle = *low + (high - *low) / 2, probe = middle;
        struct header h;
        int rv;

        do { /* the next sound object stands in for a damaged one */
            rv = get_header(a, c, probe, &h, e);
        } while (is_damage(rv) && ++probe < high);
        if (rv != DUST_OK && !is_damage(rv)) {
            return rv;
        }
        if (rv == DUST_OK && h.to.newest_time_us <= time_us) {
            *low = probe + 1;
        } else {
            high = middle;
        }
    }
    return DUST_OK;
}

int timeline_first_after(struct archive *a, const struct catalog *c, const struct timeline *t, uint64_t time_us,
    size_t *first, struct err *e)
{
    *first = 0;
    return search(a, c, first, t->jumps.n != 0 ? t->jumps.at[0] : c->log.n, time_us, e);
}

/* ---- across jumps ---- */

struct scan {
    struct archive *archive;
    const struct catalog *catalog;
    uint64_t wanted_us;
    bool has_last;
    uint64_t last_us;
    struct crossing best;
    uint64_t best_width_us;
};

/* Moves the scan on to the next time in the log. If that step crosses the wanted time, and is the narrowest so far,
 * `crossing` becomes the best one. */
static void pass(struct scan *s, uint64_t time_us, struct crossing crossing)
{
    if (s->has_last && s->last_us <= s->wanted_us && time_us > s->wanted_us &&
        (s->best.kind == CROSSING_NONE || time_us - s->last_us < s->best_width_us)) {
        s->best = crossing;
        s->best_width_us = time_us - s->last_us;
    }
    s->has_last = true;
    s->last_us = time_us;
}

static int pass_step(struct walk *w, const struct step *step, struct err *e)
{
    (void)e;
    if (step->is_dated) {
        pass(w->ctx, step->time_us, (struct crossing){CROSSING_TRANSACTION, w->point.head_index});
    }
    return DUST_OK;
}

/* Fetches one log object, and passes each of its times to the scan. */
static int scan_object(struct scan *s, size_t place, struct err *e)
{
    struct fetched object = {.name = name_of_log(s->archive->generation.number, s->catalog->log.at[place])};
    struct walk walk = {.archive = s->archive, .ctx = s, .on_step = pass_step};
    const struct header *h = &object.header;
    int rv = archive_get(s->archive, object.name, &object.header, &object.body, e);

    /* The scan begins here, so it takes the previous time from the header. */
    if (rv == DUST_OK && !s->has_last && h->kind != OBJECT_START) {
        pass(s, h->from.newest_time_us, s->best);
    }
    if (rv == DUST_OK && h->kind == OBJECT_LOG) {
        rv = walk_object(&walk, &object, e);
    } else if (rv == DUST_OK) {
        pass(s, h->to.newest_time_us, (struct crossing){CROSSING_GAP, h->from.at.index + 1});
    }
    buffer_free(&object.body);
    return rv;
}

/* Looks for crossings in the objects from `first` up to `end`, of which only the first can be a jump. */
static int scan_range(struct scan *s, size_t first, size_t end, struct err *e)
{
    size_t place = first + 1;
    struct header last;
    int rv = scan_object(s, first, e);

    if (rv != DUST_OK || place == end) {
        return rv;
    }

    /* After the first object the times only grow, so at most one other object crosses the wanted time. */
    rv = search(s->archive, s->catalog, &place, end, s->wanted_us, e);
    if (rv == DUST_OK && place < end) {
        s->has_last = false;
        rv = scan_object(s, place, e);
    }

    /* The next range goes on from the last time of this one. */
    if (rv == DUST_OK) {
        rv = get_header(s->archive, s->catalog, end - 1, &last, e);
    }
    s->last_us = rv == DUST_OK ? last.to.newest_time_us : s->last_us;
    return rv;
}

/* Finds where the log passes a time, by searching each stretch between two jumps and keeping the best match. */
int timeline_cross(struct archive *a, const struct catalog *c, const struct timeline *t, uint64_t time_us,
    struct crossing *out, struct err *e)
{
    struct scan s = {.archive = a, .catalog = c, .wanted_us = time_us};
    uint64_t now_us = wall_clock_us();
    int rv = DUST_OK;

    for (size_t i = 0, first = 0; rv == DUST_OK && i <= t->jumps.n; i++) {
        size_t end = i < t->jumps.n ? t->jumps.at[i] : c->log.n;

        rv = first < end ? scan_range(&s, first, end, e) : DUST_OK;
        first = end;
    }

    /* The step from the last transaction to the present can be the crossing too. */
    pass(&s, now_us > time_us ? now_us : time_us + 1, (struct crossing){.kind = CROSSING_END});
    *out = s.best;
    if (rv == DUST_CORRUPT || rv == DUST_NOTFOUND) {
        err_add(e, ". Find the point with `dust history`, and give it with --index");
        return DUST_CORRUPT;
    }
    return rv;
}
