/* read_lease - the member's read lease (raft/lease/read_lease_member.c), as the readers of one page store see it.
 *
 * The host process publishes one word, which has a state and the time until which readers may go on, by clock_boot_ms().
 * It also renews that time while the lease is waived. So the time passes only if the member has given the lease back,
 * or if the host process has stood still. A reader that finds it passed waits for the next word, for at most READ_LEASE_MS.
 *
 * Invariant: while a word in the state READ_LEASE_HELD has not expired, the store has every commit that has returned.
 *
 * Failure cases
 *   - No word follows, because the host process is paused: the readers give that word up, and do not wait for it again.
 *   - The host process runs an older release: the word stays 0, which never expires.
 *   - A reader's clock is ahead of the host process's, as under faketime: its process stops waiting for good.
 *
 * Any thread, in the host process or in a client process. */
#ifndef DUST_VFS_STORE_READ_LEASE_H
#define DUST_VFS_STORE_READ_LEASE_H

#include <stdbool.h>
#include <stdint.h>

#include "vfs/util/clock.h"

#define READ_LEASE_MS 300U
#define READ_LEASE_OVER_MS (READ_LEASE_MS + 12) /* by another machine's clock, which may run 3% faster */
#define READ_LEASE_STATE_BITS 3

struct store;

/* The values are part of the wire format. In the last three states, the lease is waived. */
enum read_lease_state {
    READ_LEASE_OFF,
    READ_LEASE_IDLE,
    READ_LEASE_HELD,
    READ_LEASE_UNANSWERED,
    READ_LEASE_BEHIND,
    READ_LEASE_SLOW,
};

static inline uint64_t read_lease_word(enum read_lease_state state, uint64_t until_ms)
{
    return state == READ_LEASE_OFF ? 0 : until_ms << READ_LEASE_STATE_BITS | state;
}

static inline bool read_lease_has_expired(uint64_t word)
{
    return word != 0 && clock_boot_ms() >= word >> READ_LEASE_STATE_BITS;
}

enum read_lease_state read_lease_state(const struct store *s);

/* The state for dust_status. A lease that has expired, because the event loop is held up, is "behind". So is one
 * that does not cover all readers, because a mirror is held back or has not moved yet. */
const char *read_lease_describe(const struct store *s);

/* Is it held at this moment? */
bool read_lease_is_held(const struct store *s);

/* ---- readers ---- */

/* Notes that somebody reads. Returns whether a reader has to wait first. */
bool read_lease_use(struct store *s);

void read_lease_await(struct store *s);

/* ---- the host process ---- */

void read_lease_publish(struct store *s, uint64_t word);

/* Has somebody read since the last call? */
bool read_lease_was_used(struct store *s);

#endif
