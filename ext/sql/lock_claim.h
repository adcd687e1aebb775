/* lock_claim - one process's or one connection's claim on a named lock. The command and the library each have a copy.
 *
 * Every change of the lock is a transaction, decided on the table as it is under the cluster's write lock.
 *
 *   waiting ──the lock is free, or reserved for this member──▶ holding, with a new token
 *   waiting ──a majority has heard no renewal for the lease──▶ holding
 *   holding ──claim_release──▶ waiting
 *   holding ──claim_reserve──▶ waiting, with the lock reserved for this member's next process
 *
 * A paused lock stays in the table when it is released, and stays paused when it is taken. Only its own member takes it.
 *
 * Invariants
 *   - The deadline comes from a renewal that a majority has confirmed, and ends before anybody else may take the lock
 *     (raft/lease/lock_renewal.h).
 *   - A token is used for one run of the program. After a lapse, the lock has to be taken again.
 *
 * Failure cases
 *   - The outcome of taking the lock is unknown: it counts as not taken, and expires if it was.
 *   - Writers keep a long queue: each attempt to take the lock waits longer in it, up to half a minute.
 *   - It cannot be released: it expires, or this process takes it again once there is a majority.
 *   - The table is full: a connection's lock whose lease has run out makes room.
 *   - The next process does not come for its reservation: any member takes the lock after RESTART_LEASE_MS.
 *   - The member to which it is to move has no waiting process: the holder is never told to stop.
 *
 * One thread at a time. Results are dust's codes. */
#ifndef DUST_EXT_SQL_LOCK_CLAIM_H
#define DUST_EXT_SQL_LOCK_CLAIM_H

#include "ext/sql/run_api.h"

#define CLAIM_RENEW_MS 200
#define CLAIM_LOOK_MS 50
#define RESTART_LEASE_MS 20000U

#define WEBHOOK_LOCK "dust.webhook" /* no program may have it */

/* By clock_boot_ms(). All zeros: there is none. */
struct deadline {
    uint64_t stop_ms, kill_ms;
};

struct lock_claim {
    struct member_file file;
    const char *name;
    bool waits, declines_offers;
    bool is_for_connection; /* for dust_lock(), which takes no part in moves and pauses */

    /* Unless it is moved here on request, the lock is not taken before this time by clock_ms(), nor until it has been free for
     * so long. */
    uint64_t not_before_ms, reluctance_ms;
    uint64_t free_since_ms; /* 0: it is not known to be free */

    /* claim_try calls it many times a second while it waits behind other writers. */
    bool (*keeps_waiting)(void *ctx);
    void *ctx;
    uint32_t queue_ms; /* for how long the next attempt does so */

    uint64_t token;  /* 0 while waiting */
    uint64_t former; /* a token of this machine whose program is known to have ended */
    uint64_t confirmed_ms;
    uint32_t lease_ms;
    bool is_paused;      /* when this holder last saw the lock */
    bool was_taken_away; /* claim_release has found that */

    uint64_t watched;                           /* the token of another holder, */
    uint64_t watched_ms, probed_ms, silence_ms; /* since when, and what is known of its silence */
    struct locks_seen seen;
};

enum claim_news { CLAIM_KEPT, CLAIM_ASKED_TO_MOVE, CLAIM_LOST };

/* Call it every CLAIM_LOOK_MS. DUST_OK: the lock is taken. DUST_AGAIN: another process holds it, or it is left to
 * others. DUST_EXISTS: the first, and this one does not wait. Otherwise *e says why it cannot be told or taken now. */
int claim_try(struct lock_claim *h, struct err *e);

/* Call it every CLAIM_RENEW_MS. */
enum claim_news claim_renew(struct lock_claim *h);

struct deadline claim_deadline(const struct lock_claim *h);

/* The program has ended. Returns whether the lock is known to be released. */
bool claim_release(struct lock_claim *h);

/* The same, for a process that is about to be started again: no other member takes the lock for RESTART_LEASE_MS. A lock that is
 * moving or paused stays so. */
bool claim_reserve(struct lock_claim *h);

/* For `dust transfer --lock`: offers the lock to a member, or withdraws that offer. */
int claim_offer(struct lock_claim *h, uint64_t member, bool is_withdrawn, struct err *e);

/* For `dust pause` and `dust resume`. A lock that nobody holds is paused on this member. DUST_AGAIN: it is moving. */
int claim_set_paused(struct lock_claim *h, bool is_paused, struct err *e);

/* Pauses the lock on this member, once its holder has stopped the program and stored its files, or has expired. Repeat it until then.
 * DUST_EXISTS: it is paused on another member. */
int claim_pause_here(struct lock_claim *h, struct err *e);

/* Makes a paused lock this member's to take. The caller has seen that its member has left the cluster. */
int claim_take_over_pause(struct lock_claim *h, struct err *e);

#endif
