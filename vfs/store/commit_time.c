#include "vfs/store/commit_time.h"

#include "vfs/store/store_impl.h"
#include "vfs/util/wall_clock.h"

/* Raises the newest known time to `time_us`, unless that is too far ahead of the clock. */
static void note_at(struct store *s, uint64_t time_us, uint64_t now_us)
{
    uint64_t newest = commit_time_newest(s), limit = now_us + CLOCK_TOLERANCE_US;

    if (time_us > limit || newest > limit) {
        atomic_store(&s->time_ahead_us, (time_us > limit ? time_us : newest) - now_us);
    }

    /* A newest time that is too far ahead is replaced even by an earlier one. */
    while (s->head != NULL && time_us <= limit && (newest < time_us || newest > limit) &&
           !atomic_compare_exchange_weak(&s->head->newest_time_us, &newest, time_us)) {
    }
}

void commit_time_note(struct store *s, uint64_t time_us)
{
    if (time_us != 0) {
        note_at(s, time_us, wall_clock_us());
    }
}

uint64_t commit_time_newest(const struct store *s)
{
    return s->head != NULL ? atomic_load(&s->head->newest_time_us) : 0;
}

uint64_t commit_time_next(struct store *s)
{
    uint64_t now = wall_clock_us();
    uint64_t least = commit_time_newest(s) + 1;
    uint64_t time_us = now < least && least - now <= CLOCK_TOLERANCE_US ? least : now;

    if (!s->attached) { /* a client's time is noted when the host process takes its transaction in */
        note_at(s, time_us, now);
    }
    return time_us;
}

uint64_t commit_time_take_conflict(struct store *s)
{
    return atomic_exchange(&s->time_ahead_us, 0);
}
