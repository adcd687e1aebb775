/* replicator - what the VFS needs from whoever makes the cluster agree. The VFS knows nothing else of Raft, and is
 * tested with a replicator that agrees at once, refuses, or agrees from another thread.
 *
 * In the other direction the replicator opens and shuts the gate of `database.turn`, publishes or voids versions in
 * `database.store`, and completes commits. */
#ifndef DUST_VFS_REPLICATOR_H
#define DUST_VFS_REPLICATOR_H

#include "vfs/db/consistency.h"
#include "vfs/format/entry.h"
#include "vfs/store/store.h"
#include "vfs/write/commit.h"

enum effect {
    EFFECT_NONE,  /* not yet; it may, if it is sent (again), or is on its way still */
    EFFECT_TAKEN,
    EFFECT_NEVER  /* another transaction was agreed on in its place */
};

/* What confirm_read waits for. Client processes send these numbers. */
enum confirm_request {
    CONFIRM_CAUGHT_UP = 1,   /* the member has caught up since its start */
    CONFIRM_FRESH = 2,       /* … and was current at most freshness_ms ago */
    CONFIRM_BY_MAJORITY = 3, /* it has all that was committed before the call */
    CONFIRM_ALL_MEMBERS = 4, /* the members that are up show what this one has applied */
    CONFIRM_WAKE = 6,        /* nothing: the event loop is to look at the readers of the page store */
};

struct replicator {
    void *ctx;
    size_t room; /* bytes that submit has beside each commit, zeroed, its own until it completes the commit */

    /* A transaction has been sealed and staged, on top of the head, as the version of which *staged is a copy (see
     * store_stage), the caller's. Takes ownership of `sealed` and of one reference of `commit`, which it completes exactly
     * once. staged->owner is the commit. Called by SQL threads in the order of staging. Never fails: an error is an
     * outcome. */
    void (*submit)(void *ctx, struct sealed *sealed, const struct version *staged, struct commit *commit);

    /* Somebody waits for what has been submitted, and may keep others from writing meanwhile: it is not to wait for company.
     * NULL if nothing ever does. Any thread. */
    void (*hurry)(void *ctx);

    /* May a reader trust the agreed version now, as an enum confirm_request asks? Waits at most timeout_ms. DUST_OK, DUST_BUSY,
     * DUST_NOLEADER. SQL threads. */
    int (*confirm_read)(void *ctx, int request, uint32_t freshness_ms, uint32_t timeout_ms, struct err *e);

    /* A write transaction on the head, whose seq this is, has changed nothing. Has it seen all that was committed before it
     * began, provided that this version commits? `grant`: of the write lock (turn_grant_of), which is passed on as early as
     * possible. DUST_OK, DUST_STALE, or as confirm_read. SQL threads. */
    int (*confirm_unchanged)(void *ctx, uint64_t seq, uint64_t grant, uint32_t timeout_ms, struct err *e);

    /* Has the transaction of this id, made on `parent`, taken effect, as far as the log here tells? Everything that had been
     * committed when it was called is looked at. Waits at most timeout_ms. DUST_OK, DUST_NOLEADER, DUST_BUSY, DUST_CLOSED.
     * SQL threads. */
    int (*took_effect)(void *ctx, const struct vid *id, const struct vid *parent, uint32_t timeout_ms, enum effect *out,
        struct err *e);

    /* A page of this member's files was found damaged (database.damaged). Any thread. */
    void (*found_damage)(void *ctx);

    /* The turn inside the member has waiters at a shut gate, or nobody uses it any more. Any thread. */
    void (*turn_changed)(void *ctx);
};

#endif
