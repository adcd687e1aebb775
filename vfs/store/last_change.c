#include "vfs/store/last_change.h"

#include "vfs/format/mark.h"
#include "vfs/format/new_header.h"
#include "vfs/store/store_impl.h"
#include "vfs/util/wall_clock.h"

#define NS_PER_US 1000U
#define TICK_MAX_NS 10000000U
#define STEP_NS 1000U /* many languages show no less */

/* Returns the present time, or a moment after `last_ns` if the clock has not ticked since. The kernel stamps files with
 * the coarse clock. With the precise one, a file that is written after a commit could seem older. */
static uint64_t time_after(uint64_t last_ns)
{
    struct timespec now;

    clock_gettime(CLOCK_REALTIME_COARSE, &now);
    if (last_ns >= last_change_ns(now) && last_ns - last_change_ns(now) < TICK_MAX_NS) {
        return last_ns + STEP_NS;
    }
    return last_change_ns(now);
}

/* `header` is NULL if it has not changed. */
static void record(struct last_change *last, const uint8_t *header, uint64_t time_ns)
{
    if (header != NULL) {
        last->counter = header_change_counter(header);
    }
    atomic_store_explicit(&last->is_empty, header != NULL && header_is_empty(header), memory_order_relaxed);
    atomic_store_explicit(&last->time_ns, time_ns, memory_order_release);
}

void last_change_resume(struct store *s, const uint8_t *header, struct timespec time)
{
    record(&s->head->last_change, header, last_change_ns(time));
}

void last_change_expect(struct store *s, uint64_t commit_us)
{
    bool is_late = commit_us != 0 && commit_us + CLOCK_TOLERANCE_US < wall_clock_us();

    s->late_commit_ns = is_late ? commit_us * NS_PER_US : 0;
}

static bool has_new_header(const struct last_change *last, const uint8_t *header)
{
    if (header == NULL) {
        return false;
    }
    return header_change_counter(header) != last->counter || header_is_empty(header) != (last->is_empty != 0);
}

/* Records the time of a commit, and whether it leaves the database empty, for stat() to show. */
void last_change_note(struct store *s, const struct version *v)
{
    struct last_change *last = &s->head->last_change;
    bool has_other_pages = false;
    const uint8_t *header = NULL;

    for (uint32_t n = v->nodes; n != 0; n = node_at(s, n)->sibling) {
        if (node_at(s, n)->pgno == 1) {
            header = frame_at(s, n);
        } else {
            has_other_pages = true;
        }
    }

    /* A change of the named locks writes only page 1, with the same header, and does not count. */
    if (has_other_pages || last->time_ns == 0 || has_new_header(last, header)) {
        record(last, header, s->late_commit_ns != 0 ? s->late_commit_ns : time_after(last->time_ns));
    }
}

void last_change_time(const struct store *s, struct timespec *out)
{
    uint64_t time_ns = s->head->last_change.time_ns;

    if (time_ns != 0) {
        *out = last_change_timespec(time_ns);
    }
}
