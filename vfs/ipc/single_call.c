#include "vfs/ipc/single_call.h"

#include "vfs/ipc/attachment.h"
#include "vfs/util/clock.h"

#define HOST_MS 8000U /* for a host process to answer a greeting, or for another to take over */
#define LOOK_MS 2000U /* between two checks that it is still at work */

static int connect_to_host(struct database *db, uint64_t until_ms, struct link *l, struct err *e)
{
    for (;;) {
        uint32_t generation, owner;
        struct welcome w;
        int rv = attachment_wait(db, until_ms, &generation, &owner, e);

        if (rv != DUST_OK) {
            return rv;
        }
        rv = link_connect(&l->fd, db->dir, e);
        rv = rv == DUST_OK ? attachment_hello(l, owner, 0, false, &w, until_ms, e) : rv;
        if (rv == DUST_OK) {
            return DUST_OK;
        }
        link_close(l);
        if (rv == DUST_VERSION || rv == DUST_NOMEM || rv == DUST_IO) {
            return rv;
        }
        if (clock_ms() >= until_ms) {
            return err_set(e, DUST_BUSY, "this member's host process is not responding");
        }
        attachment_lost(db, generation);
    }
}

/* A call may take any time, as long as the host process greets new connections. */
static int receive(struct database *db, struct link *l, struct link_msg *m, struct err *e)
{
    int rv;

    while ((rv = link_recv(l, m, clock_ms() + LOOK_MS)) == DUST_BUSY) {
        struct link other = {.fd = -1};

        rv = connect_to_host(db, clock_ms() + HOST_MS, &other, e);
        link_close(&other);
        if (rv == DUST_BUSY) {
            break;
        }
    }
    return rv;
}

int single_call(struct database *db, const void *body, size_t n, bool repeat,
    bool (*rows)(void *ctx, const struct link_msg *m), void *ctx, struct err *e)
{
    int rv = DUST_CLOSED;

    for (unsigned tries = 0; rv == DUST_CLOSED && (tries == 0 || (repeat && tries < 3)); tries++) {
        struct link l = {.fd = -1};
        struct link_msg m = {.type = LINK_ROWS};

        rv = connect_to_host(db, clock_ms() + HOST_MS, &l, e);
        if (rv != DUST_OK) {
            return rv;
        }
        l.number++;
        rv = link_send(&l, LINK_CALL, body, n, NULL, 0, clock_ms() + HOST_MS) == DUST_OK ? DUST_OK : DUST_CLOSED;
        while (rv == DUST_OK && (rv = receive(db, &l, &m, e)) == DUST_OK && m.type == LINK_ROWS) {
            repeat = false;
            rv = rows(ctx, &m) ? DUST_OK : DUST_NOMEM;
        }
        if (rv == DUST_OK && m.type == LINK_REPLY && link_get_reply(&m, e)) {
            link_close(&l);
            return e->code;
        }
        link_close(&l);
        rv = rv == DUST_OK ? DUST_CLOSED : rv;
    }
    if (rv != DUST_CLOSED) {
        return rv == DUST_NOMEM ? err_set(e, rv, "out of memory") : rv;
    }
    return err_set(e, DUST_UNKNOWN,
        "this member's host process exited during the call, so its outcome is unknown: check whether the call "
        "succeeded before you try again");
}
