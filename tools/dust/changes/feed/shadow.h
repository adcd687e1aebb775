/* shadow - the feed's copy of one database. The log has only new bytes, so the old rows have to come from here.
 *
 * Writes go straight to the copy, and the blocks that they replace are set aside until shadow_settle. Until then both
 * versions can be read. The store is committed only while every shadow is settled. */
#ifndef DUST_TOOLS_CHANGES_FEED_SHADOW_H
#define DUST_TOOLS_CHANGES_FEED_SHADOW_H

#include "tools/dust/archive/util/buffer.h"
#include "tools/dust/changes/feed/blocks.h"
#include "tools/dust/changes/rows/decoder.h"
#include "vfs/format/entry.h"

struct shadow {
    struct blocks *blocks;
    uint64_t slot; /* its place in the store */
    uint64_t size;
    struct tracked_db tracked;
    bool is_changed; /* since its row in the store was written */

    uint64_t old_size;
    uint64_t used;            /* what lies beyond this many bytes is zeros */
    struct numbers written;   /* the blocks of the old version that were set aside, */
    struct buffer is_written; /* also as one bit for each block */
    uint64_t n_written;       /* of `blocks`, when the first was set aside */
};

/* NULL: out of memory. */
struct shadow *shadow_new(struct blocks *blocks, uint64_t slot, uint64_t size);
void shadow_free(struct shadow *s);

/* Removes it from the store. */
int shadow_drop(struct shadow *s, struct err *e);

int shadow_resize(struct shadow *s, uint64_t size, struct err *e);
int shadow_write(struct shadow *s, uint64_t offset, const uint8_t *bytes, size_t len, struct err *e);

/* Applies one chunk of a transaction that has committed. */
int shadow_apply(struct shadow *s, const struct entry *chunk, struct err *e);

/* Keeps a chunk until its transaction commits. The first one replaces those of an earlier transaction. */
int shadow_keep_chunk(struct shadow *s, uint32_t part, const uint8_t *bytes, size_t len, struct err *e);

/* Takes a chunk out of the store. *out is valid until `bytes` changes. */
int shadow_take_chunk(struct shadow *s, uint32_t part, struct buffer *bytes, struct entry *out, struct err *e);
int shadow_drop_chunks(struct shadow *s, struct err *e);

/* Reports what has changed since it was last settled. */
int shadow_compare(struct shadow *s, struct decoder *d, const struct change_sink *sink, struct err *e);

/* Prepares a settled copy for the decoder, so that its next transaction does not have to wait for that. */
int shadow_scan(struct shadow *s, struct decoder *d, struct err *e);

/* Forgets the old version. */
int shadow_settle(struct shadow *s, struct err *e);

#endif
