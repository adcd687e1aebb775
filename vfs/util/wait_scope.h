/* wait_scope - lets a thread's waits end before their deadlines, as when the program calls sqlite3_interrupt().
 *
 * The reason to give up is known at the top of a call, and the thread sleeps several layers below. So the top enters a scope with a
 * function that tells, and each waiting loop asks wait_is_over() instead of the clock.
 *
 *   no scope ──enter──▶ watching ──the function returns a code──▶ cancelled ──leave──▶ no scope
 *
 * Invariants
 *   - A cancelled wait ends exactly as at its deadline, and so does every later wait of the scope.
 *   - No wait of less than WAIT_SLICE_MS is cancelled, so work that is going well is finished.
 *   - Without a scope, as on dust's own threads, the functions go by the clock alone.
 *
 * Times are by clock_ms(). The state belongs to the calling thread. */
#ifndef DUST_VFS_UTIL_WAIT_SCOPE_H
#define DUST_VFS_UTIL_WAIT_SCOPE_H

#include <stdbool.h>
#include <stdint.h>
#include <time.h>

#define WAIT_SLICE_MS 100U

struct wait_scope {
    /* Returns DUST_OK, or why to give up. It may be called under any mutex. Its first call is at the start of the first wait, and that
     * result is ignored. */
    int (*check)(struct wait_scope *s);
    uint64_t next_check_ms; /* 0 until the first wait */
    int reason;
};

/* A scope inside another one has no effect, and the outer one goes on. */
void wait_scope_enter(struct wait_scope *s);
void wait_scope_leave(struct wait_scope *s);

/* Why this thread's waits were cancelled, or DUST_OK. */
int wait_cancelled(void);

bool wait_is_over(uint64_t until_ms);

/* For how long to sleep before asking wait_is_over() again; and the end of that, for a monotonic condition variable. */
uint32_t wait_slice_ms(uint64_t until_ms);
struct timespec wait_slice_end(uint64_t until_ms);

#endif
