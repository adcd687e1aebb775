/* blocks - a write-back cache of the store's blocks, which have VERSION_BLOCK_SIZE bytes. One that is not stored is zeros. */
#ifndef DUST_TOOLS_CHANGES_FEED_BLOCKS_H
#define DUST_TOOLS_CHANGES_FEED_BLOCKS_H

#include "tools/dust/changes/feed/store.h"
#include "tools/dust/changes/rows/version.h"

#define CACHED_BLOCKS 4096u

enum block_use {
    BLOCK_READ,
    BLOCK_CHANGE,
    BLOCK_REPLACE, /* its content is of no interest, and it comes as zeros */
};

/* Begins as zeros but for the store. */
struct blocks {
    struct feed_store *store;
    uint64_t n_written; /* to the store so far */
    unsigned n_dirty;
    struct cached_block {
        uint64_t key;
        bool is_valid, is_dirty;
    } cached[CACHED_BLOCKS];
    uint8_t data[CACHED_BLOCKS][VERSION_BLOCK_SIZE];
};

/* *data is valid until the next call. */
int blocks_get(struct blocks *b, uint64_t key, enum block_use use, uint8_t **data, struct err *e);

int blocks_flush(struct blocks *b, struct err *e);

/* Drops one block from the cache alone. */
void blocks_forget(struct blocks *b, uint64_t key);

/* Drops the blocks from `first` to before `end`. */
int blocks_drop(struct blocks *b, uint64_t first, uint64_t end, struct err *e);

#endif
