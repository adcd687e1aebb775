/* read_lease - the member's read lease (raft/lease/read_lease_member.c), as the readers of one page store see it.
 *
 * The host process publishes one word, which has a state and a time by clock_boot_ms(). A read at the level `current` goes on only
 * while the lease is held until a later time, or the member is alone (vfs/file/confirmation.h).
 *
 * The other levels go on without a lease too, so the host process also renews that time while the lease is waived. It passes only if
 * the member has given the lease back, or if the host process has stood still. Such a reader that finds it passed waits for the next
 * word, for at most READ_LEASE_MS.
 *
 * Invariant: while the sign covers a read, a store that has caught up has every commit that has returned.
 *
 * Failure cases
 *   - No word follows, because the host process is paused: the readers give that word up, and do not wait for it again.
 *   - The host process has published nothing yet: the sign covers no read.
 *   - A reader's clock differs from the host process's, as under faketime: the sign covers none of its reads, and it stops waiting for
 *     words for good.
 *
 * Any thread, in the host process or in a client process. */
#ifndef DUST_VFS_STORE_READ_LEASE_H
#define DUST_VFS_STORE_READ_LEASE_H

#include <stdatomic.h>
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

/* In the page store's shared memory. */
struct read_lease_sign {
    _Atomic uint64_t word;
    _Atomic uint32_t is_alone; /* the cluster has no other member */
};

static inline enum read_lease_state read_lease_state_of(uint64_t word)
{
    return (enum read_lease_state)(word & ((1U << READ_LEASE_STATE_BITS) - 1));
}

static inline bool read_lease_word_is_held(uint64_t word)
{
    uint64_t now_ms, until_ms = word >> READ_LEASE_STATE_BITS;

    if (read_lease_state_of(word) != READ_LEASE_HELD) {
        return false;
    }
    now_ms = clock_boot_ms();
    return now_ms < until_ms && until_ms - now_ms <= READ_LEASE_MS;
}

/* May a read begin without asking anybody? */
static inline bool read_lease_covers(const struct read_lease_sign *sign)
{
    return sign->is_alone != 0 || read_lease_word_is_held(sign->word);
}

const struct read_lease_sign *read_lease_sign_of(const struct store *s);

enum read_lease_state read_lease_state(const struct store *s);

/* The state for dust_status. A lease that has expired, because the event loop is held up, is "behind". */
const char *read_lease_describe(const struct store *s);

/* Is it held at this moment? */
bool read_lease_is_held(const struct store *s);

/* ---- readers ---- */

/* Notes that somebody reads. */
void read_lease_note_use(struct store *s);

/* The same at `local` or `fresh`. Returns whether the reader has to wait first. */
bool read_lease_use(struct store *s);

void read_lease_await(struct store *s);

/* ---- the host process ---- */

void read_lease_publish(struct store *s, uint64_t word, bool is_alone);

/* Has somebody read since the last call? */
bool read_lease_was_used(struct store *s);

#endif
