/* lobby - writers whose commit has its outcome, and who sleep on until the write turn is free for their next one.
 *
 * A group of commits ends at one moment. Writers that are all woken then take each other's processors, only to sleep again
 * in the queue for the turn: two wake-ups for a transaction, which cost as much as making it. So those that will be back at once
 * (pace.h) do their waiting before their commit returns, and are woken one by one, each when nobody has the turn.
 *
 *   asleep ──lobby_seat──▶ seated ──lobby_next: it is due, or the lobby is stuck──▶ woken
 *
 * The order is that of their coming, but for a crowd. Hundreds of threads that take strict turns find nothing of theirs in the
 * processor's caches, and a transaction takes half as long again. So in a crowd a writer goes to the front for a run of
 * LOBBY_RUN commits, and then to the back: as many circulate as keep the turn busy, and all get the same share.
 *
 * Invariant: while somebody is seated, the turn's owner asks each millisecond whether the lobby is stuck, and empties it then.
 *
 * Failure cases. Who was woken does not come for the turn, or a holder keeps it (perhaps waiting for one of these to return):
 * stuck after LOBBY_STILL_US, and as long again as it takes to wake all. A writer has woken by itself, and is
 * gone: its seat wakes nobody, or somebody in vain (wakeup.h), which is the first case. The whole machine stands still for a
 * moment: that is not being stuck, so time counts from the first look after the last one left.
 *
 * Time is given, in microseconds. Under the turn's mutex. */
#ifndef DUST_VFS_LOBBY_H
#define DUST_VFS_LOBBY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define LOBBY_SEATS 1024u
#define LOBBY_CROWD 64u
#define LOBBY_RUN 8u
#define LOBBY_STILL_US 700u
#define LOBBY_WAKE_US 10u /* what it costs to wake one in vain */

struct sleeper {
    const void *call; /* for wakeup_call */
    unsigned commits; /* of its connection, so far */
};

struct lobby { /* begins as zeros */
    unsigned first, n;
    bool passed_over;  /* the last time */
    bool moved;        /* one has left, or the first one has come, since it was last asked whether it is stuck */
    uint64_t still_us; /* when it was, and that was so */
    const void *seats[LOBBY_SEATS]; /* a ring, of what is to be given to wakeup_call */
};

/* False: it is full, and the caller wakes this one. */
static inline bool lobby_seat(struct lobby *l, struct sleeper who)
{
    if (l->n == LOBBY_SEATS) {
        return false;
    }
    l->moved = l->moved || l->n == 0;
    if (l->n >= LOBBY_CROWD && who.commits % LOBBY_RUN != 0) {
        l->first = (l->first + LOBBY_SEATS - 1) % LOBBY_SEATS;
        l->seats[l->first] = who.call;
    } else {
        l->seats[(l->first + l->n) % LOBBY_SEATS] = who.call;
    }
    l->n++;
    return true;
}

/* Who is at the front leaves. Somebody has to be there. */
static inline const void *lobby_next(struct lobby *l)
{
    const void *call = l->seats[l->first];

    l->first = (l->first + 1) % LOBBY_SEATS;
    l->n--;
    l->moved = true;
    return call;
}

/* The turn has been passed on, to somebody or (`free`) to nobody. Is the next one to leave? While others queue for the turn, at
 * every second time: so those here have half of it at least, and a queue that they have made themselves gets shorter. */
static inline bool lobby_is_due(struct lobby *l, bool free)
{
    l->passed_over = !free && !l->passed_over;
    return l->n != 0 && !l->passed_over;
}

static inline bool lobby_is_stuck(struct lobby *l, uint64_t now_us)
{
    l->still_us = l->moved ? now_us : l->still_us;
    l->moved = false;
    return l->n != 0 && now_us - l->still_us >= LOBBY_STILL_US + l->n * LOBBY_WAKE_US;
}

#endif
