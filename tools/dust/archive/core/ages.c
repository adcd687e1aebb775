/* A snapshot's age is the sum of the steps from its time to the next snapshot's, and so on to the present. A wrong
 * clock shows as one step that is too long, so a step counts only if something confirms it:
 *
 *   the step to the present                     as far as this process has watched it pass, by the monotonic clock
 *   the step to a snapshot that is new to it    likewise
 *   any other step                              unless it is more than twice as long as the usual one
 *
 * A time in the future, or before that of an earlier snapshot, is ignored. Every doubt makes a snapshot younger, and so
 * keeps more. Steps within CLOCK_TOLERANCE_US are not doubted. */
#include "tools/dust/archive/core/ages.h"

#include <stdlib.h>

#include "vfs/util/clock.h"
#include "vfs/util/numbers.h"
#include "vfs/util/wall_clock.h"

/* Notes the newest snapshot, and starts to time it by this process's own clock if it is a new one. */
void ages_note_newest(struct ages *g, const struct snapshot_id *id, bool is_own)
{
    uint64_t now_us = wall_clock_us(), now_ms = clock_ms();

    if (!g->has_newest || !snapshot_id_equal(id, &g->newest)) {
        /* One that has appeared since the last look is as young as that, whatever another member's clock says. */
        bool is_misdated = g->has_newest && (id->time_us < g->looked_us || id->time_us > now_us);

        *g = (struct ages){.has_newest = true,
            .newest = *id,
            .seen_ms = now_ms,
            .taken_us = is_misdated ? now_us : id->time_us,
            .is_inherited = !g->has_newest && !is_own,
            .waited_ms = g->has_newest ? now_ms - g->seen_ms : 0};
    }
    g->looked_us = now_us;
}

bool ages_is_due(const struct ages *g, uint64_t every_ms)
{
    uint64_t now_us = wall_clock_us();

    return !g->has_newest || clock_ms() - g->seen_ms >= every_ms || now_us >= g->taken_us + every_ms * 1000 ||
           g->taken_us > now_us + CLOCK_TOLERANCE_US;
}

/* Limits a step to the time that this process has seen pass, unless the two agree within the tolerance. */
static uint64_t as_watched(uint64_t step_us, uint64_t watched_ms)
{
    return step_us <= watched_ms * 1000 + CLOCK_TOLERANCE_US ? step_us : watched_ms * 1000;
}

/* Gives the places in the list of the snapshots whose times are plausible, and the steps between them, sorted. */
static bool find_plausible(
    const struct snapshot_list *all, uint64_t now_us, struct numbers *places, struct numbers *sorted_steps)
{
    uint64_t last_us = 0;

    for (size_t i = 0; i < all->n; i++) {
        uint64_t time_us = all->at[i].id.time_us;

        if (time_us < last_us || time_us > now_us + CLOCK_TOLERANCE_US) {
            continue;
        }
        if ((places->n != 0 && !numbers_add(sorted_steps, time_us - last_us)) || !numbers_add(places, i)) {
            return false;
        }
        last_us = time_us;
    }
    if (sorted_steps->n != 0) {
        qsort(sorted_steps->at, sorted_steps->n, sizeof *sorted_steps->at, compare_uint64);
    }
    return true;
}

/* Estimates the usual time between snapshots. It takes the third longest step, because a clock that is slow once and
 * fast once makes two long ones. */
static uint64_t usual_step(const struct numbers *sorted, uint64_t keep_ms)
{
    if (sorted->n >= 3) {
        return sorted->at[sorted->n - 3];
    }
    return sorted->n != 0 && sorted->at[0] < keep_ms * 1000 ? sorted->at[0] : keep_ms * 1000;
}

/* Here and below, a step ends at the snapshot `next`, or at the present if that is NULL. */
static uint64_t step_after(const struct snapshot_id *id, const struct snapshot_id *next, uint64_t now_us)
{
    uint64_t until_us = next != NULL ? next->time_us : now_us;

    if (until_us <= id->time_us) {
        return 0;
    }
    return until_us - id->time_us;
}

/* Returns how much of a step counts, by the table at the top of this file. */
static uint64_t confirmed_part(
    const struct ages *g, const struct snapshot_id *next, uint64_t step_us, uint64_t longest_us)
{
    bool has_seen_it_appear;

    if (next == NULL) {
        return as_watched(step_us, clock_ms() - g->seen_ms);
    }
    has_seen_it_appear = !g->is_inherited && snapshot_id_equal(next, &g->newest);
    if (has_seen_it_appear) {
        return as_watched(step_us, g->waited_ms);
    }
    if (step_us > longest_us) {
        return 0;
    }
    return step_us;
}

/* Finds the snapshot from which on everything has to be kept, counting only time that is confirmed. */
int ages_find_base(
    const struct ages *g, const struct snapshot_list *snapshots, uint64_t keep_ms, struct base *out, struct err *e)
{
    struct numbers places = {.at = NULL}, steps = {.at = NULL};
    uint64_t now_us = wall_clock_us();
    bool has_memory = find_plausible(snapshots, now_us, &places, &steps);
    uint64_t longest_us = 2 * usual_step(&steps, keep_ms) + CLOCK_TOLERANCE_US;
    const struct snapshot_id *next = NULL;
    uint64_t age_us = 0;

    *out = (struct base){.id = NULL};

    /* Go back from the newest snapshot, and add up the confirmed time until it reaches the retention. */
    for (size_t left = places.n; has_memory && left > 0; left--) {
        const struct snapshot_id *id = &snapshots->at[places.at[left - 1]].id;
        uint64_t step_us = step_after(id, next, now_us);
        uint64_t counted_us = confirmed_part(g, next, step_us, longest_us);

        age_us += counted_us;
        out->doubted_us += step_us - counted_us;
        out->now_us = id->time_us + age_us;
        if (age_us >= keep_ms * 1000) {
            out->id = id;
            break;
        }
        next = id;
    }
    numbers_free(&places);
    numbers_free(&steps);
    if (!has_memory) {
        return out_of_memory(e);
    }
    return DUST_OK;
}
