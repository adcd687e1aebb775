#include "tools/dust/changes/feed/blocks.h"

/* Returns the one place in the cache that a block can have. Blocks that follow each other get places that do, so that
 * they reach the store in order. */
static unsigned place_of(uint64_t key)
{
    return (unsigned)((key + ((key / CACHED_BLOCKS) * 0x9e3779b97f4a7c15u >> 40)) % CACHED_BLOCKS);
}

static void set_dirty(struct blocks *b, struct cached_block *c, bool is_dirty)
{
    b->n_dirty += (unsigned)is_dirty - (unsigned)c->is_dirty;
    c->is_dirty = is_dirty;
}

static int write_back(struct blocks *b, unsigned place, struct err *e)
{
    sqlite3_stmt *stmt = feed_store_bind(b->store, SQL_BLOCK_PUT, &b->cached[place].key, 1);

    if (stmt != NULL) {
        sqlite3_bind_blob(stmt, 2, b->data[place], VERSION_BLOCK_SIZE, SQLITE_STATIC);
    }
    set_dirty(b, &b->cached[place], false);
    b->n_written++;
    return feed_store_step(b->store, stmt, NULL, e);
}

/* Reads a block from the store, or gives zeros if the store does not have it. */
static int load(struct blocks *b, uint64_t key, uint8_t *data, struct err *e)
{
    sqlite3_stmt *stmt = feed_store_bind(b->store, SQL_BLOCK_GET, &key, 1);
    bool has_row;
    int rv = feed_store_step(b->store, stmt, &has_row, e);
    const void *bytes = has_row ? sqlite3_column_blob(stmt, 0) : NULL;

    if (!has_row) {
        memset(data, 0, VERSION_BLOCK_SIZE);
    } else if (bytes != NULL && sqlite3_column_bytes(stmt, 0) == (int)VERSION_BLOCK_SIZE) {
        memcpy(data, bytes, VERSION_BLOCK_SIZE);
    } else {
        rv = feed_store_damaged(b->store, e);
    }
    sqlite3_reset(stmt);
    return rv;
}

/* Returns a block from the cache, loading it if necessary, and marks it as dirty if the caller is going to write. */
int blocks_get(struct blocks *b, uint64_t key, enum block_use use, uint8_t **data, struct err *e)
{
    unsigned place = place_of(key);
    struct cached_block *c = &b->cached[place];
    int rv = DUST_OK;

    *data = b->data[place];

    /* If another block has this place, it is evicted. */
    if (!c->is_valid || c->key != key) {
        rv = c->is_dirty ? write_back(b, place, e) : DUST_OK;
        if (rv == DUST_OK && use != BLOCK_REPLACE) {
            rv = load(b, key, *data, e);
        }
        *c = (struct cached_block){key, rv == DUST_OK, false};
    }
    if (use == BLOCK_REPLACE) {
        memset(*data, 0, VERSION_BLOCK_SIZE);
    }
    set_dirty(b, c, c->is_dirty || (rv == DUST_OK && use != BLOCK_READ));
    return rv;
}

int blocks_flush(struct blocks *b, struct err *e)
{
    int rv = DUST_OK;

    for (unsigned i = 0; rv == DUST_OK && b->n_dirty != 0; i++) {
        rv = b->cached[i].is_dirty ? write_back(b, i, e) : DUST_OK;
    }
    return rv;
}

void blocks_forget(struct blocks *b, uint64_t key)
{
    struct cached_block *c = &b->cached[place_of(key)];

    if (c->key == key) {
        set_dirty(b, c, false);
        c->is_valid = false;
    }
}

int blocks_drop(struct blocks *b, uint64_t first, uint64_t end, struct err *e)
{
    for (struct cached_block *c = b->cached; c < b->cached + CACHED_BLOCKS; c++) {
        if (c->is_valid && c->key >= first && c->key < end) {
            blocks_forget(b, c->key);
        }
    }
    return feed_store_run(b->store, SQL_BLOCKS_DROP, first, end, e);
}
