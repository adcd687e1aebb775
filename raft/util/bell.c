#include "raft/util/bell.h"

#include <errno.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "vfs/util/clock.h"
#include "vfs/util/fd.h"

#define LOOKS_PER_US 64u /* at most: a clock may be coarse */

int bell_open(struct bell *b, void (*rung)(void *ctx), void *ctx, struct err *e)
{
    int fd = fd_high(eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK));

    if (fd < 0) {
        return err_sys(e, errno, "cannot create an event loop");
    }
    *b = (struct bell){.open = true, .fd = fd, .rung = rung, .ctx = ctx};
    return DUST_OK;
}

static void on_readable(uv_poll_t *poll, int status, int events)
{
    struct bell *b = poll->data;
    eventfd_t rings;

    (void)status;
    (void)events;
    eventfd_read(b->fd, &rings); /* first: who rings from here on is heard again */
    b->rung(b->ctx);
}

int bell_listen(struct bell *b, uv_loop_t *loop, struct err *e)
{
    int rv = uv_poll_init(loop, &b->poll, b->fd);

    if (rv == 0) {
        b->poll.data = b;
        rv = uv_poll_start(&b->poll, UV_READABLE, on_readable);
        if (rv != 0) {
            uv_close(bell_handle(b), NULL);
        }
    }
    return rv == 0 ? DUST_OK : err_set(e, DUST_IO, "cannot create an event loop: %s", uv_strerror(rv));
}

void bell_ring(struct bell *b)
{
    if (!atomic_exchange(&b->awaited, false)) {
        eventfd_write(b->fd, 1);
    }
}

bool bell_await(struct bell *b, uint32_t us)
{
    uint64_t until_us = clock_us() + us, looks = (uint64_t)us * LOOKS_PER_US;

    if (b->rests != 0) {
        b->rests--;
        return false;
    }
    atomic_store(&b->awaited, true);
    while (atomic_load(&b->awaited) && clock_us() < until_us && looks-- != 0) {
    }
    if (atomic_exchange(&b->awaited, false)) {
        b->backoff = b->backoff == 0 ? BELL_RESTS : b->backoff < BELL_RESTS_MAX ? 2 * b->backoff : b->backoff;
        b->rests = b->backoff;
        return false;
    }
    b->backoff = 0;
    b->rung(b->ctx);
    return true;
}

void bell_close(struct bell *b)
{
    if (b->open) {
        close(b->fd);
    }
    b->open = false;
}
