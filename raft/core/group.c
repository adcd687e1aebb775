#include "raft/core/group.h"

static unsigned writers(const struct group *g)
{
    return g->held + g->in_flight + g->away;
}

/* At the rate of those that are held, would it take longer than a flight for all writers to make theirs? */
static bool two_are_quicker(const struct group *g)
{
    return g->making_us * writers(g) >= (g->held - 1) * (g->write_us + GROUP_FLIGHT_US);
}

static bool is_full(const struct group *g)
{
    bool many = (g->held >= GROUP_FULL_MAX && g->in_flight == 0) || (g->held >= GROUP_FULL_MIN && 2 * g->held >= writers(g));

    return g->held_bytes >= GROUP_FULL_BYTES || (many && two_are_quicker(g));
}

static bool is_due(const struct group *g, uint64_t now_us)
{
    return g->held != 0 && (g->held == writers(g) || is_full(g) || now_us >= g->held_us + GROUP_HOLD_US + g->write_us);
}

bool group_add(struct group *g, size_t bytes, unsigned queued, uint64_t now_us)
{
    g->held_us = g->held == 0 ? now_us : g->held_us;
    g->making_us = g->held == 0 ? 0 : g->making_us + (now_us - g->moved_us);
    g->held++;
    g->held_bytes += bytes;
    g->away -= g->away != 0;
    if (queued >= GROUP_FULL_MIN && queued > g->away) {
        g->away = queued;
    }
    g->moved_us = now_us;
    return !g->watched || is_due(g, now_us);
}

void group_leave(struct group *g)
{
    g->in_flight += g->held;
    g->held = 0;
    g->held_bytes = 0;
}

void group_answered(struct group *g, unsigned count, unsigned eager, uint64_t now_us)
{
    g->in_flight -= count;
    g->away += eager;
    g->moved_us = now_us;
}

/* One write that hangs says little of the next, so it counts as twice the usual. */
void group_written(struct group *g, uint64_t took_us)
{
    uint64_t most_us = 2 * g->write_us + GROUP_WRITE_STEP_US;

    most_us = most_us < GROUP_WRITE_MAX_US ? most_us : GROUP_WRITE_MAX_US;
    g->write_us = (3 * g->write_us + (took_us < most_us ? took_us : most_us)) / 4;
}

bool group_is_lone(const struct group *g)
{
    return g->away == 1 && writers(g) == 1;
}

bool group_look(struct group *g, uint64_t now_us)
{
    bool still = now_us >= g->moved_us + GROUP_WAIT_US + (g->in_flight != 0 ? g->write_us : 0);

    if (still) {
        g->away = 0;
    }
    g->watched = !still && writers(g) > 1;
    return g->held != 0 && (!g->watched || is_due(g, now_us));
}
