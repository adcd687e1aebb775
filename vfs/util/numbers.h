/* numbers - comparisons of unsigned numbers, and a hash that calls nothing. */
#ifndef DUST_VFS_UTIL_NUMBERS_H
#define DUST_VFS_UTIL_NUMBERS_H

#include <stddef.h>
#include <stdint.h>

static inline uint64_t least(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static inline uint64_t most(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* For qsort and bsearch. */
static inline int compare_uint64(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;

    return (x > y) - (x < y);
}

#define FNV_PRIME UINT64_C(1099511628211)

/* FNV-1a of n bytes, which starts from `hash`. */
static inline uint64_t fnv_hash(uint64_t hash, const char *text, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        hash = (hash ^ (unsigned char)text[i]) * FNV_PRIME;
    }
    return hash;
}

#endif
