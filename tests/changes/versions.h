/* versions - versions of a database in memory, for the tests of the decoder. */
#ifndef DUST_TESTS_CHANGES_VERSIONS_H
#define DUST_TESTS_CHANGES_VERSIONS_H

#include <stdlib.h>
#include <string.h>

#include "tools/dust/archive/util/buffer.h"
#include "tools/dust/changes/rows/version.h"

static inline int read_memory(void *user, uint64_t offset, void *out, size_t len, struct err *e)
{
    const struct buffer *bytes = user;

    (void)e;
    if (offset > bytes->len || len > bytes->len - offset) {
        abort();
    }
    memcpy(out, bytes->data + offset, len);
    return DUST_OK;
}

static inline struct db_version memory_version(struct buffer *bytes)
{
    return (struct db_version){bytes->len, read_memory, bytes};
}

/* Replaces `blocks` with those in which the two differ, apart from their sizes. */
static inline struct written_blocks differing_blocks(
    const struct buffer *before, const struct buffer *after, struct numbers *blocks)
{
    size_t common = before->len < after->len ? before->len : after->len;

    blocks->n = 0;
    for (size_t at = 0; at < common; at += VERSION_BLOCK_SIZE) {
        size_t len = common - at < VERSION_BLOCK_SIZE ? common - at : VERSION_BLOCK_SIZE;

        if (memcmp(before->data + at, after->data + at, len) != 0 && !numbers_add(blocks, at / VERSION_BLOCK_SIZE)) {
            abort();
        }
    }
    return (struct written_blocks){blocks->at, blocks->n};
}

#endif
