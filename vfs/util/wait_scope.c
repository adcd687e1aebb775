#include "vfs/util/wait_scope.h"

#include <stddef.h>

#include "vfs/util/clock.h"
#include "vfs/util/err.h"
#include "vfs/util/numbers.h"

static _Thread_local struct wait_scope *current;

void wait_scope_enter(struct wait_scope *s)
{
    if (current == NULL) {
        current = s;
    }
}

void wait_scope_leave(struct wait_scope *s)
{
    if (current == s) {
        current = NULL;
    }
}

int wait_cancelled(void)
{
    return current != NULL ? current->reason : DUST_OK;
}

static bool is_cancelled(struct wait_scope *s, uint64_t now_ms)
{
    if (s->reason == DUST_OK && now_ms >= s->next_check_ms) {
        int reason = s->check(s);

        s->reason = s->next_check_ms != 0 ? reason : DUST_OK;
        s->next_check_ms = now_ms + WAIT_SLICE_MS;
    }
    return s->reason != DUST_OK;
}

bool wait_is_over(uint64_t until_ms)
{
    uint64_t now_ms = clock_ms();

    return now_ms >= until_ms || (current != NULL && is_cancelled(current, now_ms));
}

uint32_t wait_slice_ms(uint64_t until_ms)
{
    uint64_t now_ms = clock_ms();

    if (now_ms >= until_ms || (current != NULL && is_cancelled(current, now_ms))) {
        return 0;
    }
    if (current != NULL) {
        until_ms = least(until_ms, current->next_check_ms);
    }
    return (uint32_t)least(until_ms - now_ms, INT32_MAX);
}

struct timespec wait_slice_end(uint64_t until_ms)
{
    return deadline_in_ms(wait_slice_ms(until_ms));
}
