/* group - which of this member's transactions leave together (group commit).
 *
 * Whatever leaves costs a wake-up of the loop, messages and flushes, as much for one transaction as for fifty, and several
 * times what it costs to make one. So a transaction that has been staged stays among the loop's jobs, and the loop sleeps on,
 * while company is to be expected:
 *   - while earlier ones are in flight (as in RFC 896);
 *   - while eager writers are away: those that have just been answered, and have lately come back at once (vfs/write/pace.h); or
 *   - while many wait for the turn, which count as away.
 * Not when the group is full, or its first one has waited for GROUP_HOLD_US, or the loop sees that none has come for GROUP_WAIT_US.
 * A lone writer never waits.
 *
 * Many writers make two groups, so that one is being made while the other is in flight. But the log takes one write after the other:
 * if all of them together are made sooner than a group is written, two groups only wait for each other, and every commit takes two
 * flushes. Then no number of transactions makes a group full. For the same reason GROUP_HOLD_US is longer by a write of the log, and so
 * is GROUP_WAIT_US while something is in flight.
 *
 *   staged ──group_add──▶ held ──group_leave──▶ in flight ──group_answered──▶ away, if it is eager ──group_add──▶ …
 *
 * Invariant: something is held, and the loop not woken for it, only while the loop has promised to look again within
 * GROUP_LOOK_MS (`watched`).
 *
 * Failure cases. An eager writer does not come back, or the next holder of the turn takes long: the others wait that long,
 * once; then nobody counts as away. What is in flight is not answered (no majority): the loop stops watching, and each
 * transaction wakes it. Somebody needs what is held (to show a row, to hand the turn over, to stop): whatever wakes the loop lets
 * all leave. None of this bears on safety: to be held is to be a job that the loop has not come to yet.
 *
 * Only arithmetic: time is given, in microseconds. Under the node's mutex. */
#ifndef DUST_RAFT_GROUP_H
#define DUST_RAFT_GROUP_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define GROUP_WAIT_US 1000u /* for the next one */
#define GROUP_HOLD_US 4000u /* … and for all of them */
#define GROUP_LOOK_MS 1u
#define GROUP_FULL_MIN 8u  /* transactions: fewer writers are better off as one group than as two */
#define GROUP_FULL_MAX 32u /* … while nothing is in flight; else up to half of all */
#define GROUP_FULL_BYTES ((size_t)64 << 10)
#define GROUP_FLIGHT_US 100u /* what a flight takes beyond the write, at least */
#define GROUP_WRITE_STEP_US 64u
#define GROUP_WRITE_MAX_US 20000u

struct group { /* begins as zeros */
    unsigned held, in_flight, away;
    size_t held_bytes;
    uint64_t held_us;   /* since when the first one is */
    uint64_t moved_us;  /* when one last came, or was answered */
    uint64_t making_us; /* of those that are held but the first, without the waits for an answer */
    uint64_t write_us;  /* how long a write of this member's log has taken lately; <= GROUP_WRITE_MAX_US */
    bool watched;
};

/* A transaction of so many bytes has been staged, and so many writers wait for the turn. True: the loop is to be woken. */
bool group_add(struct group *g, size_t bytes, unsigned queued, uint64_t now_us);

/* The loop takes all that is held. */
void group_leave(struct group *g);

/* So many of those in flight have their outcome, and so many of their writers are eager. */
void group_answered(struct group *g, unsigned count, unsigned eager, uint64_t now_us);

/* An append to this member's log has taken so long. */
void group_written(struct group *g, uint64_t took_us);

/* Is there only one writer, which is eager, and away? */
bool group_is_lone(const struct group *g);

/* The loop is about to sleep. True: it is to take what is held now. It must look again within GROUP_LOOK_MS if `watched` is set
 * afterwards. */
bool group_look(struct group *g, uint64_t now_us);

#endif
