#include "vfs/store/lock_tokens.h"

#include <assert.h>

#include "vfs/store/store_impl.h"
#include "vfs/util/clock.h"

#define TAG_BITS 16 /* an expiry shares its word with a part of its token */

bool lock_tokens_table_holds(const struct lock_table *t, uint64_t token)
{
    for (unsigned i = 0; i < t->n; i++) {
        if (t->rows[i].token == token && t->rows[i].state != LOCK_RESERVED) {
            return true;
        }
    }
    return false;
}

/* Brings the tokens in shared memory in line with the table. One that is still held keeps its place, so a reader
 * without a lock never misses it. */
void lock_tokens_set(struct store *s, const struct lock_table *t)
{
    _Atomic uint64_t *held = s->head->named_locks.held;
    unsigned place = 0;

    for (unsigned i = 0; i < LOCKS_MAX; i++) {
        if (!lock_tokens_table_holds(t, held[i])) {
            held[i] = 0;
        }
    }
    for (unsigned i = 0; i < t->n; i++) {
        if (t->rows[i].state != LOCK_RESERVED && !lock_tokens_has(s, t->rows[i].token)) {
            while (place < LOCKS_MAX - 1 && held[place] != 0) {
                place++;
            }
            assert(held[place] == 0);
            held[place] = t->rows[i].token;
        }
    }
}

void lock_tokens_confirm(struct store *s, uint64_t seq)
{
    assert(seq >= s->head->named_locks.known_seq);
    s->head->named_locks.known_seq = seq;
}

void lock_tokens_expect_change(struct store *s, uint64_t parent_seq)
{
    _Atomic uint64_t *after = &s->head->named_locks.changing_after;
    uint64_t before = *after;

    while (before < parent_seq && !atomic_compare_exchange_weak(after, &before, parent_seq)) {
    }
}

bool lock_tokens_may_change(struct store *s, uint64_t seq)
{
    uint64_t after = s->head->named_locks.changing_after;

    return seq > after && s->head->agreed <= after;
}

bool lock_tokens_are_known(struct store *s, uint64_t seq)
{
    uint64_t agreed = s->head->agreed;

    return s->head->named_locks.known_seq >= (seq < agreed ? seq : agreed);
}

bool lock_tokens_are_missing(const struct store *s)
{
    return s->head != NULL && s->head->named_locks.known_seq == 0;
}

bool lock_tokens_has(const struct store *s, uint64_t token)
{
    for (unsigned i = 0; i < LOCKS_MAX; i++) {
        if (s->head->named_locks.held[i] == token) {
            return true;
        }
    }
    return false;
}

bool lock_tokens_has_any(const struct store *s)
{
    for (unsigned i = 0; s->head != NULL && i < LOCKS_MAX; i++) {
        if (s->head->named_locks.held[i] != 0) {
            return true;
        }
    }
    return false;
}

uint64_t lock_tokens_at(const struct store *s, unsigned place)
{
    assert(place < LOCKS_MAX);
    return s->head->named_locks.held[place];
}

static uint16_t tag_of(uint64_t token)
{
    return (uint16_t)(token / LOCKS_MAX);
}

void lock_tokens_set_expiry(struct store *s, uint64_t token, uint64_t until_ms)
{
    s->readers->token_expiry[token % LOCKS_MAX] = until_ms << TAG_BITS | tag_of(token);
}

bool lock_tokens_has_expired(const struct store *s, uint64_t token)
{
    uint64_t word = s->readers->token_expiry[token % LOCKS_MAX];

    return word != 0 && (uint16_t)word == tag_of(token) && clock_boot_ms() >= word >> TAG_BITS;
}
