#include "ext/sql/lock_claim.h"

#include <assert.h>
#include <poll.h>

#include "vfs/util/clock.h"
#include "vfs/util/wall_clock.h"

#define LEASE_MIN_MS 3500U
#define LEASE_HALF_ELECTIONS 7 /* a lease lasts three and a half election timeouts */
#define WRITE_LOCK_MS 1000U
#define QUEUE_MAX_MS 32000U
#define QUEUE_SLICE_MS 100U
#define PROBE_MS 400U        /* while the holder is heard */
#define SUSPECT_MS 1000U     /* after this much silence it is probed at every look */
#define ALIVE_MARGIN_MS 150U /* a probe takes some time, which does not count as silence */
#define FIRST_RENEWAL_MS 2

/* Takes the write lock, and reads the table as it is then. */
static int begin_change(struct lock_claim *h, struct err *e)
{
    int rv = h->file.api->begin(h->file.f, WRITE_LOCK_MS, e);

    return rv == DUST_OK ? h->file.api->read_locks(h->file.f, &h->seen, e) : rv;
}

/* Commits the table if `rv` is DUST_OK. Returns the outcome. */
static int end_change(struct lock_claim *h, int rv, struct err *e)
{
    if (rv == DUST_OK) {
        rv = h->file.api->commit_locks(h->file.f, &h->seen.table, e);
    }
    h->file.api->release(h->file.f);
    return rv;
}

static struct lock_row *own_row(struct lock_claim *h)
{
    return lock_table_find(&h->seen.table, h->name);
}

/* ---- waiting ---- */

static bool is_paused_elsewhere(const struct lock_claim *h, const struct lock_row *row)
{
    return row != NULL && row->state == LOCK_PAUSED && row->member != h->seen.member;
}

/* Decides whether this process may take the lock, whose row is NULL if it is free. */
static bool may_take(const struct lock_claim *h, const struct lock_row *row)
{
    if (is_paused_elsewhere(h, row) || (h->is_for_connection && row != NULL && row->state == LOCK_PAUSED)) {
        return false;
    }

    /* It is free, or a majority has heard nothing of its holder for a whole lease. */
    if (row == NULL || (row->token == h->watched && h->silence_ms >= row->lease_ms)) {
        return true;
    }

    /* Otherwise it has to be reserved for this member, or left from this process's own last run and not promised to
     * another. */
    return row->state == LOCK_RESERVED ? h->waits && !h->is_for_connection && row->next == h->seen.member
                                       : row->token == h->former && row->state != LOCK_ACCEPTED;
}

static bool is_offered_here(const struct lock_claim *h, const struct lock_row *row)
{
    return h->waits && !h->declines_offers && row != NULL && row->state == LOCK_OFFERED && row->next == h->seen.member;
}

/* Decides whether to stop trying. A process that does not wait gives up at the first sign that the holder is alive,
 * such as its release. */
static bool gives_up(const struct lock_claim *h, const struct lock_row *row)
{
    if (!h->waits && is_paused_elsewhere(h, row)) {
        return true;
    }
    return !h->waits && h->watched != 0 && (row == NULL || row->token != h->watched);
}

/* Measures for how long the holder has been silent. Returns DUST_AGAIN, or DUST_EXISTS if it is alive and this process
 * does not wait. */
static int watch_holder(struct lock_claim *h, const struct lock_row *row)
{
    uint64_t now = clock_ms(), before = h->probed_ms;

    /* What is known of the previous holder says nothing about a new one. */
    if (row->token != h->watched) {
        h->watched = row->token;
        h->watched_ms = now;
        h->silence_ms = h->probed_ms = before = 0;
    }

    /* A holder that is heard is probed only now and then. */
    if (!h->waits || h->silence_ms >= SUSPECT_MS || now - before >= PROBE_MS) {
        h->silence_ms = h->file.api->probe(h->file.f, row->token);
        h->probed_ms = now;
    }

    /* The holder is alive if its silence is clearly shorter than the time for which it has been watched. */
    return !h->waits && h->silence_ms != 0 && h->watched_ms + h->silence_ms + ALIVE_MARGIN_MS < before ? DUST_EXISTS
                                                                                                       : DUST_AGAIN;
}

/* Waits until a majority has confirmed the new token. Returns false if the program would have to stop by then. */
static bool await_first_renewal(struct lock_claim *h, uint64_t granted_ms)
{
    for (int pause_ms = FIRST_RENEWAL_MS;; pause_ms += pause_ms < CLAIM_LOOK_MS ? pause_ms : 0) {
        h->confirmed_ms = h->file.api->renew(h->file.f, h->token);
        if (clock_boot_ms() - granted_ms >= lock_stop_after_ms(h->lease_ms)) {
            return false;
        }
        if (h->confirmed_ms != 0) {
            return true;
        }
        poll(NULL, 0, pause_ms);
    }
}

/* Removes one lock of a connection that has died. A name that is never used again would keep its row for ever. */
static void remove_abandoned(struct lock_claim *h)
{
    for (unsigned i = 0; i < h->seen.table.n; i++) {
        struct lock_row *row = &h->seen.table.rows[i];

        if (lock_is_of_connection(row) && h->file.api->probe(h->file.f, row->token) >= row->lease_ms) {
            lock_table_remove(&h->seen.table, row);
            return;
        }
    }
}

/* Makes this member the holder, in the transaction that the caller has begun, and waits for the first renewal. */
static int take(struct lock_claim *h, struct lock_row *row, struct err *e)
{
    uint64_t granted_ms = clock_boot_ms(), token = h->seen.index;
    int rv = DUST_OK;

    assert(may_take(h, row));
    h->lease_ms = h->seen.election_ms / 2 * LEASE_HALF_ELECTIONS;
    if (h->lease_ms < LEASE_MIN_MS) {
        h->lease_ms = LEASE_MIN_MS;
    }
    if (row == NULL && h->seen.table.n == LOCKS_MAX) {
        remove_abandoned(h);
    }
    if (row == NULL) {
        row = lock_table_add(&h->seen.table, h->name);
    }
    if (row == NULL) {
        rv = err_set(e, DUST_TOOBIG, "the cluster has %u named locks already, which is the limit", LOCKS_MAX);
    } else {
        row->member = h->seen.member;
        row->token = token;
        row->since_us = wall_clock_us();
        row->lease_ms = h->lease_ms;
        row->next = h->is_for_connection ? row->member : 0;
        h->is_paused = row->state == LOCK_PAUSED;
        row->state = h->is_paused ? LOCK_PAUSED : LOCK_HELD;
    }
    rv = end_change(h, rv, e);
    if (rv != DUST_OK) {
        return rv;
    }

    /* The commit alone gives no deadline, so the lock counts as held only after a renewal. */
    h->token = h->former = token;
    h->watched = h->free_since_ms = 0;
    if (!await_first_renewal(h, granted_ms)) {
        h->token = 0;
        return err_set(e, DUST_NOLEADER, "a majority of the voters does not answer");
    }
    return DUST_OK;
}

/* Does the same as begin_change, after waiting in the queue of writers for as long as earlier attempts call for. */
static int queue_and_begin_change(struct lock_claim *h, struct err *e)
{
    uint64_t until = clock_ms() + h->queue_ms;
    int rv = DUST_BUSY;

    while (rv == DUST_BUSY && clock_ms() < until && h->keeps_waiting(h->ctx)) {
        uint64_t asked_ms = clock_ms();

        rv = h->file.api->queue(h->file.f, QUEUE_SLICE_MS, e);
        poll(NULL, 0, clock_ms() == asked_ms ? 1 : 0);
    }

    /* An attempt that times out loses its place among the writers. So the next one waits twice as long. */
    rv = begin_change(h, e);
    h->queue_ms = rv != DUST_BUSY ? 0 : h->queue_ms < QUEUE_MAX_MS / 2 ? 2 * h->queue_ms + WRITE_LOCK_MS : h->queue_ms;
    return rv;
}

/* Reads the table under the write lock, and then takes the lock, accepts an offer of it, or goes on watching its
 * holder. */
static int change(struct lock_claim *h, struct err *e)
{
    int rv = queue_and_begin_change(h, e);
    struct lock_row *row = rv == DUST_OK ? own_row(h) : NULL;

    if (rv == DUST_OK && gives_up(h, row)) {
        return end_change(h, DUST_EXISTS, e);
    }
    if (rv == DUST_OK && may_take(h, row)) {
        return take(h, row, e);
    }

    /* The acceptance tells the holder to stop its program and release the lock. */
    if (is_offered_here(h, row)) {
        row->state = LOCK_ACCEPTED;
        rv = end_change(h, DUST_OK, e);
    } else {
        h->file.api->release(h->file.f);
    }

    /* To the caller, DUST_AGAIN means that the lock is held, so the member's own DUST_AGAIN becomes DUST_BUSY. */
    return rv == DUST_OK && row != NULL ? watch_holder(h, row) : rv == DUST_AGAIN ? DUST_BUSY : rv;
}

/* Decides whether a process that is to give others the first chance leaves the lock alone for now. */
static bool holds_back(struct lock_claim *h, const struct lock_row *row)
{
    uint64_t now = clock_ms();

    /* A move to this member was asked for, and is not delayed. */
    if (is_offered_here(h, row) || (row != NULL && row->next == h->seen.member && lock_is_moving(row))) {
        return false;
    }
    if (!may_take(h, row)) {
        h->free_since_ms = 0;
        return true;
    }
    if (row != NULL && row->state == LOCK_PAUSED && h->not_before_ms != UINT64_MAX) { /* no other member can take it */
        return false;
    }
    if (h->free_since_ms == 0) {
        h->free_since_ms = now;
    }
    return now < h->not_before_ms || now - h->free_since_ms < h->reluctance_ms;
}

/* Makes one attempt to take the lock, or else goes on watching its holder. */
int claim_try(struct lock_claim *h, struct err *e)
{
    bool is_reluctant = h->reluctance_ms != 0 || clock_ms() < h->not_before_ms;
    bool is_first = h->watched == 0 && !h->is_for_connection; /* a connection's member is known to be current */
    int rv = !is_first || is_reluctant ? h->file.api->read_locks(h->file.f, &h->seen, e) : DUST_OK;
    const struct lock_row *row = own_row(h);

    if (rv != DUST_OK) {
        return rv == DUST_AGAIN ? DUST_BUSY : rv;
    }
    if (gives_up(h, row)) {
        return DUST_EXISTS;
    }
    if (is_reluctant && holds_back(h, row)) {
        return row != NULL ? watch_holder(h, row) : DUST_AGAIN;
    }

    /* The write lock is taken only for the first attempt, or when there is something to change. So waiting does not
     * hold up writers. */
    h->free_since_ms = may_take(h, row) ? h->free_since_ms : 0;
    return is_first || may_take(h, row) || is_offered_here(h, row) ? change(h, e) : watch_holder(h, row);
}

/* ---- holding ---- */

/* Renews the lease, and looks in the table to see whether the lock has been lost or is to move. */
enum claim_news claim_renew(struct lock_claim *h)
{
    uint64_t confirmed_ms = h->file.api->renew(h->file.f, h->token);
    const struct lock_row *row;
    struct err e;

    /* A table that cannot be read proves nothing. The deadline ends the program if the renewals fail too. */
    h->confirmed_ms = confirmed_ms > h->confirmed_ms ? confirmed_ms : h->confirmed_ms;
    if (h->file.api->read_locks(h->file.f, &h->seen, &e) != DUST_OK) {
        return CLAIM_KEPT;
    }
    row = own_row(h);
    if (row == NULL || row->token != h->token) {
        return h->seen.index > h->token + 1 ? CLAIM_LOST : CLAIM_KEPT; /* a new host process may be behind */
    }
    h->is_paused = row->state == LOCK_PAUSED;
    return row->state == LOCK_ACCEPTED ? CLAIM_ASKED_TO_MOVE : CLAIM_KEPT;
}

struct deadline claim_deadline(const struct lock_claim *h)
{
    return (struct deadline){.stop_ms = h->confirmed_ms + lock_stop_after_ms(h->lease_ms),
        .kill_ms = h->confirmed_ms + lock_kill_after_ms(h->lease_ms)};
}

/* Gives the lock up after the program has ended. */
static bool give_up(struct lock_claim *h, bool comes_back)
{
    struct err e;
    int rv = begin_change(h, &e);
    struct lock_row *row = rv == DUST_OK ? own_row(h) : NULL;

    /* Nothing changes if the lock is no longer this process's, or is paused. */
    h->token = 0;
    h->was_taken_away = rv == DUST_OK && (row == NULL || row->token != h->former);
    if (row == NULL || row->token != h->former || row->state == LOCK_PAUSED) {
        h->file.api->release(h->file.f);
        return rv == DUST_OK;
    }

    /* A lock that is moving is kept for its next holder, so that no other member takes it. */
    if (lock_is_moving(row) && !lock_awaits_restart(row)) {
        row->state = LOCK_RESERVED;
    } else if (comes_back) {
        row->state = LOCK_RESERVED;
        row->next = row->member;
        row->lease_ms = row->lease_ms > RESTART_LEASE_MS ? row->lease_ms : RESTART_LEASE_MS;
    } else {
        lock_table_remove(&h->seen.table, row);
    }
    return end_change(h, DUST_OK, &e) == DUST_OK;
}

bool claim_release(struct lock_claim *h)
{
    return give_up(h, false);
}

bool claim_reserve(struct lock_claim *h)
{
    return give_up(h, true);
}

/* ---- moving it ---- */

/* Marks the lock as offered to another member, or as simply held again, in one transaction. */
int claim_offer(struct lock_claim *h, uint64_t member, bool is_withdrawn, struct err *e)
{
    int rv = begin_change(h, e);
    struct lock_row *row = rv == DUST_OK ? own_row(h) : NULL;

    if (rv == DUST_OK && row == NULL) {
        rv = err_set(e, DUST_NOTFOUND, "nobody holds the lock %s. SELECT * FROM dust_locks lists the locks", h->name);
    } else if (rv == DUST_OK && lock_is_of_connection(row)) {
        rv = err_set(e, DUST_EXISTS, "the lock %s was taken by dust_lock(), and stays with its connection", h->name);
    } else if (rv == DUST_OK && row->state == LOCK_PAUSED) {
        rv = err_set(e, DUST_EXISTS, "the program of the lock %s is paused. Run `dust resume` first", h->name);
    } else if (rv == DUST_OK && lock_awaits_restart(row)) {
        rv = err_set(e, DUST_EXISTS, "the program of the lock %s is restarting on member %llu. Wait for that", h->name,
            (unsigned long long)row->member);
    } else if (rv == DUST_OK && lock_is_moving(row)) {
        rv = err_set(e, DUST_EXISTS, "the lock %s is already moving to member %llu. Wait for that", h->name,
            (unsigned long long)row->next);
    } else if (rv == DUST_OK) {
        bool is_needed = !is_withdrawn && row->member != member;

        row->state = is_needed ? LOCK_OFFERED : LOCK_HELD;
        row->next = is_needed ? member : 0;
    }
    return end_change(h, rv, e);
}

/* ---- pausing it ---- */

/* Marks the lock as paused in the table. One that nobody holds gets a row for this member. */
static int pause_row(struct lock_claim *h, struct err *e)
{
    struct lock_row *row = own_row(h);

    if (row != NULL && lock_is_moving(row)) {
        return err_set(e, DUST_AGAIN, "the lock %s is moving away from member %llu. Wait for that", h->name,
            (unsigned long long)row->member);
    }
    if (row == NULL) { /* as between two starts of a program that keeps crashing */
        row = lock_table_add(&h->seen.table, h->name);
        if (row == NULL) {
            return err_set(e, DUST_TOOBIG, "the cluster has %u named locks already, which is the limit", LOCKS_MAX);
        }
        row->member = h->seen.member;
        row->token = h->seen.index;
        row->since_us = wall_clock_us();
        row->lease_ms = 0; /* no program has run with this token */
    }
    row->state = LOCK_PAUSED;
    row->next = 0;
    return DUST_OK;
}

int claim_set_paused(struct lock_claim *h, bool is_paused, struct err *e)
{
    int rv = begin_change(h, e);
    struct lock_row *row = own_row(h);

    if (rv == DUST_OK && h->token != 0 && (row == NULL || row->token != h->token)) {
        rv = err_set(e, DUST_STALE, "this member has lost the lock %s", h->name);
    }
    if (rv == DUST_OK && is_paused) {
        rv = pause_row(h, e);
    } else if (rv == DUST_OK && row != NULL && row->state == LOCK_PAUSED) {
        row->state = LOCK_HELD;
    }
    return end_change(h, rv, e);
}

/* Asks the holder to stop by accepting a move to nobody. Its release then leaves a reservation that no member may take for a lease. */
int claim_pause_here(struct lock_claim *h, struct err *e)
{
    int rv = begin_change(h, e);
    struct lock_row *row = own_row(h);

    if (rv != DUST_OK || row == NULL || (row->member == h->seen.member && !lock_is_moving(row))) {
        return end_change(h, rv == DUST_OK ? pause_row(h, e) : rv, e);
    }
    if (row->state == LOCK_PAUSED) {
        return end_change(h,
            err_set(e, DUST_EXISTS,
                "the application is paused on member %llu, another machine. Work there, or run `dust resume` first",
                (unsigned long long)row->member),
            e);
    }
    if ((row->state == LOCK_RESERVED && row->next == 0) ||
        (row->token == h->watched && h->silence_ms >= row->lease_ms)) {
        lock_table_remove(&h->seen.table, row);
        return end_change(h, pause_row(h, e), e);
    }
    if (lock_is_moving(row)) {
        h->file.api->release(h->file.f);
    } else {
        row->state = LOCK_ACCEPTED;
        row->next = 0;
        (void)end_change(h, DUST_OK, e);
    }
    (void)watch_holder(h, row);
    return err_set(e, DUST_AGAIN, "member %llu has not stopped the program yet", (unsigned long long)row->member);
}

int claim_take_over_pause(struct lock_claim *h, struct err *e)
{
    int rv = begin_change(h, e);
    struct lock_row *row = own_row(h);

    if (rv == DUST_OK && row != NULL && row->state == LOCK_PAUSED) {
        row->member = h->seen.member;
    }
    return end_change(h, rv, e);
}
