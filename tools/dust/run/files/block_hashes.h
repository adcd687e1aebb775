/* block_hashes - remembers the hashes of whole blocks, so that reading a file again for a small change costs little.
 *
 * A block is found by its inode and a fast hash of its bytes, which has a random secret. So nothing has to be forgotten when a file
 * changes. The oldest blocks give way when the table is full, at some 16 GiB of files. One thread. */
#ifndef DUST_TOOLS_FILE_REPLICATION_BLOCK_HASHES_H
#define DUST_TOOLS_FILE_REPLICATION_BLOCK_HASHES_H

#include "tools/dust/run/files/context.h"

/* Sets `hash` to the hash of these bytes. Returns whether it was remembered. */
bool block_hashes_get(struct sync *s, uint64_t inode, const uint8_t *bytes, size_t n, uint8_t hash[HASH_BYTES]);

/* The hash of a block of zeros. */
const uint8_t *block_hashes_of_zeros(struct sync *s);

void block_hashes_free(struct sync *s);

/* Strangers upload files, so nobody may be able to make two with the same hash. */
void chunk_hash(uint8_t out[HASH_BYTES], const void *bytes, size_t n);

#endif
