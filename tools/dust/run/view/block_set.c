#include "tools/dust/run/view/block_set.h"

#include <stdlib.h>
#include <string.h>

#define WORD_BITS 64U

static uint64_t bit_of(uint64_t number)
{
    return (uint64_t)1 << number % WORD_BITS;
}

bool block_set_has(const struct block_set *s, uint64_t number)
{
    return number / WORD_BITS < s->n_words && (s->words[number / WORD_BITS] & bit_of(number)) != 0;
}

/* Adds a range of numbers. If the bitmap is too small, it grows to a quarter more than is needed. */
bool block_set_add(struct block_set *s, uint64_t first, uint64_t end)
{
    uint64_t needed = (end + WORD_BITS - 1) / WORD_BITS;

    if (needed > s->n_words) {
        uint64_t n_words = needed + needed / 4, *words = realloc(s->words, n_words * sizeof *words);

        if (words == NULL) {
            return false;
        }
        memset(words + s->n_words, 0, (n_words - s->n_words) * sizeof *words);
        s->words = words;
        s->n_words = n_words;
    }
    for (uint64_t number = first; number < end; number++) {
        s->count += !block_set_has(s, number);
        s->words[number / WORD_BITS] |= bit_of(number);
    }
    return true;
}

uint64_t block_set_next(const struct block_set *s, uint64_t first, uint64_t end)
{
    if (s->count == 0) {
        return end;
    }
    for (uint64_t at = first; at < end && at / WORD_BITS < s->n_words; at += WORD_BITS - at % WORD_BITS) {
        uint64_t rest = s->words[at / WORD_BITS] >> at % WORD_BITS;

        if (rest != 0) {
            at += (uint64_t)__builtin_ctzll(rest);
            return at < end ? at : end;
        }
    }
    return end;
}

void block_set_remove(struct block_set *s, uint64_t first, uint64_t end)
{
    for (uint64_t at = block_set_next(s, first, end); at < end; at = block_set_next(s, at + 1, end)) {
        s->words[at / WORD_BITS] &= ~bit_of(at);
        s->count--;
    }
}

void block_set_free(struct block_set *s)
{
    free(s->words);
    *s = (struct block_set){.words = NULL};
}
