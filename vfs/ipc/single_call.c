#include "vfs/ipc/single_call.h"

#include "vfs/ipc/attachment.h"
#include "vfs/util/clock.h"

#define HOST_MS 8000U /* for a host process to answer a greeting, or for another to take over */
#define LOOK_MS 2000U /* between two checks that it is still at work */
#define TRIES_MAX 3U

struct exchange {
    const void *body;
    size_t size;
    bool (*rows)(void *ctx, const struct link_msg *m);
    void *ctx;
    bool may_repeat; /* it becomes false once the caller has seen rows */
};

/* Connects to the host process and greets it, and tries again until `until_ms` while that may be changing. */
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
        if (rv == DUST_OK) {
            rv = attachment_hello(l, owner, 0, false, &w, until_ms, e);
        }
        if (rv == DUST_OK) {
            return DUST_OK;
        }
        link_close(l);

        /* Another attempt cannot mend these. */
        if (rv == DUST_VERSION || rv == DUST_NOMEM || rv == DUST_IO) {
            return rv;
        }
        if (clock_ms() >= until_ms) {
            return err_set(e, DUST_BUSY, "this member's host process is not responding");
        }

        /* The host process may have ended. Wait a moment for that to become known, and try again. */
        attachment_lost(db, generation);
    }
}

/* Waits for the next message. A call may take any time, as long as the host process greets new connections. */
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

/* Passes rows to the caller until another message comes, which is left in *m. */
static int receive_rows(struct database *db, struct link *l, struct exchange *x, struct link_msg *m, struct err *e)
{
    for (;;) {
        int rv = receive(db, l, m, e);
        bool is_taken;

        if (rv != DUST_OK || m->type != LINK_ROWS) {
            return rv;
        }
        x->may_repeat = false;
        is_taken = x->rows(x->ctx, m);
        if (!is_taken) {
            return DUST_NOMEM;
        }
    }
}

/* Sends the call, and receives its rows and its reply. Returns DUST_OK if the host process has replied. Its reply,
 * which may be an error, is then in *e. */
static int call_once(struct database *db, struct link *l, struct exchange *x, struct err *e)
{
    struct link_msg m = {.type = LINK_ROWS};
    bool is_valid;
    int rv;

    l->number++;
    rv = link_send(l, LINK_CALL, x->body, x->size, NULL, 0, clock_ms() + HOST_MS);
    if (rv != DUST_OK) {
        return DUST_CLOSED;
    }
    rv = receive_rows(db, l, x, &m, e);
    if (rv != DUST_OK) {
        return rv;
    }
    if (m.type != LINK_REPLY) {
        return DUST_CLOSED;
    }
    is_valid = link_get_reply(&m, e);
    if (!is_valid) {
        return DUST_CLOSED;
    }
    return DUST_OK;
}

/* Makes one call to the host process on a connection of its own, and repeats it with the next host process if that is
 * safe. */
int single_call(struct database *db, const void *body, size_t n, bool repeat,
    bool (*rows)(void *ctx, const struct link_msg *m), void *ctx, struct err *e)
{
    struct exchange x = {.body = body, .size = n, .rows = rows, .ctx = ctx, .may_repeat = repeat};

    for (unsigned tries = 0; tries < TRIES_MAX; tries++) {
        struct link l = {.fd = -1};
        int rv = connect_to_host(db, clock_ms() + HOST_MS, &l, e);

        if (rv != DUST_OK) {
            return rv;
        }
        rv = call_once(db, &l, &x, e);
        link_close(&l);
        if (rv == DUST_OK) {
            return e->code;
        }
        if (rv == DUST_NOMEM) {
            return err_set(e, rv, "out of memory");
        }

        /* Only the end of the host process is a reason to repeat the call, and only before any row has been passed
         * on. */
        if (rv != DUST_CLOSED) {
            return rv;
        }
        if (!x.may_repeat) {
            break;
        }
    }
    return err_set(e, DUST_UNKNOWN,
        "this member's host process exited during the call, so its outcome is unknown: check whether the call "
        "succeeded before you try again");
}
