#include "tools/dust/run/files/overwrites.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "tools/dust/run/files/chunks.h"
#include "tools/dust/run/files/store.h"

/* Copies the chunks of one block from the store. Only the last block of a file has several. */
static void read_block(struct sync *s, const struct file_entry *e, size_t block, uint8_t *out)
{
    int64_t start = (int64_t)block * BLOCK_BYTES;
    size_t done = 0;

    for (size_t i = block; i < file_entry_n_chunks(e) && done < BLOCK_BYTES; i++) {
        size_t n = chunk_length(e->size - start - (int64_t)done);

        assert(done + n <= BLOCK_BYTES);
        if (!chunks_read(s, e->content + i * HASH_BYTES, n)) {
            return;
        }
        memcpy(out + done, s->block, n);
        done += n;
    }
}

/* Returns whether the bytes after the last whole block of `before` are unchanged in `now`. The old end has other chunks
 * than the same bytes in the longer file, so the bytes are compared. */
static bool keeps_end(struct sync *s, const struct file_entry *before, const struct file_entry *now)
{
    size_t block = (size_t)(before->size / BLOCK_BYTES), n = (size_t)(before->size % BLOCK_BYTES);
    uint8_t *ends = calloc(2, BLOCK_BYTES);
    bool is_kept;

    if (ends == NULL) {
        return false;
    }
    read_block(s, before, block, ends);
    read_block(s, now, block, ends + BLOCK_BYTES);
    is_kept = memcmp(ends, ends + BLOCK_BYTES, n) == 0;
    free(ends);
    return is_kept;
}

static bool keeps_content(struct sync *s, const struct file_entry *before, const struct file_entry *now)
{
    if (before->content_bytes == 0 || file_entry_has_same_content(before, now)) {
        return true;
    }
    return now->size > before->size && file_entry_keeps_blocks(before, now) && keeps_end(s, before, now);
}

/* Compares each dirty record with its stored entry, and returns whether any of them deletes or changes stored bytes. */
bool overwrites_stored_content(struct sync *s)
{
    sqlite3_stmt *row =
        sql_query(&s->manifest, "SELECT " ENTRY_COLUMNS ", is_gone, path FROM record WHERE is_dirty", "");

    for (; row != NULL && sync_keep_alive(s); row = sql_next(&s->manifest, row)) {
        struct file_entry now = file_entry_from_row(s, sqlite3_column_int(row, ENTRY_N_COLUMNS) ? NULL : row);
        struct file_entry before = sync_store_get(s, sql_text(row, ENTRY_N_COLUMNS + 1));
        bool is_kept = keeps_content(s, &before, &now);

        file_entry_clear(&now);
        file_entry_clear(&before);
        if (!is_kept) {
            sqlite3_reset(row);
            return true;
        }
    }
    return false;
}
