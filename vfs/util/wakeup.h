/* wakeup - the place where one thread sleeps until others tell it that something has happened (futex(2)).
 *
 *     seen = wakeup_seen(w);              whoever tells:  make it true, under what guards it;
 *     if (it is not true yet)                             call = wakeup_tell(w);
 *         wakeup_wait(w, seen, until);                    let go of the guard; wakeup_call(call);
 *
 * What was told after wakeup_seen is not slept through. It costs less than a condition: who is woken finds the guard
 * free, and whoever tells makes no system call when nobody sleeps. */
#ifndef DUST_VFS_WAKEUP_H
#define DUST_VFS_WAKEUP_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <time.h>

struct wakeup {            /* zeroed: nobody has told anything */
    _Atomic uint32_t word; /* counts tellings, above its lowest bit, which says that somebody sleeps */
};

static inline uint32_t wakeup_seen(struct wakeup *w)
{
    return atomic_load(&w->word) & ~1u;
}

/* Sleep until somebody tells, or until that moment of CLOCK_MONOTONIC; returns at once if somebody has told since
 * `seen`, and now and then for no reason. False: time is up. One thread at a time. */
bool wakeup_wait(struct wakeup *w, uint32_t seen, const struct timespec *until);

/* Any thread. Returns what to give to wakeup_call. */
const void *wakeup_tell(struct wakeup *w);

/* Wake who sleeps there; NULL: nobody does. The wakeup may be gone by now: only its address counts. */
void wakeup_call(const void *call);

#endif
