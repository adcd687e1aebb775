/* lock_tokens - the tokens of the named locks that are held, in the page store's shared memory, where every process can
 * check its own before it commits (vfs/file/fencing.h).
 *
 * Invariants
 *   - The tokens are those of the version `known_seq`, or of a later one.
 *   - A token keeps its place for as long as it is held, so a reader needs no lock.
 *   - `changing_after` is set before a version that changes the locks is staged.
 *
 * One thread of the host process publishes. Any thread of any process reads. */
#ifndef DUST_VFS_STORE_LOCK_TOKENS_H
#define DUST_VFS_STORE_LOCK_TOKENS_H

#include <stdbool.h>
#include <stdint.h>

#include "vfs/format/lock_table.h"

struct store;

struct lock_tokens {
    _Atomic uint64_t known_seq;
    _Atomic uint64_t changing_after; /* the seq of the parent of the newest such version */
    _Atomic uint64_t held[LOCKS_MAX];
};

bool lock_tokens_table_holds(const struct lock_table *t, uint64_t token);
void lock_tokens_set(struct store *s, const struct lock_table *t);

/* The tokens that were set last are those of this committed version. */
void lock_tokens_confirm(struct store *s, uint64_t seq);

/* Any thread of the host process: a version that changes the locks is about to be staged on this one. */
void lock_tokens_expect_change(struct store *s, uint64_t parent_seq);

/* May the version `seq` come after a change of the locks that has not committed yet? */
bool lock_tokens_may_change(struct store *s, uint64_t seq);

/* Is everything known that committed up to the version `seq`? */
bool lock_tokens_are_known(struct store *s, uint64_t seq);

/* Has the host process not published any tokens yet, since it began? */
bool lock_tokens_are_missing(const struct store *s);

bool lock_tokens_has(const struct store *s, uint64_t token);
bool lock_tokens_has_any(const struct store *s);

/* The token in this place, which is less than LOCKS_MAX; or 0. */
uint64_t lock_tokens_at(const struct store *s, unsigned place);

/* The holder says when its program is stopped unless the lock is renewed, by clock_boot_ms(). That only ends waits, so a token may
 * take another's place. For the first database's store, in any process. */
void lock_tokens_set_expiry(struct store *s, uint64_t token, uint64_t until_ms);
bool lock_tokens_has_expired(const struct store *s, uint64_t token);

#endif
