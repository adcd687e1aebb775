/* block_set - a set of numbers, as a bitmap that grows. All zeros is the empty set. One thread at a time. */
#ifndef DUST_TOOLS_VIEW_BLOCK_SET_H
#define DUST_TOOLS_VIEW_BLOCK_SET_H

#include <stdbool.h>
#include <stdint.h>

struct block_set {
    uint64_t *words;
    uint64_t n_words, count;
};

/* Both take the numbers from `first` up to, but without, `end`. False: there is no memory, and nothing has changed. */
bool block_set_add(struct block_set *s, uint64_t first, uint64_t end);
void block_set_remove(struct block_set *s, uint64_t first, uint64_t end);

bool block_set_has(const struct block_set *s, uint64_t number);

/* The lowest member from `first` on, or `end` if there is none before that. */
uint64_t block_set_next(const struct block_set *s, uint64_t first, uint64_t end);

/* Makes it empty. */
void block_set_free(struct block_set *s);

#endif
