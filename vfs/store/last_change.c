#include "vfs/store/last_change.h"

#include "vfs/format/new_header.h"
#include "vfs/store/store_impl.h"

#define TICK_MAX_NS 10000000U
#define STEP_NS 1000U /* many languages show no less */

static bool is_empty(const struct store *s, const struct version *v)
{
    if ((uint64_t)v->n_pages * s->page_size > EMPTY_BYTES_MAX) {
        return false;
    }
    for (uint32_t n = v->nodes; n != 0; n = node_at(s, n)->sibling) {
        if (node_at(s, n)->pgno == 1) {
            return header_is_empty(frame_at(s, n));
        }
    }
    return false;
}

/* The kernel stamps files with the coarse clock. With the precise one, a file that is written after a commit could seem older. */
void last_change_note(struct store *s, const struct version *v)
{
    struct last_change *last = &s->head->last_change;
    struct timespec now;
    uint64_t now_ns;

    clock_gettime(CLOCK_REALTIME_COARSE, &now);
    now_ns = (uint64_t)now.tv_sec * LAST_CHANGE_NS_PER_S + (uint64_t)now.tv_nsec;
    if (last->time_ns >= now_ns && last->time_ns - now_ns < TICK_MAX_NS) { /* each commit changes the time */
        now_ns = last->time_ns + STEP_NS;
    }
    atomic_store_explicit(&last->is_empty, is_empty(s, v), memory_order_relaxed);
    atomic_store_explicit(&last->time_ns, now_ns, memory_order_release);
}

void last_change_time(const struct store *s, struct timespec *out)
{
    uint64_t time_ns = s->head->last_change.time_ns;

    if (time_ns != 0) {
        *out = last_change_timespec(time_ns);
    }
}
