/* turn - the write turn inside one member: who of its connections writes next, first come first served.
 *
 *              gate shut                        gate open
 *   idle ──take──▶ waiting ──(gate opens)──▶ granted ──pass──▶ idle
 *                     └──time is up──▶ idle      └── held too long while others wait ──▶ lost
 *
 * The gate is the cluster's turn: the replicator opens it when this member may write and shuts it to recall it. At
 * most one ticket is granted at a time. The turn is for liveness only: a transaction that goes on without it is void
 * or stale, never wrong.
 *
 * Nobody polls: a ticket that waits is woken by the one event it waits for. */
#ifndef DUST_VFS_TURN_H
#define DUST_VFS_TURN_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "vfs/util/metrics.h"
#include "vfs/util/wakeup.h"
#include "vfs/write/lobby.h"

/* While the gate is shut, a ticket waits at least this long from when it queued up, whatever its own time-out: that
 * another member has the turn, or that a leader is being elected, is not the kind of conflict that a program with no
 * busy timeout means to be told of at once. That somebody here holds it still is. On a member that is cut off, the time counts from
 * when that began, so only the first writers wait for an election that does not come. */
#define TURN_GATE_GRACE_MS 5000u

/* A member is busy if, as a rule, a writer asks for the turn within TURN_BUSY_US after a commit has ended. Each time one
 * does adds 1 to a score, and each time none does takes 2 away. */
#define TURN_BUSY_US 500u
#define TURN_BUSY_SCORE 4u
#define TURN_BUSY_SCORE_MAX 8u

struct ticket {
    struct ticket *next, *prev;
    struct wakeup news; /* its thread sleeps there */
    enum ticket_state { TICKET_IDLE, TICKET_WAITING, TICKET_GRANTED, TICKET_LOST } state;
    uint64_t asked_us;   /* when it queued up */
    uint64_t granted_ms; /* when */
    uint64_t lease_ms;   /* how long it may be held while others wait */
    long process;        /* of a client process's ticket; 0: it is this process's */
    /* For a ticket that is queued by turn_ask, set before: called instead of waking whoever waits. Granted (DUST_OK), or
     * refused, with a code of turn_take's. With the turn's mutex held: it may do nothing but pass the news on. */
    void (*told)(struct ticket *k, int code);
};

/* One grant of the turn. */
struct turn_holder {
    uint64_t grant; /* its number; 0: there is none */
    long process;
    uint64_t since_ms;
    uint64_t wanted_since_ms; /* when somebody first waited for it; 0: nobody has */
    bool is_wanted;           /* somebody has waited since turn_holders was last called */
};

struct turn {
    pthread_mutex_t mutex;
    struct ticket *first, *last; /* waiting */
    unsigned n_waiting;
    struct ticket *holder;
    bool open;
    bool closing;
    uint64_t cut_off_ms; /* since when the member has been cut off; 0: it is not */
    int refusing; /* not 0: the code that everybody gets who asks */
    uint32_t timeout_ms; /* after which a holder loses it to one who waits */
    uint32_t lock_timeout_ms; /* … and one that is not idle, counted from when the first began to wait; 0: never */
    struct turn_holder held;  /* while there is a holder */
    struct turn_holder loser; /* the last one that lost it to one of these two limits */
    void (*lost)(void *ctx, bool was_idle); /* called then, with the mutex held; may be NULL */
    const void *call;     /* who has been told, and is to be woken when the mutex is free */
    struct times *waits;  /* how long they waited for it; NULL: nobody wants to know */
    /* Called without the mutex held, from any thread: the number of waiters or the holder has changed in a way that
     * the owner of the gate has to know (somebody waits at a shut gate; a recalled turn has come back; see also
     * turn_watch). */
    void (*notify)(void *ctx);
    void *ctx;
    struct lobby lobby; /* empty while the turn is not to be had here */

    bool watched;                 /* notify when the turn is next idle */
    uint64_t grants, writes;      /* see struct turn_use */
    unsigned busy_score;          /* 0 .. TURN_BUSY_SCORE_MAX */
    _Atomic uint64_t answered_us; /* when a commit last ended; 0: somebody has asked since. Not under the mutex */
};

/* What the owner of the gate needs to decide whether another member should have the turn. */
struct turn_use {
    unsigned waiting;
    bool idle;       /* nobody holds the turn or waits for it, in the queue or in the lobby */
    bool busy;       /* see TURN_BUSY_US */
    uint64_t grants; /* how often the turn has been granted */
    uint64_t writes; /* changes when a holder begins to write (turn_keep) */
};

void turn_init(struct turn *t, uint32_t timeout_ms, void (*notify)(void *ctx), void *ctx);
void turn_deinit(struct turn *t);

void ticket_init(struct ticket *k);

/* Queue up and wait at most timeout_ms. DUST_OK: granted. DUST_BUSY: time is up, the place in the queue is given up.
 * DUST_CLOSED: shutting down. A ticket that is granted already stays so. `lease_ms` bounds how long it can be held
 * against others; 0: the turn's own timeout. */
int turn_take(struct turn *t, struct ticket *k, uint32_t timeout_ms, uint32_t lease_ms);

/* As turn_take, but when the time is up, also at a shut gate, the ticket keeps its place in the queue, and may be granted
 * while nobody waits on it: for a caller that is about to ask again, or to drop it. Until then it keeps others waiting. */
int turn_take_place(struct turn *t, struct ticket *k, uint32_t timeout_ms, uint32_t lease_ms);

/* Queue up and return at once; k->told will be called, maybe before this returns. There is no time-out: turn_drop gives
 * the place up, and after it nothing is told any more. `lease_ms` as turn_take has it. */
void turn_ask(struct turn *t, struct ticket *k, uint32_t lease_ms);

/* Give up the place in the queue, or the turn. */
void turn_drop(struct turn *t, struct ticket *k);

/* Give the turn to the next. Harmless if the ticket does not hold it (any more). */
void turn_pass(struct turn *t, struct ticket *k);

/* The number of the grant that the ticket holds, or 0. With it, another thread can pass the lock on without the ticket,
 * and does nothing if it comes too late. */
uint64_t turn_grant_of(struct turn *t, const struct ticket *k);
void turn_pass_grant(struct turn *t, uint64_t grant);

/* Is it still this ticket's turn? */
bool turn_held(struct turn *t, struct ticket *k);

/* Prolong: from now on the holder has the turn's full timeout. False if it was lost meanwhile. */
bool turn_keep(struct turn *t, struct ticket *k);

/* The replicator's side: open or shut the gate. A holder keeps the turn across turn_shut until it passes. */
void turn_open(struct turn *t);
void turn_shut(struct turn *t);

/* The replicator's side: has the member lost touch with the leader or with a majority? */
void turn_set_cut_off(struct turn *t, bool is_cut_off);

/* Until when a ticket that queued up at `asked_ms` waits at least, as things are now. 0: only its own timeout counts. */
uint64_t turn_grace_end_ms(struct turn *t, uint64_t asked_ms);

/* Shut the gate, but only if the turn is idle. True: it is shut. */
bool turn_shut_if_idle(struct turn *t);

/* Say how the turn is used. Unless it is idle, the owner of the gate can be notified once when it becomes so. That splits
 * the group commits of a busy turn. */
enum turn_notify { TURN_NOTIFY_NEVER, TURN_NOTIFY_UNLESS_BUSY, TURN_NOTIFY_ALWAYS };
struct turn_use turn_watch(struct turn *t, enum turn_notify notify);

/* Commits have ended. `eager`: one of their writers is known to come back at once (pace.h). Takes no lock. */
void turn_answered(struct turn *t, bool eager, uint64_t now_us);

/* Wake these writers, whose commits have ended, one by one as the turn comes free (lobby.h); at once if it is not to
 * be had. The caller owes turn_watch_lobby. */
void turn_seat(struct turn *t, const struct sleeper *who, unsigned n);

/* Wake them all if they are stuck. True: some are left, and this is to be called again in a millisecond, or the gate shut. */
bool turn_watch_lobby(struct turn *t);

/* How many will have it without more ado, from the queue and the lobby. */
unsigned turn_queued(struct turn *t);

/* How many wait, and does anybody hold it. */
void turn_state(struct turn *t, unsigned *waiting, bool *held);

/* The present holder, and the last one that has lost the turn to a time limit. For the gate's owner. */
void turn_holders(struct turn *t, struct turn_holder *holder, struct turn_holder *loser);

/* The present holder alone, for anybody. */
struct turn_holder turn_holder(struct turn *t);

/* Take the turn away from a holder that had it longer than its lease, if others (here, or `contested` elsewhere)
 * want it. Called on a timer tick by the gate's owner. */
void turn_expire(struct turn *t, bool contested);

/* Everybody who waits, or asks from now on, gets this code (DUST_FULL, DUST_IO, DUST_MOVED: nothing can be written here
 * for the time being; DUST_REFUSED: for good) instead of the turn; DUST_OK: the turn is to be had again. */
void turn_refuse(struct turn *t, int code);
int turn_refuses(struct turn *t); /* that code, or DUST_OK */

/* Everybody who waits gets DUST_CLOSED, now and later. */
void turn_close(struct turn *t);

/* After that, and with nobody in it: shut, as it was made, for another node to open. */
void turn_reopen(struct turn *t);

#endif
