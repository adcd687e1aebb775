#include "tools/dust/changes/feed/shadow.h"

#include <assert.h>
#include <stdlib.h>

#include "tools/dust/changes/feed/events.h"

#define BLOCK VERSION_BLOCK_SIZE
#define NUMBER_BITS 38 /* of a block's key, which begins with the slot and the area */
#define PART_BITS 32   /* likewise of a chunk's */

enum area { AREA_CURRENT, AREA_OLD, AREA_PARENTS, AREAS = 4 };

static uint64_t key_of(const struct shadow *s, enum area area, uint64_t number)
{
    return ((s->slot * AREAS + area) << NUMBER_BITS) + number;
}

static uint64_t blocks_in(uint64_t bytes)
{
    return (bytes + BLOCK - 1) / BLOCK;
}

static int get_parent(void *user, uint32_t page, uint32_t *parent, struct err *e)
{
    const struct shadow *s = user;
    uint8_t *data;
    int rv = blocks_get(s->blocks, key_of(s, AREA_PARENTS, page / (BLOCK / 4)), BLOCK_READ, &data, e);

    *parent = get32(data + (size_t)4 * (page % (BLOCK / 4)));
    return rv;
}

static int set_parent(void *user, uint32_t page, uint32_t parent, struct err *e)
{
    const struct shadow *s = user;
    uint32_t known;
    uint8_t *data;
    int rv = get_parent(user, page, &known, e);

    /* Most parents stay the same, and their block then need not be written. */
    if (rv == DUST_OK && known != parent) {
        rv = blocks_get(s->blocks, key_of(s, AREA_PARENTS, page / (BLOCK / 4)), BLOCK_CHANGE, &data, e);
        put32(data + (size_t)4 * (page % (BLOCK / 4)), parent);
    }
    return rv;
}

struct shadow *shadow_new(struct blocks *blocks, uint64_t slot, uint64_t size)
{
    struct shadow *s = malloc(sizeof *s);

    if (s != NULL) {
        *s = (struct shadow){blocks, slot, size,
            {.parents = {get_parent, set_parent, s}, .take_storage = events_take_storage}, .old_size = size,
            .used = size};
    }
    return s;
}

void shadow_free(struct shadow *s)
{
    if (s != NULL) {
        tracked_db_release(&s->tracked);
        numbers_free(&s->written);
        buffer_free(&s->is_written);
        free(s);
    }
}

int shadow_drop(struct shadow *s, struct err *e)
{
    int rv = blocks_drop(s->blocks, key_of(s, AREA_CURRENT, 0), key_of(s, AREAS, 0), e);

    if (rv == DUST_OK) {
        rv = shadow_drop_chunks(s, e);
    }
    return rv == DUST_OK ? feed_store_run(s->blocks->store, SQL_DATABASE_DROP, s->slot, 0, e) : rv;
}

/* ---- reading ---- */

static bool is_set_aside(const struct shadow *s, uint64_t number)
{
    return number / 8 < s->is_written.len && (s->is_written.data[number / 8] >> number % 8 & 1) != 0;
}

/* Reads a range of the old or the current version. The old one differs only in the blocks that were set aside. */
static int read_version(const struct shadow *s, bool is_old, uint64_t offset, uint8_t *out, size_t len, struct err *e)
{
    int rv = DUST_OK;

    for (size_t n; rv == DUST_OK && len != 0; offset += n, out += n, len -= n) {
        uint64_t number = offset / BLOCK;
        uint8_t *data;

        n = BLOCK - offset % BLOCK < len ? BLOCK - offset % BLOCK : len;
        rv = blocks_get(s->blocks, key_of(s, is_old && is_set_aside(s, number) ? AREA_OLD : AREA_CURRENT, number),
            BLOCK_READ, &data, e);
        memcpy(out, data + offset % BLOCK, n);
    }
    return rv;
}

static int read_old(void *user, uint64_t offset, void *out, size_t len, struct err *e)
{
    return read_version(user, true, offset, out, len, e);
}

static int read_current(void *user, uint64_t offset, void *out, size_t len, struct err *e)
{
    return read_version(user, false, offset, out, len, e);
}

int shadow_compare(struct shadow *s, struct decoder *d, const struct change_sink *sink, struct err *e)
{
    const struct db_version old = {s->old_size, read_old, s}, new = {s->size, read_current, s};

    return decoder_compare(d, &s->tracked, &old, &new, &(struct written_blocks){s->written.at, s->written.n}, sink, e);
}

int shadow_scan(struct shadow *s, struct decoder *d, struct err *e)
{
    s->is_changed = true;
    return decoder_scan(d, &s->tracked, &(struct db_version){s->size, read_current, s}, e);
}

/* ---- writing ---- */

/* Saves a block of the old version before it is first overwritten. */
static int set_aside(struct shadow *s, uint64_t number, const uint8_t *block, struct err *e)
{
    size_t bytes = (size_t)(blocks_in(s->old_size) / 8 + 1);
    uint8_t copy[BLOCK], *data;
    int rv;

    assert(number < blocks_in(s->old_size) && !is_set_aside(s, number));
    if (s->is_written.len < bytes) {
        if (!buffer_reserve(&s->is_written, bytes - s->is_written.len)) {
            return out_of_memory(e);
        }
        memset(s->is_written.data + s->is_written.len, 0, bytes - s->is_written.len);
        s->is_written.len = bytes;
    }

    /* By this count shadow_settle knows whether any such block can have reached the store. */
    s->n_written = s->written.n == 0 ? s->blocks->n_written : s->n_written;
    if (!numbers_add(&s->written, number)) {
        return out_of_memory(e);
    }
    s->is_written.data[number / 8] |= (uint8_t)(1u << number % 8);
    memcpy(copy, block, BLOCK); /* the next call may reuse its place */
    rv = blocks_get(s->blocks, key_of(s, AREA_OLD, number), BLOCK_REPLACE, &data, e);
    memcpy(data, copy, BLOCK);
    return rv;
}

/* Writes a range that lies within one block of the current version. */
static int write_block(struct shadow *s, uint64_t offset, const uint8_t *bytes, size_t len, struct err *e)
{
    uint64_t number = offset / BLOCK, key = key_of(s, AREA_CURRENT, number);
    bool is_blank = number >= blocks_in(s->used);
    uint8_t *data;
    int rv = blocks_get(s->blocks, key, is_blank ? BLOCK_REPLACE : BLOCK_READ, &data, e);

    s->used = offset + len > s->used ? offset + len : s->used;

    /* Equal bytes are not written, so the decoder gets only the blocks that have really changed. */
    if (rv != DUST_OK || memcmp(data + offset % BLOCK, bytes, len) == 0) {
        return rv;
    }
    rv = number < blocks_in(s->old_size) && !is_set_aside(s, number) ? set_aside(s, number, data, e) : DUST_OK;
    if (rv == DUST_OK) {
        rv = blocks_get(s->blocks, key, BLOCK_CHANGE, &data, e);
    }
    if (rv == DUST_OK) {
        memcpy(data + offset % BLOCK, bytes, len);
    }
    return rv;
}

/* `bytes` may be NULL, for zeros. */
int shadow_write(struct shadow *s, uint64_t offset, const uint8_t *bytes, size_t len, struct err *e)
{
    static const uint8_t zeros[BLOCK];
    int rv = DUST_OK;

    for (size_t done = 0, n; rv == DUST_OK && done < len; done += n) {
        n = BLOCK - (offset + done) % BLOCK < len - done ? BLOCK - (offset + done) % BLOCK : len - done;
        rv = write_block(s, offset + done, bytes != NULL ? bytes + done : zeros, n, e);
    }
    return rv;
}

/* What is cut off stays until it is settled, or until the copy grows again. */
int shadow_resize(struct shadow *s, uint64_t size, struct err *e)
{
    uint64_t from = s->size, end = size < s->used ? size : s->used;

    s->is_changed = true;
    s->size = size;
    return from < end ? shadow_write(s, from, NULL, (size_t)(end - from), e) : DUST_OK;
}

/* Writes the pages of one chunk into the copy. */
int shadow_apply(struct shadow *s, const struct entry *chunk, struct err *e)
{
    uint8_t page[ENTRY_PAGE_SIZE_MAX];
    struct entry_record r;
    int rv = shadow_resize(s, (uint64_t)chunk->n_pages_after * chunk->page_size, e);

    for (bool more = entry_first(chunk, &r); rv == DUST_OK && more; more = entry_next(chunk, &r)) {
        uint64_t offset = (uint64_t)(r.pgno - 1) * chunk->page_size;

        /* A delta has only the changed bytes, so it is applied to the present page. */
        rv = r.kind == ENTRY_DELTA ? read_current(s, offset, page, chunk->page_size, e) : DUST_OK;
        if (rv == DUST_OK && entry_record_apply(&r, chunk->page_size, page) != DUST_OK) {
            rv = err_set(e, DUST_IO, "an entry of the member's log is damaged");
        }
        if (rv == DUST_OK) {
            rv = shadow_write(s, offset, page, chunk->page_size, e);
        }
    }
    return rv;
}

/* Makes the present version the only one, by dropping the blocks that were set aside or cut off. */
int shadow_settle(struct shadow *s, struct err *e)
{
    /* The old blocks can be in the store only if the cache has written something since the first was set aside. */
    bool has_stored = s->written.n != 0 && s->n_written != s->blocks->n_written;
    int rv = has_stored ? blocks_drop(s->blocks, key_of(s, AREA_OLD, 0), key_of(s, AREA_OLD + 1, 0), e) : DUST_OK;

    while (s->written.n != 0) {
        uint64_t number = s->written.at[--s->written.n];

        s->is_written.data[number / 8] = 0;
        blocks_forget(s->blocks, key_of(s, AREA_OLD, number));
    }
    if (s->written.room > BLOCK) {
        numbers_free(&s->written);
    }

    /* Clear what was cut off the end. With old_size at 0, that write sets nothing aside. */
    s->old_size = 0;
    if (rv == DUST_OK && s->used > s->size) {
        rv = shadow_write(s, s->size, NULL, (size_t)(blocks_in(s->size) * BLOCK - s->size), e);
        if (rv == DUST_OK) {
            rv = blocks_drop(s->blocks, key_of(s, AREA_CURRENT, blocks_in(s->size)), key_of(s, AREA_CURRENT + 1, 0), e);
        }
    }
    s->old_size = s->used = s->size;
    return rv;
}

/* ---- chunks ---- */

int shadow_drop_chunks(struct shadow *s, struct err *e)
{
    return feed_store_run(s->blocks->store, SQL_CHUNKS_DROP, s->slot << PART_BITS, (s->slot + 1) << PART_BITS, e);
}

int shadow_keep_chunk(struct shadow *s, uint32_t part, const uint8_t *bytes, size_t len, struct err *e)
{
    int rv = part == 0 ? shadow_drop_chunks(s, e) : DUST_OK;
    sqlite3_stmt *stmt = feed_store_bind(s->blocks->store, SQL_CHUNK_PUT, (uint64_t[]){s->slot << PART_BITS | part}, 1);

    if (stmt != NULL) {
        sqlite3_bind_blob(stmt, 2, bytes, (int)len, SQLITE_STATIC);
    }
    return rv == DUST_OK ? feed_store_step(s->blocks->store, stmt, NULL, e) : rv;
}

/* Loads and decodes a chunk that was stored earlier, and deletes it and those before it from the store. */
int shadow_take_chunk(struct shadow *s, uint32_t part, struct buffer *bytes, struct entry *out, struct err *e)
{
    struct feed_store *store = s->blocks->store;
    sqlite3_stmt *stmt = feed_store_bind(store, SQL_CHUNK_GET, (uint64_t[]){s->slot << PART_BITS | part}, 1);
    bool has_row;
    int rv = feed_store_step(store, stmt, &has_row, e);
    const void *stored = has_row ? sqlite3_column_blob(stmt, 0) : NULL;

    bytes->len = 0;
    if (stored != NULL && !buffer_append(bytes, stored, (size_t)sqlite3_column_bytes(stmt, 0))) {
        rv = out_of_memory(e);
    }
    sqlite3_reset(stmt);
    if (rv == DUST_OK && (stored == NULL || entry_decode(bytes->data, bytes->len, out, NULL) != DUST_OK)) {
        rv = feed_store_damaged(store, e);
    }

    return rv == DUST_OK
               ? feed_store_run(store, SQL_CHUNKS_DROP, s->slot << PART_BITS, (s->slot << PART_BITS) + part + 1, e)
               : rv;
}
