#include "vfs/store/commit_time.h"

#include "vfs/store/store_impl.h"
#include "vfs/util/wall_clock.h"

void commit_time_enable(struct store *s, bool on)
{
    if (s->head != NULL && on != commit_time_enabled(s)) {
        atomic_store(&s->head->records_times, on);
    }
}

bool commit_time_enabled(const struct store *s)
{
    return s->head != NULL && atomic_load(&s->head->records_times) != 0;
}

void commit_time_note(struct store *s, uint64_t time_us)
{
    uint64_t newest = commit_time_newest(s);

    while (s->head != NULL && newest < time_us &&
           !atomic_compare_exchange_weak(&s->head->newest_time_us, &newest, time_us)) {
    }
}

uint64_t commit_time_newest(const struct store *s)
{
    return s->head != NULL ? atomic_load(&s->head->newest_time_us) : 0;
}

uint64_t commit_time_next(struct store *s)
{
    uint64_t now, least;

    if (!commit_time_enabled(s)) {
        return 0;
    }
    now = wall_clock_us();
    least = commit_time_newest(s) + 1;
    now = now > least ? now : least;
    if (!s->attached) { /* a client's time is noted when the host process takes its transaction in */
        commit_time_note(s, now);
    }
    return now;
}
