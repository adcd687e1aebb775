#include "tools/dust/run/files/block_hashes.h"

#include <sodium.h>
#include <stdlib.h>
#include <string.h>

#ifdef HAVE_XXH_DISPATCH
#include <xxh_x86dispatch.h>
#else
#define XXH_INLINE_ALL
#include <xxhash.h>
#endif

#define SETS 16384U
#define SMALL_SETS 64U /* for the smaller chunks, so that many small files touch little of the memory */
#define WAYS 8U
#define SECRET_BYTES 192U

struct known_block {
    uint64_t inode; /* 0: the place is free */
    XXH128_hash_t fast_hash;
    uint8_t hash[HASH_BYTES];
};

struct block_hashes {
    uint8_t secret[SECRET_BYTES];
    struct known_block sets[SETS][WAYS]; /* in each, the most recent comes first */
};

void chunk_hash(uint8_t out[HASH_BYTES], const void *bytes, size_t n)
{
    crypto_generichash(out, HASH_BYTES, bytes, n, NULL, 0);
}

static struct block_hashes *table_of(struct sync *s)
{
    if (s->block_hashes != NULL) {
        return s->block_hashes;
    }
    s->block_hashes = calloc(1, sizeof *s->block_hashes);
    if (s->block_hashes != NULL) {
        randombytes_buf(s->block_hashes->secret, SECRET_BYTES);
    }
    return s->block_hashes;
}

static bool is_same_block(const struct known_block *a, const struct known_block *b)
{
    return a->inode == b->inode && a->fast_hash.low64 == b->fast_hash.low64 &&
           a->fast_hash.high64 == b->fast_hash.high64;
}

/* Looks the block up by a fast hash, and computes the slow cryptographic one only if the block is not in the cache. */
bool block_hashes_get(struct sync *s, uint64_t inode, const uint8_t *bytes, size_t n, uint8_t hash[HASH_BYTES])
{
    struct block_hashes *table = table_of(s);
    struct known_block block = {.inode = inode}, *set;
    bool is_known;
    size_t way = 0;

    if (table == NULL) {
        chunk_hash(hash, bytes, n);
        return false;
    }
    block.fast_hash = XXH3_128bits_withSecret(bytes, n, table->secret, SECRET_BYTES);
    set = table->sets[(block.fast_hash.low64 + inode) % (n == BLOCK_BYTES ? SETS : SMALL_SETS)];
    while (way < WAYS - 1 && !is_same_block(&set[way], &block)) {
        way++;
    }
    is_known = is_same_block(&set[way], &block);
    if (is_known) {
        block = set[way];
    } else {
        chunk_hash(block.hash, bytes, n);
    }

    /* Move the block to the front of its set. A new one pushes out the last, which was used least recently. */
    memmove(set + 1, set, way * sizeof *set);
    set[0] = block;
    memcpy(hash, block.hash, HASH_BYTES);
    return is_known;
}

const uint8_t *block_hashes_of_zeros(struct sync *s)
{
    static uint8_t zeros[BLOCK_BYTES]; /* it is never written */

    if (sodium_is_zero(s->zeros_hash, HASH_BYTES)) {
        chunk_hash(s->zeros_hash, zeros, sizeof zeros);
    }
    return s->zeros_hash;
}

void block_hashes_free(struct sync *s)
{
    free(s->block_hashes);
    s->block_hashes = NULL;
}
