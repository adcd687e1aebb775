#include "tools/changes/webhook/size_limit.h"

#include "raft/net/feed_health.h"
#include "vfs/util/clock.h"

#define FIRST_TRIAL 1000000u /* just below the limit of nginx */
#define SMALL_TRIAL 4096u
#define LARGE_REQUEST ((uint64_t)128 << 10)
#define KEEP_MS 600000u

void size_limit_expire(struct size_limit *l)
{
    if (l->lowered_ms != 0 && clock_ms() - l->lowered_ms >= KEEP_MS) {
        *l = (struct size_limit){.bytes = 0};
    }
}

static bool may_be_about_size(uint32_t cause)
{
    return cause == CAUSE_CUT || cause == CAUSE_TIMEOUT || cause == 400 || cause == 408 || cause == STATUS_TOO_LARGE ||
           cause == 422 || cause == 500 || cause == 502 || cause == 504;
}

enum size_verdict size_limit_note_failure(struct size_limit *l, uint64_t size, uint32_t cause, bool can_shrink)
{
    bool is_certain = cause == STATUS_TOO_LARGE;
    uint64_t smaller = size / (is_certain ? 2 : 4);

    if (!may_be_about_size(cause)) {
        return SIZE_KEPT;
    }
    if (!can_shrink || size <= (is_certain ? SMALL_REQUEST : SMALL_TRIAL)) {
        l->bytes = l->proven;
        l->is_suspect = false;
        return SIZE_NOT_THE_CAUSE;
    }
    /* One failure may be chance, but a second wait for a large request costs too much. */
    if (!is_certain && !l->is_suspect && !(cause == CAUSE_TIMEOUT && size >= LARGE_REQUEST)) {
        l->is_suspect = true;
        return SIZE_KEPT;
    }
    l->bytes = smaller < FIRST_TRIAL ? smaller : FIRST_TRIAL;
    l->lowered_ms = clock_ms();
    l->is_suspect = true;
    return SIZE_LOWERED;
}

void size_limit_note_success(struct size_limit *l)
{
    l->proven = l->bytes;
    l->is_suspect = false;
}
