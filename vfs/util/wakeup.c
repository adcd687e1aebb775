#include "vfs/util/wakeup.h"

#include <errno.h>
#include <linux/futex.h>
#include <stddef.h>
#include <sys/syscall.h>
#include <unistd.h>

/* With 64 bits of time on a machine of 32 there is a call of its own. */
#ifdef SYS_futex_time64
#define FUTEX (sizeof(time_t) > sizeof(long) ? SYS_futex_time64 : SYS_futex)
#else
#define FUTEX SYS_futex
#endif

bool wakeup_wait(struct wakeup *w, uint32_t seen, const struct timespec *until)
{
    uint32_t asleep = seen | 1u;

    if (!atomic_compare_exchange_strong(&w->word, &seen, asleep) && seen != asleep) {
        return true; /* somebody has told */
    }
    return syscall(FUTEX, &w->word, FUTEX_WAIT_BITSET_PRIVATE, asleep, until, NULL, FUTEX_BITSET_MATCH_ANY) == 0 ||
           errno != ETIMEDOUT;
}

const void *wakeup_tell(struct wakeup *w)
{
    uint32_t before = atomic_load(&w->word);

    while (!atomic_compare_exchange_weak(&w->word, &before, (before | 1u) + 1u)) {
    }
    return (before & 1u) != 0 ? w : NULL;
}

void wakeup_call(const void *call)
{
    int before = errno;

    if (call != NULL) {
        syscall(FUTEX, call, FUTEX_WAKE_PRIVATE, 1, NULL, NULL, 0);
        errno = before;
    }
}
