/* bell - how other threads wake a loop: an eventfd(2) that it polls.
 *
 * It is what uv_async_t is for. But in libuv 1.44 the loop spins until the sender has returned from its write
 * (uv__async_spin), and the loop has often taken that very sender's processor: 30 µs for nothing, on the way of a commit.
 * Also, a bell outlives the loops that listen to it, so that it is rung without a lock.
 *
 *   closed ──bell_open──▶ open ──bell_listen──▶ heard ──uv_close(bell_handle)──▶ open ──bell_close──▶ closed */
#ifndef DUST_RAFT_BELL_H
#define DUST_RAFT_BELL_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <uv.h>

#include "vfs/util/err.h"

#define BELL_RESTS 32u
#define BELL_RESTS_MAX 2048u

struct bell { /* zeroed: closed */
    uv_poll_t poll;
    bool open;
    int fd;
    atomic_bool awaited; /* whoever clears it, the loop or one that rings, has settled how that ring is heard */
    unsigned rests;      /* so many times bell_await does nothing */
    unsigned backoff;    /* what `rests` began with, 0 after a wait that succeeded; <= BELL_RESTS_MAX */
    void (*rung)(void *ctx);
    void *ctx;
};

/* DUST_OK; DUST_IO, DUST_NOMEM: no descriptor is to be had. */
int bell_open(struct bell *b, void (*rung)(void *ctx), void *ctx, struct err *e);

/* From now on rung(ctx) is called on this loop, once for any number of rings before. On its thread. DUST_OK; DUST_IO: there is no
 * handle for the caller to close. */
int bell_listen(struct bell *b, uv_loop_t *loop, struct err *e);

static inline uv_handle_t *bell_handle(struct bell *b)
{
    return (uv_handle_t *)&b->poll;
}

/* Any thread, while it is open. Never waits. */
void bell_ring(struct bell *b);

/* Wait for the next ring without sleeping, for so many microseconds at most: that spares both sides a wake-up. True: it has come,
 * and rung(ctx) was called. After a wait in vain (who was to ring may want this very processor) the next BELL_RESTS are none, and
 * twice as many after each further one, up to BELL_RESTS_MAX. On the loop's thread. */
bool bell_await(struct bell *b, uint32_t us);

/* When its handle is closed, and nobody rings any more. Closed is fine. */
void bell_close(struct bell *b);

#endif
